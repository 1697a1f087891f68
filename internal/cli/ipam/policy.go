// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/ipam/takeover"
	"github.com/weftnet/weft/internal/kube/rest"
)

const (
	// leasePolicy stays after an export, so that an agent with an outdated view cannot allocate.
	leasePolicy = "weft-stop-leases"
	// exportManager is the field manager that may write whereabouts' objects while it is stopped.
	exportManager = "weft-ipam-export"

	admissionVersion = admissionv1.GroupName + "/v1"
)

func policies() rest.Resource {
	return rest.NewResource("ValidatingAdmissionPolicy", admissionVersion, "validatingadmissionpolicies")
}

func bindings() rest.Resource {
	return rest.NewResource("ValidatingAdmissionPolicyBinding", admissionVersion, "validatingadmissionpolicybindings")
}

// A guard is an admission policy that stops one of the two allocators.
type guard struct {
	name           string
	rule           admissionv1.RuleWithOperations
	allow, message string
	probe          rest.Request // a create that the policy denies
}

// whereaboutsGuard covers reservations too, because whereabouts ignores a failed pool update if it
// can create the reservation. Deletes stay possible, so that whereabouts can be uninstalled.
func whereaboutsGuard() guard {
	return guard{
		name: takeover.Policy,
		rule: admissionv1.RuleWithOperations{
			Operations: []admissionv1.OperationType{admissionv1.Create, admissionv1.Update},
			Rule: admissionv1.Rule{
				APIGroups:   []string{whereaboutsGroup},
				APIVersions: []string{"*"},
				Resources:   []string{"ippools", "overlappingrangeipreservations"},
			},
		},
		allow: fmt.Sprintf("request.?options.?fieldManager.orValue('') == '%s'", exportManager),
		message: "whereabouts was stopped by weft ipam import; " +
			"if this persists, finish the import or export, and check that this node's agent has ipam.takeOverWhereabouts",
		probe: rest.Request{
			Resource:  reservations(),
			Namespace: metav1.NamespaceSystem,
			Body:      newReservation(metav1.NamespaceSystem, "weft-probe", podInterface{Pod: "weft/probe"}),
		},
	}
}

// leaseGuard denies leases in whereabouts' ranges, except to the weft-ipam networks that exist now.
func leaseGuard(s *snapshot) guard {
	// The probe has a range of its own, so that it does not depend on the networks.
	const probeSpace = "weft/probe"
	probe := netip.MustParsePrefix("192.0.2.1/32")
	ranges := map[string][]netip.Prefix{probeSpace: {probe}}
	add := func(space string, subnet netip.Prefix) {
		if subnet.IsValid() && !slices.Contains(ranges[space], subnet) {
			ranges[space] = append(ranges[space], subnet)
		}
	}

	for _, n := range s.subnets {
		add(n.config.Space, n.Subnet)
	}
	for _, p := range s.pools {
		if !slices.ContainsFunc(s.subnets, func(n subnet) bool { return n.sliced() && n.Subnet.Overlaps(p.Spec.Range) }) {
			add(p.prefix(), p.Spec.Range.Masked())
		}
	}

	exempt := []string{}
	for _, n := range s.native {
		exempt = append(exempt, n.network)
	}

	rangeMap, _ := json.Marshal(ranges) // cannot fail, and is also a CEL literal
	exemptList, _ := json.Marshal(slices.Compact(exempt))
	return guard{
		name: leasePolicy,
		rule: admissionv1.RuleWithOperations{
			Operations: []admissionv1.OperationType{admissionv1.Create},
			Rule:       admissionv1.Rule{APIGroups: []string{v1alpha1.Group}, APIVersions: []string{"*"}, Resources: []string{"addressleases"}},
		},
		allow: fmt.Sprintf("object.spec.?network.orValue('') in %s || "+
			"!%s[?object.spec.?space.orValue('')].orValue([]).exists(r, cidr(r).containsIP(ip(object.spec.address)))",
			exemptList, rangeMap),
		message: "weft ipam export returned this range to whereabouts; use another range, or run weft ipam import",
		probe:   rest.Request{Resource: lease.Resource(), Body: lease.Object(probeSpace, "", probe.Addr())},
	}
}

func (g guard) policy() *admissionv1.ValidatingAdmissionPolicy {
	return &admissionv1.ValidatingAdmissionPolicy{
		Name: g.name,
		Spec: admissionv1.ValidatingAdmissionPolicySpec{
			MatchConstraints: &admissionv1.MatchResources{ResourceRules: []admissionv1.NamedRuleWithOperations{{RuleWithOperations: g.rule}}},
			// whereabouts would retry the default reason, Invalid, 100 times.
			Validations: []admissionv1.Validation{{Expression: g.allow, Message: g.message, Reason: new(metav1.StatusReasonForbidden)}},
		},
	}
}

func (g guard) binding() *admissionv1.ValidatingAdmissionPolicyBinding {
	return &admissionv1.ValidatingAdmissionPolicyBinding{
		Name: g.name,
		Spec: admissionv1.ValidatingAdmissionPolicyBindingSpec{PolicyName: g.name, ValidationActions: []admissionv1.ValidationAction{admissionv1.Deny}},
	}
}

// await waits until the API server enforces the guard, or no longer does.
func (m *migration) await(ctx context.Context, g guard, enforced bool) error {
	g.probe.Method = http.MethodPost
	g.probe.Query = url.Values{"dryRun": {metav1.DryRunAll}}
	err := wait.PollUntilContextTimeout(ctx, 200*time.Millisecond, time.Minute, true, func(ctx context.Context) (bool, error) {
		failure, failed := errors.AsType[*rest.Error](m.api.Do(ctx, g.probe, nil))
		switch {
		case !failed:
			return !enforced, nil
		case rest.Code(failure) == http.StatusNotFound: // no CRD, so nothing can be written
			return true, nil
		case failure.Status != nil && strings.Contains(failure.Status.Message, g.message):
			return enforced, nil
		}
		return false, failure
	})
	if err != nil {
		return fmt.Errorf("wait for the API server to apply the change to ValidatingAdmissionPolicy %s: %w", g.name, err)
	}
	return nil
}

// lift removes a guard. binding has the name, and optionally the version that must be current.
func (m *migration) lift(ctx context.Context, g guard, binding metav1.Object) error {
	if err := m.remove(ctx, bindings(), binding); err != nil {
		return err
	}
	if err := m.remove(ctx, policies(), g.policy()); err != nil {
		return err
	}
	return m.await(ctx, g, false)
}

// setPhase fails if another import or export has changed the phase.
func (m *migration) setPhase(ctx context.Context, phase takeover.Phase) error {
	mark := whereaboutsGuard().binding()
	mark.ResourceVersion, mark.UID = m.mark.ResourceVersion, m.mark.UID
	mark.Annotations = map[string]string{takeover.PhaseAnnotation: string(phase)}
	if err := m.save(ctx, bindings(), mark, nil); err != nil {
		return err
	}
	m.mark = mark
	return nil
}

// phase returns "" while whereabouts is not stopped.
func (m *migration) phase() takeover.Phase {
	if m.mark.ResourceVersion == "" {
		return ""
	}
	return cmp.Or(takeover.Phase(m.mark.Annotations[takeover.PhaseAnnotation]), takeover.Importing)
}
