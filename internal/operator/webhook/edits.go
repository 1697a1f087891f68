// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package webhook

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	admissionv1 "k8s.io/api/admission/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/netstatus"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/rule"
)

const (
	// listTimeout is below the webhook's timeoutSeconds.
	listTimeout    = 2 * time.Second
	maxPodWarnings = 5
)

type nadObject struct {
	Metadata metav1.ObjectMeta
	Spec     struct{ Config string }
}

// hazard is a way in which an edit of a NAD can duplicate the address of a running pod.
type hazard struct {
	field, text string
	affects     func(netip.Addr) bool
}

// hazardOf compares two versions of spec.config. Leases make a change of a range safe, and separated
// checks one of network_name.
func hazardOf(before, now string) (hazard, bool) {
	was, is := leasedConfig(before), leasedConfig(now)
	switch {
	case is != nil && is.Type == ipam.Type && (was == nil || was.Type != ipam.Type):
		return hazard{
			"ipam.type", `running pods have addresses in the range, which new pods can get until the agents have leased them; ` +
				`check "weft get addresses -A", and restart those without a lease`,
			func(a netip.Addr) bool {
				return is.Path != "" || slices.ContainsFunc(is.Ranges, func(r ipam.Range) bool { return r.Contains(a) })
			},
		}, true
	case was != nil && was.Type == ipam.Type && (is == nil || is.Type != ipam.Type) && hasOtherIPAM(now):
		return hazard{
			"ipam.type", "the new plugin does not know the addresses of running pods, and can give them to new ones; stop these pods first",
			func(netip.Addr) bool { return true },
		}, true
	case was != nil && is != nil:
		old := fixedAddresses(was)
		added := slices.DeleteFunc(fixedAddresses(is), func(a netip.Addr) bool { return slices.Contains(old, a) })
		return hazard{
			"ipam", "a new gateway, next hop or static address belongs to a running pod; restart that pod",
			func(a netip.Addr) bool { return slices.Contains(added, a) },
		}, len(added) > 0
	}
	return hazard{}, false
}

// leasedConfig returns nil unless config is valid and has ipam.type weft-ipam or whereabouts.
func leasedConfig(config string) *ipam.Config {
	if all, err := ipam.ParseNetwork([]byte(config), nil); err == nil && len(all) > 0 {
		return all[0]
	}
	return nil
}

func hasOtherIPAM(config string) bool {
	n, err := netconf.ParseNetwork([]byte(config), "spec.config")
	return err == nil && slices.ContainsFunc(n.Plugins, func(p netconf.Plugin) bool { return p.IPAM != "" && p.IPAM != ipam.Type })
}

func fixedAddresses(c *ipam.Config) (all []netip.Addr) {
	for _, r := range c.Routers {
		all = append(all, r.Addr)
	}
	for _, s := range c.Static {
		all = append(all, s.Address.Addr())
	}
	return all
}

// editWarnings names the running pods whose addresses an update of a NAD puts at risk. It lists the
// cluster's pods only for such an update.
func editWarnings(ctx context.Context, api *rest.Client, req *admissionv1.AdmissionRequest) []string {
	var now, before nadObject
	if req.Kind.Kind != rest.NADs().Kind || req.Operation != admissionv1.Update ||
		json.Unmarshal(req.Object.Raw, &now) != nil || json.Unmarshal(req.OldObject.Raw, &before) != nil ||
		rule.Ignored(now.Metadata.Annotations[rule.IgnoreAnnotation], rule.UnsafeIPAMEdit) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	name := req.Namespace + "/" + req.Name
	warnings := separated(ctx, api, name, before.Spec.Config, plan.NewNAD(now.Spec.Config, now.Metadata.Annotations))
	h, ok := hazardOf(before.Spec.Config, now.Spec.Config)
	if !ok {
		return warnings
	}
	pods, err := affectedPods(ctx, api, name, h.affects)
	if len(pods) == 0 && err == nil {
		return warnings
	}
	warnings = slices.Concat(warnings, []string{message(rule.UnsafeIPAMEdit.At("", "spec.config "+h.field, h.text))}, podLines(pods))
	if err != nil {
		warnings = append(warnings, message(rule.UnsafeIPAMEdit.At("", "", "cannot tell whether any further pod is affected: "+err.Error())))
	}
	return warnings
}

