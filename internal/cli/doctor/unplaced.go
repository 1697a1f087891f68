// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/validate"
	"github.com/weftnet/weft/internal/kube/rest"
)

// placementWebhook is the name by which the API server's errors refer to the webhook in deploy/placement.
const placementWebhook = `"placement.weft-operator.svc"`

// maxRefusedWorkloads limits the requests that events can cause.
const maxRefusedWorkloads = 100

// podCreators has the API version of each kind whose controller reports a refused pod in a FailedCreate event.
var podCreators = map[string]string{
	"ReplicaSet": "apps/v1", "StatefulSet": "apps/v1", "DaemonSet": "apps/v1", "Job": "batch/v1", "ReplicationController": "v1",
}

// A podCreator is an object of one of those kinds.
type podCreator struct {
	Metadata metav1.ObjectMeta
	Spec     struct {
		Replicas *int // nil for a DaemonSet or Job
		Template corev1.PodTemplateSpec
	}
	Status struct{ Replicas int }
}

// checkRefusedWorkloads names the workloads whose pods placement has refused. They have no pod that weft explain could
// show. An event only says where to look, because it outlasts the fault, and the namespace's users can write it.
func (d *ClusterDoctor) checkRefusedWorkloads(ctx context.Context) {
	const what = "the workloads whose pods placement refuses"
	var refused []corev1.ObjectReference
	err := rest.Visit(ctx, d.api, rest.Query{Resource: rest.Events(), Fields: "reason=FailedCreate"}, func(e corev1.Event) {
		about := corev1.ObjectReference{Kind: e.InvolvedObject.Kind, Namespace: e.Namespace, Name: e.InvolvedObject.Name}
		byPlacement := e.Reason == "FailedCreate" && strings.Contains(e.Message, placementWebhook)
		if byPlacement && podCreators[about.Kind] != "" && len(refused) <= maxRefusedWorkloads && !slices.Contains(refused, about) {
			refused = append(refused, about)
		}
	})
	if err != nil && !cluster.NotServed(err) {
		d.Skip("%s: %v", what, err)
	}
	if len(refused) > maxRefusedWorkloads {
		d.Skip("%s, beyond the first %d", what, maxRefusedWorkloads)
		refused = refused[:maxRefusedWorkloads]
	}

	for _, about := range refused {
		resource := rest.NewResource(about.Kind, podCreators[about.Kind], strings.ToLower(about.Kind)+"s")
		found, err := rest.List[podCreator](ctx, d.api, rest.Query{Resource: resource, Namespace: about.Namespace, Fields: "metadata.name=" + about.Name})
		if err != nil {
			d.Skip("%s: %v", what, err)
			return
		}
		for _, w := range found {
			d.checkRefusedWorkload(about.Kind, w)
		}
	}
}

func (d *ClusterDoctor) checkRefusedWorkload(kind string, w podCreator) {
	object := kind + " " + w.Metadata.Namespace + "/" + w.Metadata.Name
	if owner := metav1.GetControllerOf(&w.Metadata); owner != nil {
		object += " of " + owner.Kind + " " + output.OneLine(owner.Name)
	}
	wanted := w.Spec.Replicas

	switch missing := d.missingNetworks(w); {
	case wanted != nil && *wanted == 0: // such as the ReplicaSet of a template that was corrected since
	case len(missing) > 0:
		d.AddAt(ResultFault, checks.Pods, object, "",
			"gets no new pod, because placement does not find the NetworkAttachmentDefinition "+output.Some(missing),
			"create it, or correct the name in the pod template; the controller tries again within 17 minutes")
	case wanted != nil && w.Status.Replicas < *wanted:
		d.AddAt(ResultWarn, checks.Pods, object, "",
			fmt.Sprintf("has %d of %d pods, and placement has refused some", w.Status.Replicas, *wanted),
			"kubectl describe shows why, in the event FailedCreate; the controller tries again within 17 minutes")
	}
}

// missingNetworks returns the NADs for whose absence placement refuses a workload's pods.
func (d *ClusterDoctor) missingNetworks(w podCreator) (missing []string) {
	for _, r := range validate.Requests(&plan.Pod{Namespace: w.Metadata.Namespace, Annotations: w.Spec.Template.Annotations}, "") {
		isRequested := func(nad rest.Object) bool {
			return nad.Meta.Namespace == r.Network.Namespace && nad.Meta.Name == r.Network.Name
		}
		if !r.InMultusNamespace() && !slices.ContainsFunc(d.nads, isRequested) {
			missing = append(missing, r.Network.Namespace+"/"+r.Network.Name)
		}
	}
	return missing
}
