// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"github.com/weftnet/weft/internal/cni/hostlink"
	"github.com/weftnet/weft/internal/kube/informers"
	"github.com/weftnet/weft/internal/kube/nodereport"
)

// maxListedNADs bounds nodereport.Report.HostLinks.
const maxListedNADs = 32

// reportHostLinks sets the Links and HostLinks of r. It lists the links only if a NAD has the annotation.
func reportHostLinks(r *nodereport.Report, nads []*informers.NAD, list func() ([]hostlink.Link, error)) {
	var links []hostlink.Link
	byValue, byNAD := map[string]string{}, map[string]string{}
	for _, nad := range nads {
		value := nad.Annotations[hostlink.Annotation]
		if _, seen := byValue[value]; !seen && value != "" {
			var err error
			if links == nil {
				if links, err = list(); err != nil {
					return
				}
			}
			choice, _ := hostlink.Parse(value) // lint and the pods' events report both errors
			byValue[value], _ = choice.Resolve(links)
		}
		if link := byValue[value]; link != "" {
			byNAD[nad.Namespace+"/"+nad.Name] = link
		}
	}
	r.Links = byValue
	if len(byNAD) <= maxListedNADs {
		r.HostLinks = byNAD
	}
}
