// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package get

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"
	"uuid"

	v1 "kubevirt.io/api/core/v1"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/vm/snapshot"
	"github.com/weftnet/weft/internal/vm/source"
	"github.com/weftnet/weft/internal/wake"
	"github.com/weftnet/weft/vmistatus"
)

// VMIList is the output of get vmis.
type VMIList struct {
	VMIs []snapshot.VM `json:"vmis"`
	// Now is the reference time for ages.
	Now    time.Time `json:"now"`
	Unseen []string  `json:"unseen"`
}

// AgentVMIs lists the VMIs on an agent's node. An empty namespace or name matches all.
func AgentVMIs(ctx context.Context, agent *debug.Client, namespace, name string) (*VMIList, error) {
	answer, err := agent.VMIs(ctx, namespace, name)
	if err != nil {
		return nil, err
	}
	return &VMIList{answer.VMIs, answer.Now, Truncated(answer.LeftOut, "VMI")}, nil
}

// ListVMIs lists VMIs from the API server.
func ListVMIs(ctx context.Context, api rest.Finder, r Request) (output.Result, error) {
	return r.VMIResult(VMIs(ctx, r.Select(api, rest.VMIs()), r.Namespace, ""))
}

// VMIResult prepares the VMIs that r names for printing. It passes err through.
func (r Request) VMIResult(l *VMIList, err error) (output.Result, error) {
	if err != nil {
		return output.Result{}, err
	}
	names := Keep(r, &l.VMIs, func(m snapshot.VM) string { return m.Name })
	return output.Result{Value: l, Table: l.Table(false), Wide: l.Table(true), Names: names, Notes: l.Unseen}, nil
}

// VMIs joins VMIs with their reports. A VMI without a current report shows its own status. An
// empty namespace or name matches all.
func VMIs(ctx context.Context, api lister, namespace, name string) (*VMIList, error) {
	objects, err := api.List(ctx, rest.VMIs(), namespace)
	if cluster.NotServed(err) {
		return nil, errors.New("list VMIs: KubeVirt is not installed in this cluster")
	} else if err != nil {
		return nil, err
	}
	reports, reportErr := listReports(ctx, api, namespace)

	list := &VMIList{VMIs: []snapshot.VM{}, Now: time.Now(), Unseen: []string{}}
	unreported := 0
	for _, o := range objects {
		if name != "" && o.Meta.Name != name {
			continue
		}
		m, spec := fromStatus(o)
		// A report from another node predates a migration.
		if r := reports[m.UID]; r != nil && r.Node == m.Node && r.Namespace == m.Namespace && r.Name == m.Name {
			r.Notes = snapshot.Differences(m.Entries(), r.Entries())
			// Reports have no heartbeat, so an unacknowledged conflict may mean that nobody updates this one.
			if c := snapshot.Conflicts(spec, m.Entries(), r.Entries()); len(c) > 0 && len(r.Differs) == 0 {
				list.Unseen = append(list.Unseen, output.OneLine(fmt.Sprintf(
					"the status of VMI %s/%s, which disagrees with its report (%s); the report is stale unless the agent on %s is running with vmi.mode report",
					m.Namespace, m.Name, c[0], m.Node)))
			}
			m = *r
		} else {
			unreported++
		}
		list.VMIs = append(list.VMIs, m)
	}

	if unreported > 0 {
		why := "no VMINetworkReport; check that the VMI is running and that vmi.mode is report"
		if reportErr != nil && rest.Code(reportErr) != http.StatusNotFound {
			why = reportErr.Error()
		}
		list.Unseen = append(list.Unseen, fmt.Sprintf("libvirt and guest data for %s: %s", output.Count(unreported, "VMI"), why))
	}
	return list, nil
}

// listReports returns the reports by the UID of their VMI.
func listReports(ctx context.Context, api lister, namespace string) (map[string]*snapshot.VM, error) {
	objects, err := api.List(ctx, rest.VMIReports(), namespace)
	reports := map[string]*snapshot.VM{}
	for _, o := range objects {
		var report v1alpha1.VMINetworkReport
		if decodeErr := json.Unmarshal(o.Raw, &report); decodeErr != nil {
			err = fmt.Errorf("decode VMINetworkReport %s/%s: %w", o.Meta.Namespace, o.Meta.Name, decodeErr)
			continue
		}
		m := snapshot.FromReport(&report)
		reports[m.UID] = m
	}
	return reports, err
}

