// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conflist

import "github.com/weftnet/weft/internal/agent/cni/multus"

// MultusCallsWeftRemedy is for a node on which Multus has taken Weft's conflist for its primary network.
const MultusCallsWeftRemedy = "switch to Weft with the steps that weft doctor --migrate --cluster prints, " +
	"or return to Multus with the Helm value uninstall.enabled=true; helm uninstall alone would stop all new pods"

// OrderRemedy says what to do about the named file, which the runtime prefers to Weft's conflist. read returns
// a file of the CNI directory, or nil.
func OrderRemedy(name string, read func(name string) []byte) string {
	data := read(name)
	if keys := multus.Parse(data); keys != nil {
		if field, _ := multus.WeftAsPrimary(keys, read); field != "" {
			return "Multus has taken Weft's file for its primary network, so pods with secondary networks cannot start; " + MultusCallsWeftRemedy
		}
		return "replace Multus with the steps that weft doctor --migrate --cluster prints; if Multus is uninstalled already, delete its file"
	}
	if own, _ := Read(data); own.PrimaryConf == "" || own.IsCopy(name) { // hand-written conflists have no primaryConf
		return "remove that file or change cni.confName"
	}
	restore := "Weft wrote that file with earlier settings; if an upgrade lost them, restore all Helm values, " +
		"including agent.config.cni.confName, for example with helm rollback"
	if multus.Related(name) {
		return restore + "; keep the file, because pods may not start without it"
	}
	return restore + "; if you changed the name on purpose, delete the old file"
}
