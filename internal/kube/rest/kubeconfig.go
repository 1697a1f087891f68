// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package rest

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/internal/host/regular"
)

// maxKubeconfig bounds a kubeconfig and each file that it names, in bytes.
const maxKubeconfig = 1 << 20

// Config holds the address and credentials for an API server.
type Config struct {
	Server    *url.URL
	TLS       *tls.Config // nil for http
	Token     Secret      // bearer token
	TokenFile string      // read for every request; has precedence over Token
}

// Secret is a string that is never printed.
type Secret string

// String hides the secret from every format verb that prints strings.
func (s Secret) String() string { return "(secret)" }

// GoString hides it from %#v.
func (s Secret) GoString() string { return s.String() }

// Load reads the current context of a kubeconfig. It supports a server, a CA, and a token, token file
// or client certificate. Other keys that affect the connection or identity are errors. Paths are
// relative to the file. The error joins all problems.
func Load(path string) (*Config, error) {
	data, err := regular.Read(path, maxKubeconfig)
	if err != nil {
		return nil, err
	}
	return Parse(data, filepath.Dir(path))
}

// Parse is like Load for a kubeconfig in memory, with paths relative to dir.
func Parse(data []byte, dir string) (*Config, error) {
	var file kubeconfig
	if err := yaml.Unmarshal(data, &file); err != nil {
		return nil, fmt.Errorf("decode kubeconfig: %w", err)
	}
	l := &loader{dir: dir}
	cluster, user := l.current(file)
	cfg := &Config{}
	if len(l.errs) == 0 {
		l.cluster(cfg, cluster)
		l.user(cfg, user)
	}
	if err := errors.Join(l.errs...); err != nil {
		return nil, err
	}
	return cfg, nil
}

// kubeconfig holds the fields needed to resolve the current context.
type kubeconfig struct {
	Current  string `yaml:"current-context"`
	Contexts []struct {
		Name    string `yaml:"name"`
		Context struct {
			Cluster string `yaml:"cluster"`
			User    string `yaml:"user"`
		} `yaml:"context"`
	} `yaml:"contexts"`
	Clusters []struct {
		Name    string               `yaml:"name"`
		Cluster map[string]yaml.Node `yaml:"cluster"`
	} `yaml:"clusters"`
	Users []struct {
		Name string               `yaml:"name"`
		User map[string]yaml.Node `yaml:"user"`
	} `yaml:"users"`
}

// loader collects the errors in a kubeconfig.
type loader struct {
	dir  string
	errs []error
}

func (l *loader) errorf(format string, args ...any) {
	l.errs = append(l.errs, fmt.Errorf(format, args...))
}

// section is one cluster or user entry.
type section struct {
	*loader
	name string // `cluster "x"`
	keys map[string]yaml.Node
}

// current finds the cluster and the user of the current context.
func (l *loader) current(file kubeconfig) (cluster, user section) {
	if file.Current == "" {
		l.errorf("current-context is missing")
		return
	}
	for _, c := range file.Contexts {
		if c.Name != file.Current {
			continue
		}
		cluster = section{loader: l, name: fmt.Sprintf("cluster %.64q", c.Context.Cluster)}
		user = section{loader: l, name: fmt.Sprintf("user %.64q", c.Context.User)}

		clusterFound, userFound := false, c.Context.User == "" // anonymous access needs no user
		for _, e := range file.Clusters {
			if e.Name == c.Context.Cluster && !clusterFound {
				cluster.keys, clusterFound = e.Cluster, true
			}
		}
		for _, e := range file.Users {
			if e.Name == c.Context.User && !userFound {
				user.keys, userFound = e.User, true
			}
		}

		if !clusterFound {
			l.errorf("current-context %.64q names %s, which is not defined", file.Current, cluster.name)
		}
		if !userFound {
			l.errorf("current-context %.64q names %s, which is not defined", file.Current, user.name)
		}
		return
	}
	l.errorf("current-context is %.64q, and the file has no such context", file.Current)
	return
}