// fromStatus describes a VMI from its own status. It also returns the interfaces in the spec.
func fromStatus(o rest.Object) (snapshot.VM, []v1.Interface) {
	var vmi v1.VirtualMachineInstance
	err := json.Unmarshal(o.Raw, &vmi)
	id := snapshot.VM{Namespace: o.Meta.Namespace, Name: o.Meta.Name, UID: o.Meta.UID, Node: vmi.Labels[v1.NodeNameLabel]}
	m, entries := snapshot.Compute(id, vmistatus.Input{Previous: vmi.Status.Interfaces}, source.Snapshot{})
	if err != nil {
		m.Fault = fmt.Sprintf("decode the VMI: %v", err)
	} else if cause := statusCause(&vmi); cause != "" && (len(entries) == 0 || entries[0].IP == "") {
		m.Warnings = append(m.Warnings, vmistatus.Warning{Code: vmistatus.NoAddress, Text: cause})
	}
	return m, vmi.Spec.Domain.Devices.Interfaces
}

// statusCause returns the likely reason for a missing address, as far as the VMI shows it.
func statusCause(vmi *v1.VirtualMachineInstance) string {
	connected := slices.ContainsFunc(vmi.Status.Conditions, func(c v1.VirtualMachineInstanceCondition) bool {
		return c.Type == v1.VirtualMachineInstanceAgentConnected && c.Status == "True"
	})
	switch {
	case vmi.Status.Phase == "":
		return ""
	case !vmi.IsRunning():
		return fmt.Sprintf("the VMI's phase is %s; see kubectl describe vmi", vmi.Status.Phase)
	case connected:
		return "the guest agent reports no address; check DHCP or the guest's network settings"
	}
	return "no guest agent is connected; on a network without IPAM, install and start qemu-guest-agent in the guest"
}

// LibvirtVMIs lists the active domains of a local libvirt. limit applies to each domain, so a hung one
// does not hide the others.
func LibvirtVMIs(ctx context.Context, dial func(context.Context) (net.Conn, error), uri string, limit time.Duration) (*VMIList, error) {
	l := libvirt{dial: dial, uri: uri, limit: limit}
	defer l.close()
	var domains []source.Domain
	err := l.do(ctx, func(ctx context.Context, c *source.Conn) (err error) {
		domains, err = c.Domains(ctx)
		return err
	})
	if err != nil {
		return nil, err
	}
	list := &VMIList{VMIs: []snapshot.VM{}, Now: time.Now(), Unseen: []string{}}
	for _, d := range domains {
		var s source.Snapshot
		err := l.do(ctx, func(ctx context.Context, c *source.Conn) (err error) {
			s, err = c.Read(ctx, d, source.Snapshot{}, time.Now())
			return err
		})
		if ctx.Err() != nil {
			return nil, err
		}
		s.Err = err
		m, _ := snapshot.Compute(snapshot.VM{Name: d.Name, UID: uuid.UUID(d.UUID).String()}, vmistatus.Input{}, s)
		list.VMIs = append(list.VMIs, m)
	}
	return list, nil
}

// libvirt is a connection that is reopened after a timeout closes it.
type libvirt struct {
	dial  func(context.Context) (net.Conn, error)
	uri   string
	limit time.Duration
	conn  *source.Conn
}

var errLibvirtTimeout = errors.New("timed out waiting for libvirt")

func (l *libvirt) do(ctx context.Context, what func(context.Context, *source.Conn) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, l.limit, errLibvirtTimeout)
	defer cancel()
	if l.conn == nil || wake.Closed(l.conn.Done()) {
		conn, err := l.dial(ctx)
		if err != nil {
			return fmt.Errorf("connect to libvirt: %w", err)
		}
		if l.conn, err = source.Dial(ctx, conn, l.uri, nil); err != nil {
			l.conn = nil
			return err
		}
	}
	return what(ctx, l.conn)
}

func (l *libvirt) close() {
	if l.conn != nil {
		_ = l.conn.Close()
	}
}

// Table returns a function that prints one row per interface. wide adds columns and warnings.
func (l *VMIList) Table(wide bool) func(io.Writer) error {
	return func(w io.Writer) error {
		head := []string{"NAMESPACE", "NAME", "STATE", "AGENT", "INTERFACE", "MAC", "ADDRESSES", "IN THE GUEST", "SOURCES"}
		if wide {
			head = append(head, "IN THE POD", "QUEUES", "LINK", "READ", "GUEST READ")
		}
		rows := [][]string{head}
		for i := range l.VMIs {
			rows = append(rows, l.rows(&l.VMIs[i], wide)...)
		}
		p := output.Page{W: w}
		p.Table(rows)
		if wide {
			for i := range l.VMIs {
				writeVMIProblems(&p, &l.VMIs[i])
			}
		}
		return p.Err
	}
}

