// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/selection"
	"github.com/weftnet/weft/internal/rule"
	"github.com/weftnet/weft/internal/tenant"
)

// defaultVersion is used for networks without cniVersion. Old and new plugins accept it, and
// unlike the implied 0.1.0 its results list the interfaces.
const defaultVersion = "0.3.1"

// resolved is the result of looking up a network.
type resolved struct {
	network  netconf.Network
	label    string // the name in network-status
	nad      NADRef // zero if the network is not a NAD
	resource string
	file     string // source file, if any
	ok       bool
	why      []decision // with Explain

	addressing *addressing
}

// resolve creates the drafts in attachment order: the primary network, the configuration's other
// networks, the pod's networks, the auxiliary chain. It requests all missing inputs at once.
func (p *planner) resolve() {
	var cluster *resolved
	if p.conf.ClusterNetwork != "" {
		cluster = p.lookUp("clusterNetwork", p.conf.ClusterNetwork)
	}
	p.resolveDefault(cluster)
	p.resolveOthers()
	for i := range p.requested {
		e := &p.requested[i]
		from := elementField(NetworksAnnotation, e.Index)
		p.add(from, p.element(from, e), e)
		d := &p.drafts[len(p.drafts)-1]
		d.Selected = true
		d.Asked = e.Interface
	}
	p.resolveAuxiliary(cluster)
	if more := len(p.drafts) - 1; more > MaxNetworks {
		p.errorf("", "has %d secondary networks, at most %d are allowed", more, MaxNetworks)
	}
	if p.in.Devices == nil && p.in.Pod != nil {
		p.out.NeedDevices = slices.ContainsFunc(p.drafts, func(d draft) bool { return d.resource != "" })
	}
}

func (p *planner) resolveDefault(cluster *resolved) {
	switch {
	case p.def != nil:
		from := elementField(DefaultNetworkAnnotation, 0)
		p.add(from, p.element(from, p.def), p.def)
	case cluster != nil:
		p.add("clusterNetwork", cluster, nil)
	case len(p.conf.Delegates) > 0:
		p.add("delegates[0]", p.delegate(0), nil)
	default:
		p.confErrorf("", "no default network: set clusterNetwork or delegates")
	}
}

func (p *planner) resolveOthers() {
	if p.conf.ClusterNetwork == "" {
		for i := 1; i < len(p.conf.Delegates); i++ {
			p.add(fmt.Sprintf("delegates[%d]", i), p.delegate(i), nil)
		}
	}
	if !p.conf.NamesCluster() {
		return
	}
	if p.in.Pod != nil && slices.Contains(p.conf.SystemNamespaces, p.in.Pod.Namespace) {
		p.explainSystemNamespace()
		return
	}
	for i, name := range p.conf.DefaultNetworks {
		field := fmt.Sprintf("defaultNetworks[%d]", i)
		p.add(field, p.lookUp(field, name), nil)
	}
}

// resolveAuxiliary appends the auxiliary chain if its directory contains plugins.
func (p *planner) resolveAuxiliary(cluster *resolved) {
	name := p.conf.AuxiliaryCNIChainName
	if name == "" {
		return
	}

	const field = "auxiliaryCNIChainName"
	primaryFile := p.conf.PrimaryConf
	if cluster != nil {
		if !cluster.ok {
			return
		}
		primaryFile = cluster.file
	}
	if primaryFile == "" {
		p.confErrorf(field, "requires clusterNetwork to refer to a file, because the chain's directory is next to that file")
		return
	}

	file, ok := p.file(Need("chain/" + name))
	if !ok || len(file.Chained) == 0 {
		return
	}
	plugins, err := netconf.ParseChained(file.Chained, "auxiliary chain "+name)
	p.addErrors("", err)

	version := p.conf.CNIVersion
	if p.conf.PrimaryConf != "" && len(p.conf.Delegates) > 0 {
		// The agent's conflist may have a newer version than the node's plugins support.
		version = cmp.Or(p.conf.Delegates[0].CNIVersion, defaultVersion)
	}
	r := &resolved{network: netconf.Network{Name: name, CNIVersion: version, Plugins: plugins}, label: name, ok: true}
	p.add(field, r, nil)
	p.drafts[len(p.drafts)-1].Auxiliary = true
}

