// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"

	"github.com/weftnet/weft/test/lab"
)

const (
	namespace = "default"
	nadPath   = "/apis/k8s.cni.cncf.io/v1/namespaces/" + namespace + "/network-attachment-definitions"

	multusModule      = "gopkg.in/k8snetworkplumbingwg/multus-cni.v4"
	whereaboutsModule = "github.com/k8snetworkplumbingwg/whereabouts"
)

// cluster is a control plane with the CRDs, RBAC rules and admission policies of Weft and Multus.
type cluster struct {
	*lab.ControlPlane
	bench    *bench
	client   *kubernetes.Clientset
	dir      string // on a real disk
	kubelets bool
	servers  []int             // the control plane's processes
	networks map[string]string // the NADs' configurations by name
}

// withCluster calls f with a new cluster. It keeps the logs if f fails.
func (b *bench) withCluster(ctx context.Context, kubelets bool, f func(*cluster) error) (err error) {
	c := &cluster{bench: b, kubelets: kubelets, networks: map[string]string{}}
	if c.dir, err = os.MkdirTemp(b.dir, ""); err != nil {
		return err
	}
	audit, err := c.auditFlags()
	if err != nil {
		return err
	}
	settings := lab.Options{Kubernetes: lab.OptionsFromEnv().Kubernetes, Controllers: kubelets, APIServerArgs: audit, Progress: os.Stderr}
	if c.ControlPlane, err = lab.StartControlPlane(ctx, settings); err != nil {
		return err
	}
	if err = c.prepare(ctx); err == nil {
		err = f(c)
	}
	if err != nil {
		return errors.Join(err, c.StopKeepingLogs())
	}
	return c.Stop()
}

func (c *cluster) prepare(ctx context.Context) (err error) {
	c.servers = childrenOf(c.PID())
	config := c.Config()
	config.QPS = -1
	config.ContentType = runtime.ContentTypeProtobuf
	if c.client, err = kubernetes.NewForConfig(config); err != nil {
		return err
	}
	multus, err := c.bench.builder.MultusSource(ctx, multusModule)
	if err != nil {
		return err
	}
	if err := c.apply(ctx, multus+"/deployments/multus-daemonset-thick.yml",
		"deploy/crd-network-attachment-definitions.yaml", "deploy/rbac.yaml", "deploy/policy.yaml"); err != nil {
		return err
	}
	for i, name := range macvlans(8) {
		if err := c.addNetwork(ctx, name, macvlanConfig(name, i)); err != nil {
			return err
		}
	}
	return c.DefaultRoles(ctx)
}

// apply applies manifests without their DaemonSets, whose commands the nodes run directly.
func (c *cluster) apply(ctx context.Context, files ...string) error {
	var documents []string
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		documents = append(documents, strings.Split(string(content), "\n---")...)
	}
	documents = slices.DeleteFunc(documents, func(d string) bool { return strings.Contains(d, "\nkind: DaemonSet\n") })
	if _, err := c.Kubectl(ctx, strings.Join(documents, "\n---\n"), "apply", "--server-side", "--validate=false", "--filename=-"); err != nil {
		return err
	}
	return await(ctx, "the CRDs", func() error { // kubectl fails on a CRD that has no conditions yet
		_, err := c.Kubectl(ctx, "", "wait", "--for=condition=Established", "crd", "--all")
		return err
	})
}

// macvlans returns the names of the first n secondary networks.
func macvlans(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("macvlan-", i))
	}
	return names
}

func macvlanConfig(name string, i int) string {
	return macvlanWith(name, fmt.Sprintf(`{"type":"host-local","subnet":"10.%d.%d.0/22"}`, i/64%256, i%64*4))
}

func macvlanWith(name, ipam string) string {
	return fmt.Sprintf(`{"cniVersion":"1.0.0","name":%q,"type":"macvlan","master":"data","mode":"bridge","ipam":%s}`, name, ipam)
}

func (c *cluster) addNetwork(ctx context.Context, name, config string) error {
	c.networks[name] = config
	// Without the annotation, each pod would get a warning event about host-local on macvlan.
	body := fmt.Appendf(nil, `{"apiVersion":"k8s.cni.cncf.io/v1","kind":"NetworkAttachmentDefinition",`+
		`"metadata":{"name":%q,"annotations":{"weftnet.github.io/ignore-rules":"node-local-ipam"}},"spec":{"config":%q}}`, name, config)
	return c.client.RESTClient().Post().AbsPath(nadPath).SetHeader("Content-Type", runtime.ContentTypeJSON).Body(body).Do(ctx).Error()
}

// get reads the object at an API path.
func (c *cluster) get(ctx context.Context, path string, into any) error {
	body, err := c.client.RESTClient().Get().RequestURI(path).SetHeader("Accept", runtime.ContentTypeJSON).DoRaw(ctx)
	if err != nil {
		return fmt.Errorf("get %s: %w", path, err)
	}
	return json.Unmarshal(body, into)
}

// await polls check until it succeeds, for at most two minutes.
func await(ctx context.Context, what string, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for start := time.Now(); ; {
		err := check()
		if err == nil {
			return nil
		}
		// The interval adds at most 2% to a long wait.
		if pause(ctx, max(5*time.Millisecond, time.Since(start)/50)) != nil {
			return fmt.Errorf("wait for %s: %w: %w", what, ctx.Err(), err)
		}
	}
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