func (l *VMIList) rows(report *snapshot.VM, wide bool) [][]string {
	begin := []string{cmp.Or(report.Namespace, "-"), report.Name, report.State, report.Agent}
	all := make([][]string, 0, max(1, len(report.Interfaces)))
	for i := range report.Interfaces {
		e := &report.Interfaces[i]
		row := append(slices.Clip(begin),
			output.Dash(output.OneLine(e.Name)), output.Dash(output.OneLine(e.MAC)), output.Dash(strings.Join(e.Shown(), ",")),
			output.Dash(output.OneLine(e.InterfaceName)), output.Dash(strings.ReplaceAll(e.InfoSource, ", ", ",")))
		if wide {
			queues := "-"
			if e.QueueCount != 0 {
				queues = fmt.Sprint(e.QueueCount)
			}
			row = append(row, output.Dash(e.PodInterfaceName), queues, output.Dash(e.LinkState), output.Age(l.Now, report.Read), output.Age(l.Now, report.GuestRead))
		}
		all = append(all, row)
	}
	if len(all) == 0 {
		row := append(slices.Clip(begin), "-", "-", "-", "-", "-")
		if wide {
			row = append(row, "-", "-", "-", output.Age(l.Now, report.Read), output.Age(l.Now, report.GuestRead))
		}
		all = append(all, row)
	}
	return all
}

func writeVMIProblems(p *output.Page, report *snapshot.VM) {
	name := strings.TrimPrefix(report.Namespace+"/"+report.Name, "/")
	if report.Fault != "" {
		p.Line("%s: unreadable: %s", name, output.OneLine(report.Fault))
	}
	for _, w := range report.Warnings {
		p.Line("%s: %s", name, output.OneLine(w.String()))
	}
	for _, d := range report.Differs {
		p.Line("%s: status differs: %s", name, output.OneLine(d))
	}
}

// VMIExplanation is the output of explain vmi.
type VMIExplanation struct {
	VMI snapshot.VM `json:"vmi"`
	Now time.Time   `json:"now"`
	// OK is false if the VM has a problem that needs attention.
	OK     bool     `json:"ok"`
	Unseen []string `json:"unseen"`
}

// Explain explains the only VMI in l. name is used in the error.
func (l *VMIList) Explain(name string) (*VMIExplanation, error) {
	if len(l.VMIs) != 1 {
		return nil, fmt.Errorf("VMI %s not found", name)
	}
	m := l.VMIs[0]
	return &VMIExplanation{VMI: m, Now: l.Now, OK: m.Fault == "" && len(m.Problems()) == 0 && len(m.Differs) == 0, Unseen: l.Unseen}, nil
}

// WriteTable prints the explanation: every value, its source and the rule that chose it.
func (e *VMIExplanation) WriteTable(w io.Writer) error {
	m := &e.VMI
	p := output.Page{W: w}
	p.Line("VMI %s/%s: %s, guest agent %s", m.Namespace, m.Name, m.State, m.Agent)
	if m.Node != "" {
		p.Line("  node %s, pod %s", m.Node, output.Dash(m.Pod))
	}
	if !m.Read.IsZero() { // only the agent has these times
		p.Table([][]string{
			{"  last libvirt reply", output.Ago(e.Now, m.Read)},
			{"  last guest agent reply", output.Ago(e.Now, m.GuestRead)},
			{"  last API write", output.Ago(e.Now, m.Written)},
		})
	}

	if len(m.Interfaces) == 0 {
		p.Line("  no interface is reported")
	}
	for i := range m.Interfaces {
		iface := &m.Interfaces[i]
		p.Line("  %d  %s", i, cmp.Or(output.OneLine(iface.Name), output.OneLine(iface.InterfaceName)+" (guest only)"))
		var rows [][]string
		for _, v := range iface.Values {
			rows = append(rows, []string{"     " + v.Field, output.Dash(output.OneLine(v.Value)), v.Source, v.Rule})
		}
		for _, v := range iface.Rejected {
			rows = append(rows, []string{"     not " + v.Field, output.Dash(output.OneLine(v.Value)), v.Source, v.Rule})
		}
		p.Table(rows)
	}

	writeVMIProblems(&p, m)
	for _, note := range m.Notes {
		if !slices.Contains(m.Differs, note) {
			p.Line("note: %s", output.OneLine(note))
		}
	}
	p.List("Not checked:", e.Unseen)
	return p.Err
}