// separated warns if an edit of network_name takes a NAD out of the space of another NAD that has
// overlapping ranges on the same segment. It lists the NADs only for an edit of that key.
func separated(ctx context.Context, api *rest.Client, name, before string, now plan.NAD) []string {
	was, is := leasedConfig(before), leasedConfig(now.Config)
	if was == nil || is == nil || was.Space == is.Space {
		return nil
	}
	var others []string
	segment := now.Segment()
	_, err := rest.Each(ctx, api, rest.Query{Resource: rest.NADs()}, func(o nadObject) {
		other := o.Metadata.Namespace + "/" + o.Metadata.Name
		c := leasedConfig(o.Spec.Config)
		if other != name && c != nil && c.Space == was.Space && overlap(c, is) && plan.NewNAD(o.Spec.Config, o.Metadata.Annotations).Segment() == segment {
			others = append(others, other)
		}
	})
	var text string
	switch {
	case len(others) > 0:
		if len(others) > 1 {
			others[0] += fmt.Sprintf(" and %d more", len(others)-1)
		}
		text = "the edit separates this NAD from " + others[0] + ", with overlapping ranges on the same link; on one segment, give all the same network_name"
	case err != nil:
		text = "cannot tell whether the edit separates this NAD from another on its segment: " + err.Error()
	default:
		return nil
	}
	return []string{message(rule.UnsafeIPAMEdit.At("", "spec.config ipam.network_name", text))}
}

func overlap(a, b *ipam.Config) bool {
	return slices.ContainsFunc(a.Ranges, func(x ipam.Range) bool {
		return slices.ContainsFunc(b.Ranges, func(y ipam.Range) bool { return len(ipam.Set(x.Usable).Intersect(y.Usable)) > 0 })
	})
}

// affectedPods returns the pods that report an affected address on the network. With an error, it
// returns those found so far.
func affectedPods(ctx context.Context, api *rest.Client, network string, affects func(netip.Addr) bool) (pods []string, _ error) {
	running := rest.Query{Resource: rest.Pods(), Fields: "status.phase!=Succeeded,status.phase!=Failed", MetadataOnly: true}
	_, err := rest.Each(ctx, api, running, func(pod struct{ Metadata rest.Meta }) {
		if m := pod.Metadata; slices.ContainsFunc(reportedAddresses(m.Annotations, network), affects) {
			pods = append(pods, m.Namespace+"/"+m.Name)
		}
	})
	return pods, err
}

func reportedAddresses(annotations map[string]string, network string) (all []netip.Addr) {
	entries, _ := netstatus.Parse(annotations) // a pod without a readable status reports nothing
	for _, e := range entries {
		for _, ip := range e.IPs {
			if addr, err := netip.ParseAddr(ip); err == nil && e.Name == network {
				all = append(all, addr)
			}
		}
	}
	return all
}

// podLines spreads the names over warnings of limited length.
func podLines(pods []string) (lines []string) {
	const prefix = "affected pods: "
	for len(pods) > 0 && len(lines) < maxPodWarnings {
		n := 1
		for n < len(pods) && len(prefix+strings.Join(pods[:n+1], ", ")) <= maxWarning {
			n++
		}
		lines, pods = append(lines, prefix+strings.Join(pods[:n], ", ")), pods[n:]
	}
	if len(pods) > 0 {
		lines = append(lines, fmt.Sprintf("%s%d more", prefix, len(pods)))
	}
	return lines
}
