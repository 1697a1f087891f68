// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"github.com/weftnet/weft/internal/cni/hostlink"
	"github.com/weftnet/weft/internal/cni/hostlink/local"
)

// hostLinks returns nodereport.Report.HostLinks. It lists the links only if a NAD has the annotation.
func (a *Agent) hostLinks() map[string]string {
	if a.cluster.SyncError() != nil {
		return nil
	}
	var links []hostlink.Link
	chosen := map[string]string{}
	for _, nad := range a.cluster.NADs() {
		annotation := nad.Annotations[hostlink.Annotation]
		if annotation == "" {
			continue
		}
		choice, err := hostlink.Parse(annotation)
		if err != nil {
			continue // lint and the pods' events report it
		}
		if links == nil {
			if links, err = local.Links(); err != nil {
				return nil
			}
		}
		if name, err := choice.Resolve(links); err == nil {
			chosen[nad.Namespace+"/"+nad.Name] = name
		}
	}
	return chosen
}
