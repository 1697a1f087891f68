// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package source

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"path/filepath"
)

// Local is a libvirt daemon on this host.
type Local struct {
	// Name is the URI to open after connecting.
	Name    string
	sockets []string
}

// ParseLocal accepts qemu:///system, qemu:///session (with its socket under runtimeDir) and
// qemu+unix:///system?socket=PATH. It rejects remote URIs.
func ParseLocal(uri, runtimeDir string) (Local, error) {
	u, err := url.Parse(uri)
	if err != nil {
		return Local{}, fmt.Errorf("libvirt URI %q: %w", uri, errors.Unwrap(err))
	}
	if (u.Scheme != "qemu" && u.Scheme != "qemu+unix") || u.Host != "" || (u.Path != "/system" && u.Path != "/session") {
		return Local{}, fmt.Errorf("unsupported libvirt URI %q: use qemu:///system, qemu:///session or qemu+unix:///system?socket=PATH", uri)
	}
	l := Local{Name: "qemu://" + u.Path}
	for key := range u.Query() {
		if key != "socket" {
			return Local{}, fmt.Errorf("libvirt URI %q: unknown parameter %q; only socket is supported", uri, key)
		}
	}
	switch path := u.Query().Get("socket"); {
	case path != "":
		l.sockets = []string{path}
	case u.Path == "/system":
		l.sockets = []string{"/run/libvirt/virtqemud-sock", "/run/libvirt/libvirt-sock"}
	case runtimeDir == "":
		return Local{}, fmt.Errorf("libvirt URI %q: set XDG_RUNTIME_DIR or add ?socket=PATH", uri)
	default:
		l.sockets = []string{filepath.Join(runtimeDir, "libvirt/virtqemud-sock"), filepath.Join(runtimeDir, "libvirt/libvirt-sock")}
	}
	return l, nil
}

// Dial connects to the first socket that exists.
func (l Local) Dial(ctx context.Context) (conn net.Conn, err error) {
	var d net.Dialer
	for _, path := range l.sockets {
		conn, err = d.DialContext(ctx, "unix", path)
		if err == nil || !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	return conn, err
}