// take removes a key and returns its value, or "".
func (s section) take(key string) string {
	node, ok := s.keys[key]
	if !ok {
		return ""
	}
	delete(s.keys, key)
	var text string
	if err := node.Decode(&text); err != nil || node.Kind != yaml.ScalarNode {
		s.errorf("%s: %s is not a string", s.name, key)
	}
	return text
}

// bytes takes the pair of keys <key>-data (base64, has precedence) and <key> (a file).
func (s section) bytes(key string) []byte {
	data, path := s.take(key+"-data"), s.take(key)
	switch {
	case data != "":
		b, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(data), ""))
		if err != nil {
			s.errorf("%s: %s-data is not base64: %w", s.name, key, err)
			return nil
		}
		return b
	case path != "":
		b, err := regular.Read(s.path(path), maxKubeconfig)
		if err != nil {
			s.errorf("%s: %s: %w", s.name, key, err)
			return nil
		}
		return b
	}
	return nil
}

func (l *loader) path(p string) string {
	if filepath.IsAbs(p) {
		return p
	}
	return filepath.Join(l.dir, p)
}

// rejectRemaining reports every unconsumed key that has a value, except the harmless ones.
func (s section) rejectRemaining(harmless ...string) {
	for _, key := range harmless {
		delete(s.keys, key)
	}
	for _, key := range slices.Sorted(maps.Keys(s.keys)) {
		if n := s.keys[key]; n.Kind == yaml.ScalarNode && (n.Value == "" || n.Tag == "!!null" || n.Value == "false") {
			continue
		}
		s.errorf("%s: %.64q is not supported; use a token, a token file or a client certificate", s.name, key)
	}
}

func (l *loader) cluster(cfg *Config, s section) {
	server := s.take("server")
	u, err := url.Parse(server)
	switch {
	case server == "":
		s.errorf("%s: server is missing", s.name)
		return
	case err != nil || u.Host == "" || (u.Scheme != "https" && u.Scheme != "http"):
		s.errorf("%s: server %.100q is not a URL such as https://10.0.0.1:6443", s.name, server)
		return
	case u.User != nil || u.RawQuery != "" || u.Fragment != "":
		s.errorf("%s: server must contain only a scheme, host and path", s.name)
		return
	}
	cfg.Server = u

	tlsConfig := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: s.take("tls-server-name")}
	tlsConfig.InsecureSkipVerify = s.take("insecure-skip-tls-verify") == "true"
	if ca := s.bytes("certificate-authority"); ca != nil {
		tlsConfig.RootCAs = x509.NewCertPool()
		if !tlsConfig.RootCAs.AppendCertsFromPEM(ca) {
			s.errorf("%s: certificate-authority contains no PEM certificate", s.name)
		}
		if tlsConfig.InsecureSkipVerify {
			s.errorf("%s: insecure-skip-tls-verify contradicts certificate-authority", s.name)
		}
	}
	if u.Scheme == "https" {
		cfg.TLS = tlsConfig
	}

	s.rejectRemaining("disable-compression", "extensions")
}

func (l *loader) user(cfg *Config, s section) {
	cfg.Token = Secret(s.take("token"))
	if path := s.take("tokenFile"); path != "" {
		cfg.TokenFile = l.path(path)
	}
	cert, key := s.bytes("client-certificate"), s.bytes("client-key")
	switch {
	case (cert == nil) != (key == nil):
		if len(l.errs) == 0 {
			s.errorf("%s: client-certificate and client-key must be set together", s.name)
		}
	case cert != nil && cfg.TLS != nil:
		pair, err := tls.X509KeyPair(cert, key)
		if err != nil {
			s.errorf("%s: client-certificate: %w", s.name, err)
		}
		cfg.TLS.Certificates = []tls.Certificate{pair}
	}
	s.rejectRemaining("extensions")
}
