// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"
)

// manifests holds the benchmark's pod and its secondary network.
const manifests = `apiVersion: v1
kind: Pod
metadata:
  name: client
  namespace: default
  uid: ` + podUID + `
  annotations:
    k8s.v1.cni.cncf.io/networks: second
spec:
  nodeName: ` + nodeName + `
  containers:
  - name: main
    image: example.org/main
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: second
  namespace: default
spec:
  config: |
    {"cniVersion":"1.1.0","name":"second","type":"noop","ipam":{"type":"static"}}
`

const podArgs = "IgnoreUnknown=1;K8S_POD_NAMESPACE=default;K8S_POD_NAME=client;" +
	"K8S_POD_UID=" + podUID

// podAnnotations is the capability under which a runtime hands over a pod's annotations.
const podAnnotations = "io.kubernetes.cri.pod-annotations"

// sample is one run of every mode.
type sample struct {
	delegates          time.Duration // ADD and DEL of both delegates, without Weft
	add, del           time.Duration // planned from manifests
	apiAdd, apiDel     time.Duration // planned with a kubeconfig
	plainAdd, plainDel time.Duration // primary network only
	agentAdd, agentDel time.Duration // planned by the agent

	addRequests, delRequests                           int // with a kubeconfig
	agentAddWrites, agentAddRequests, agentDelRequests int
}

// bench holds what every run needs.
type bench struct {
	bin       string
	netns     string
	state     string // weft-cni's state directory
	conf      []byte // weft-cni's, with manifests
	api       *api
	apiConf   []byte // weft-cni's, with a kubeconfig
	agent     *agent
	plainConf []byte // weft-cni's, with an agent and the pod's annotations from the runtime
	networks  [2]network
	weft      string
	delegate  string
	container int // numbers the sandboxes
}

// network is one delegate of the baseline.
type network struct {
	ifName string
	conf   []byte
}

// newBench prepares dir. The caller closes the bench.
func newBench(ctx context.Context, dir string, p *programs) (*bench, error) {
	b := &bench{
		bin:      p.dir,
		netns:    fmt.Sprintf("/proc/%d/ns/net", os.Getpid()),
		state:    filepath.Join(dir, "state"),
		weft:     filepath.Join(p.dir, "weft-cni"),
		delegate: filepath.Join(p.dir, "noop"),
		networks: [2]network{
			{"eth0", []byte(`{"cniVersion":"1.1.0","name":"first","type":"noop"}`)},
			{"net1", []byte(`{"cniVersion":"1.1.0","name":"second","type":"noop","ipam":{"type":"static"}}`)},
		},
	}
	yaml := filepath.Join(dir, "manifests")
	for _, d := range []string{b.state, yaml, filepath.Join(dir, "api")} {
		if err := os.Mkdir(d, 0o700); err != nil {
			return nil, err
		}
	}
	if err := os.WriteFile(filepath.Join(yaml, "all.yaml"), []byte(manifests), 0o600); err != nil {
		return nil, err
	}
	var err error
	if b.conf, err = b.pluginConf("manifests", yaml); err != nil {
		return nil, err
	}
	if b.plainConf, err = b.confWith(map[string]any{
		// Nobody listens there: a call that asked the agent would fail.
		"agentSocket":   filepath.Join(dir, "agent.sock"),
		"capabilities":  map[string]bool{podAnnotations: true},
		"runtimeConfig": map[string]any{podAnnotations: map[string]string{"example.org/team": "a"}},
	}); err != nil {
		return nil, err
	}
	if b.api, err = startAPI(filepath.Join(dir, "api")); err != nil {
		return nil, err
	}
	if b.apiConf, err = b.pluginConf("kubeconfig", b.api.kubeconfig); err != nil {
		b.close()
		return nil, err
	}
	if b.agent, err = startAgent(ctx, filepath.Join(dir, "agent"), b.bin, manifests); err != nil {
		b.close()
		return nil, err
	}
	return b, nil
}

func (b *bench) close() {
	b.api.stop()
	if b.agent != nil {
		b.agent.stop()
	}
}

// pluginConf is weft-cni's configuration, with the source of pods and networks.
func (b *bench) pluginConf(key, source string) ([]byte, error) {
	return b.confWith(map[string]any{key: source})
}