// add appends a draft. Unresolved networks get one too, so that automatic names keep their numbers.
func (p *planner) add(from string, r *resolved, e *selection.Element) {
	conf := r.network
	conf.Plugins = slices.Clone(conf.Plugins) // edit changes them per draft
	p.drafts = append(p.drafts, draft{
		Network: r.label, Conf: conf, Default: len(p.drafts) == 0,
		from:       from,
		request:    e,
		nad:        r.nad,
		ok:         r.ok,
		resource:   r.resource,
		addressing: r.addressing,
	})
	p.explainNetwork(&p.drafts[len(p.drafts)-1], r)
}

// element resolves an annotation element.
func (p *planner) element(from string, e *selection.Element) *resolved {
	if e.Broken {
		return &resolved{}
	}
	return p.nad(from, ref(e))
}

func (p *planner) delegate(i int) *resolved {
	r := &resolved{network: p.conf.Delegates[i], ok: true}
	p.applyDefaults(r, p.conf.Name, p.confObject(), fmt.Sprintf("delegates[%d].", i))
	r.label = r.network.Name
	return r
}

// lookUp resolves clusterNetwork or a defaultNetworks entry. A value with a slash is a path. Any other
// is a NAD in multusNamespace or, failing that, a network name in confDir.
func (p *planner) lookUp(field, value string) *resolved {
	if strings.Contains(value, "/") {
		if value[0] != '/' {
			p.confErrorf(field, "path %s is not absolute", cnierr.Quote(value))
			return &resolved{}
		}
		return p.fromFile(field, Need("path/"+value), fmt.Sprintf("no usable configuration at %s", cnierr.Quote(value)))
	}
	absent := fmt.Sprintf("%s is neither a NetworkAttachmentDefinition in namespace %s nor a configuration in %s",
		cnierr.Quote(value), cnierr.Quote(p.conf.MultusNamespace), cnierr.Quote(p.conf.ConfDir))
	at := NADRef{Namespace: p.conf.MultusNamespace, Name: value}
	mayReadNADs := p.in.Pod != nil || p.in.LookUp
	if mayReadNADs && selection.ObjectName(value) == nil {
		nad, known := p.in.NADs[at]
		if !known || nad.Found {
			return p.nad(field, at)
		}
	}
	return p.fromFile(field, Need("confDir/"+value), absent)
}

// fromFile resolves a network from a host file and its plugin subdirectory.
func (p *planner) fromFile(field string, need Need, absent string) *resolved {
	file, ok := p.file(need)
	if !ok {
		return &resolved{}
	}
	if !file.Found {
		p.confErrorf(field, "%s", absent+likelyCause(file))
		return &resolved{}
	}
	object := "file " + file.Path
	network, err := netconf.ParseFile(file.Data, file.Chained, object)
	if strings.HasSuffix(file.Path, ".conf") { // never a conflist for Multus if it has a type
		network, err = netconf.ParseNetwork(file.Data, object)
	}
	r := &resolved{network: network, file: file.Path, ok: p.addErrors("", err)}
	if r.ok {
		p.applyDefaults(r, "", object, "")
	}
	r.label = r.network.Name
	return r
}

// likelyCause formats the first warning of a failed file lookup as a suffix for the error.
func likelyCause(file File) string {
	if len(file.Warnings) == 0 {
		return ""
	}
	w := file.Warnings[0]
	return fmt.Sprintf(" (%s: %s)", w.Object, w.Text)
}

