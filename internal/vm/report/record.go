// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	v1 "kubevirt.io/api/core/v1"

	"github.com/weftnet/weft/internal/vm/bundle"
	"github.com/weftnet/weft/internal/vm/source"
	"github.com/weftnet/weft/vmistatus"
)

// Timeouts for a whole recording and for its guest agent call.
const recordLimit, recordAgentLimit = 20 * time.Second, 8 * time.Second

// ErrNoVMI means that the VMI is not on this node.
var ErrNoVMI = errors.New("the VMI is not on this agent's node")

// Record reads a VMI's sources again and returns a replay bundle. Unreadable sources are omitted.
func (r *Reporter) Record(ctx context.Context, namespace, name string) (json.RawMessage, error) {
	vmi := r.get(namespace + "/" + name)
	if vmi == nil {
		return nil, ErrNoVMI
	}
	whole := *vmi
	whole.TypeMeta = metav1.TypeMeta{APIVersion: v1.GroupVersion.String(), Kind: "VirtualMachineInstance"}
	b := bundle.Bundle{VMI: &whole, Policy: r.cfg.Policy, PodCache: map[string]bundle.PodFile{}}
	pod, ok := r.launcher(vmi)
	for network, read := range r.input(vmi, pod).PodCache {
		file := bundle.PodFile{PodIP: read.PodIP, PodIPs: read.PodIPs}
		if read.Err != nil {
			file.Error = read.Err.Error()
		}
		b.PodCache[network] = file
	}
	b.Pod = pod.object()
	if ok {
		if err := r.recordDomain(ctx, vmi, pod, &b); err != nil {
			r.cfg.Log.DebugContext(ctx, "cannot read the domain for a VMI recording", "vmi", namespace+"/"+name, "error", err)
		}
	}
	return json.Marshal(&b)
}

func (r *Reporter) recordDomain(ctx context.Context, vmi *v1.VirtualMachineInstance, pod Pod, b *bundle.Bundle) (err error) {
	ctx, cancel := context.WithTimeout(ctx, recordLimit)
	defer cancel()

	var c *source.Conn
	for _, uri := range uris() {
		conn, dialErr := r.dial(pod.UID)(ctx)
		if dialErr != nil {
			return dialErr
		}
		if c, err = source.Dial(ctx, conn, uri, nil); err == nil {
			break
		}
	}
	if err != nil {
		return err
	}
	defer c.Close()

	d, err := c.Find(ctx, domainOf(vmi))
	if err != nil {
		return err
	}
	text, err := c.XML(ctx, d)
	if err != nil {
		return err
	}
	b.DomainXML = new(string(text))

	known := r.recordGuest(ctx, c, d, vmi)
	b.AgentConnected = new(known.Agent != vmistatus.AgentDisconnected)
	switch {
	case known.Guest != nil:
		b.GuestAgent, err = source.GuestJSON(known.Guest)
	case known.GuestErr != nil || known.Agent == vmistatus.AgentSilent:
		b.GuestAgent, err = guestError(known.GuestErr)
	}
	return err
}

// guestError encodes a guest agent error reply, which makes a replay use the guest data in the status.
func guestError(why error) ([]byte, error) {
	type fault struct {
		Class string `json:"class"`
		Desc  string `json:"desc"`
	}
	f := fault{"GenericError", "the guest agent is unavailable"}
	if why != nil {
		f.Desc = why.Error()
	}
	return json.Marshal(map[string]fault{"error": f})
}

// recordGuest queries the guest agent, falling back to the watcher's data if the VM is paused or the
// call fails.
func (r *Reporter) recordGuest(ctx context.Context, c *source.Conn, d source.Domain, vmi *v1.VirtualMachineInstance) *vmistatus.Domain {
	if state, err := c.State(ctx, d); err == nil && state == source.Running && !frozen(vmi) {
		ctx, cancel := context.WithTimeout(ctx, recordAgentLimit)
		defer cancel()
		if guest, err := c.GuestWithTimeout(ctx, d); err == nil {
			return &vmistatus.Domain{Guest: guest, Agent: vmistatus.AgentConnected}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	vm := r.vms[vmi.Namespace+"/"+vmi.Name]
	if vm == nil || vm.snapshot.Domain == nil {
		return &vmistatus.Domain{Agent: vmistatus.AgentDisconnected}
	}
	return asMigrating(vmi, vm.snapshot).Domain
}