func (b *bench) confWith(keys map[string]any) ([]byte, error) {
	conf := map[string]any{
		"cniVersion": "1.1.0",
		"name":       "weft",
		"type":       "weft-cni",
		"stateDir":   b.state,
		"delegates":  []json.RawMessage{b.networks[0].conf},
	}
	maps.Copy(conf, keys)
	return json.Marshal(conf)
}

// containerID is the sandbox of this run; next moves on.
func (b *bench) containerID() string { return fmt.Sprintf("%064x", b.container) }
func (b *bench) next()               { b.container++ }

// command is one plugin call, prepared as a container runtime would.
func (b *bench) command(ctx context.Context, program, verb, ifName string, conf []byte) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program)
	cmd.Env = []string{
		"CNI_COMMAND=" + verb,
		"CNI_CONTAINERID=" + b.containerID(),
		"CNI_NETNS=" + b.netns,
		"CNI_IFNAME=" + ifName,
		"CNI_ARGS=" + podArgs,
		"CNI_PATH=" + b.bin,
		"PATH=/usr/sbin:/usr/bin:/sbin:/bin",
	}
	cmd.Stdin = bytes.NewReader(conf)
	return cmd
}

// call runs one plugin call and gives the time it took, from before the fork until
// the result is read and the process reaped.
func (b *bench) call(ctx context.Context, program, verb, ifName string, conf []byte) (time.Duration, error) {
	cmd := b.command(ctx, program, verb, ifName, conf)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	start := time.Now()
	err := cmd.Run()
	took := time.Since(start)
	if err != nil {
		return 0, fmt.Errorf("run %s %s: %w\n%s%s", filepath.Base(program), verb, err, stdout.Bytes(), stderr.Bytes())
	}
	if verb == "ADD" && !json.Valid(stdout.Bytes()) {
		return 0, fmt.Errorf("run %s ADD: no result: %q", filepath.Base(program), stdout.Bytes())
	}
	return took, nil
}

// sample measures each mode once. Every other sample reverses the order, to cancel its effect.
func (b *bench) sample(ctx context.Context, i int) (sample, error) {
	var s sample
	parts := []func(context.Context, *sample) error{b.baseline, b.withManifests, b.withKubeconfig, b.withAgent, b.plain}
	if i%2 != 0 {
		slices.Reverse(parts)
	}
	for _, part := range parts {
		b.next()
		if err := part(ctx, &s); err != nil {
			return s, err
		}
	}
	return s, nil
}

func (b *bench) withManifests(ctx context.Context, s *sample) (err error) {
	if s.add, err = b.call(ctx, b.weft, "ADD", "eth0", b.conf); err != nil {
		return err
	}
	s.del, err = b.call(ctx, b.weft, "DEL", "eth0", b.conf)
	return err
}

func (b *bench) withKubeconfig(ctx context.Context, s *sample) (err error) {
	b.api.reset()
	if s.apiAdd, err = b.call(ctx, b.weft, "ADD", "eth0", b.apiConf); err != nil {
		return err
	}
	s.addRequests = b.api.requests()
	if s.apiDel, err = b.call(ctx, b.weft, "DEL", "eth0", b.apiConf); err != nil {
		return err
	}
	s.delRequests = b.api.requests() - s.addRequests
	if b.api.server.Annotation("default", "client", statusAnnotation) == "" {
		return errors.New("run weft-cni ADD: the API server holds no network-status")
	}
	return nil
}

func (b *bench) plain(ctx context.Context, s *sample) (err error) {
	if s.plainAdd, err = b.call(ctx, b.weft, "ADD", "eth0", b.plainConf); err != nil {
		return err
	}
	s.plainDel, err = b.call(ctx, b.weft, "DEL", "eth0", b.plainConf)
	return err
}

// baseline calls the delegates directly.
func (b *bench) baseline(ctx context.Context, s *sample) error {
	for _, verb := range []string{"ADD", "DEL"} {
		for _, n := range b.networks {
			took, err := b.call(ctx, b.delegate, verb, n.ifName, n.conf)
			if err != nil {
				return err
			}
			s.delegates += took
		}
	}
	return nil
}