// nad resolves a NAD, decoding it at most once per plan.
func (p *planner) nad(from string, at NADRef) *resolved {
	if r, ok := p.nads[at]; ok {
		if !r.ok && r.nad.Name == "" { // report a missing NAD at every reference
			p.noNAD(from, at)
		}
		return r
	}
	r := &resolved{}
	p.nads[at] = r
	nad, known := p.in.NADs[at]
	switch {
	case !known:
		p.out.NeedNADs = append(p.out.NeedNADs, at)
		r.nad = at
		return r
	case !nad.Found:
		p.noNAD(from, at)
		return r
	}
	r.nad = at
	r.resource = strings.TrimSpace(nad.ResourceName)
	r.label = at.Namespace + "/" + at.Name
	p.decodeNAD(r, nad)
	return r
}

func (p *planner) noNAD(from string, at NADRef) {
	p.ruleErrorf(rule.MissingNetwork, from, "NetworkAttachmentDefinition %s does not exist", cnierr.Quote(at.Namespace+"/"+at.Name))
}

func (p *planner) decodeNAD(r *resolved, nad NAD) {
	object := "NetworkAttachmentDefinition " + r.label
	if _, err := nad.Rules.Forbidden(); err != nil {
		p.errs = append(p.errs, cnierr.New(cnierr.Config, object, "annotation "+tenant.ForbiddenAnnotation, "%w", err))
	}
	if strings.TrimSpace(nad.Config) != "" {
		network, err := netconf.ParseNetwork([]byte(nad.Config), object)
		r.network = network
		r.ok = p.addErrors("spec.config", err)
		if r.ok {
			p.applyDefaults(r, r.nad.Name, object, "spec.config ")
		}
		return
	}

	file, ok := p.file(Need("confDir/" + r.nad.Name))
	if !ok {
		return
	}
	if !file.Found {
		p.errs = append(p.errs, cnierr.New(cnierr.Config, object, "spec.config", "is empty, and no configuration in %s has that name%s",
			cnierr.Quote(p.conf.ConfDir), likelyCause(file)))
		return
	}

	object = "file " + file.Path
	network, err := netconf.ParseNetwork(file.Data, object)
	r.network = network
	r.ok = p.addErrors("", err)
	if r.ok {
		p.applyDefaults(r, r.nad.Name, object, "")
	}
}

// applyDefaults fills in a missing name and cniVersion, and resolves the IPAM configuration. prefix is
// the network's path in object.
func (p *planner) applyDefaults(r *resolved, name, object, prefix string) {
	n := &r.network
	p.explainConf(r, name, object, prefix)
	n.Name = cmp.Or(n.Name, name)
	if n.Name == "" {
		p.errs = append(p.errs, cnierr.New(cnierr.Config, object, prefix+"name", "is missing, expected a network name"))
	}
	n.CNIVersion = cmp.Or(n.CNIVersion, defaultVersion)
	p.resolveIPAM(r, object, prefix)
	if n.PluginsIgnored {
		p.warnings = append(p.warnings, cnierr.Warning{
			Object: object,
			Field:  prefix + "plugins",
			Text:   `is ignored, because "type" is also set; remove "type" to run the list`,
		})
	}
}

// file returns a supplied file and adopts its warnings, or requests it.
func (p *planner) file(need Need) (File, bool) {
	file, ok := p.in.Files[need]
	if !ok {
		if !slices.Contains(p.out.NeedFiles, need) {
			p.out.NeedFiles = append(p.out.NeedFiles, need)
		}
		return file, false
	}
	for _, w := range file.Warnings {
		if !slices.Contains(p.warnings, w) {
			p.warnings = append(p.warnings, w)
		}
	}
	return file, true
}

// addErrors records the errors in err under field, and reports whether there were none.
func (p *planner) addErrors(field string, err error) bool {
	for _, cniErr := range cnierr.All(err) {
		inner := *cniErr
		inner.Field = strings.TrimSpace(field + " " + cniErr.Field)
		p.errs = append(p.errs, &inner)
	}
	return err == nil
}

func ref(e *selection.Element) NADRef { return NADRef{Namespace: e.Namespace, Name: e.Name} }

// elementField returns the field path of an annotation element.
func elementField(annotation string, i int) string {
	return "annotation " + annotation + "[" + strconv.Itoa(i) + "]"
}
