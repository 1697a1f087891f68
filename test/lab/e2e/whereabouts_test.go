// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/image"
	"github.com/weftnet/weft/test/manual"
)

const whereaboutsModule = "github.com/k8snetworkplumbingwg/whereabouts"

// TestWhereaboutsTakeover runs the commands of docs/migrate/whereabouts.md against the real
// whereabouts and its controllers, while pods come and go.
func TestWhereaboutsTakeover(t *testing.T) {
	needs(t, muchTime)
	r := newTakeoverRig(t)
	r.startPod("old-a", "wide,named,sliced")
	r.startPod("old-b", "narrow,named")
	r.wantEntries()
	r.wantHolders(false)
	r.step("without the opt-in, whereabouts allocates")

	r.must(r.guide(manual.Section(t, "migrate/whereabouts.md", "1. Prepare the agents")))
	r.agentReady()
	r.startPod("old-c", "narrow,sliced")
	r.wantEntries()
	r.wantHolders(false)
	old := r.get("old-a")
	addresses := r.kernelAddresses(old)

	r.churnDuring(manual.Section(t, "migrate/whereabouts.md", "2. Import"))
	r.startPod("weft-a", "narrow,named,sliced")
	r.must(r.guide(manual.Section(t, "migrate/whereabouts.md", "3. Remove whereabouts")))
	r.shell("mv /opt/cni/bin/whereabouts /tmp/")
	r.remove("old-b")
	r.startPod("weft-b", "wide,named")
	r.must(r.sendTCP(r.get("weft-b"), old, r.address(old, "net1", "10.75.0."), 10))
	r.shell("mv /tmp/whereabouts /opt/cni/bin/")
	r.wantWhereaboutsStopped()
	r.wantHolders(true)
	r.step("Weft allocates, and has released the imported addresses of deleted pods")

	r.startReconciler("@every 24h")
	r.churnDuring(manual.Section(t, "migrate/whereabouts.md", "Go back"))
	r.startPod("back", "wide,named,sliced")
	r.remove("old-c", "weft-b")
	// The periodic run can free the address of a starting pod, so it waits until the churn is over.
	r.startReconciler("@every 2s")
	r.wantEntries()
	if now := r.kernelAddresses(old); !slices.Equal(now, addresses) {
		t.Errorf("the addresses of a running pod changed from %q to %q", addresses, now)
	}
	r.remove("old-a", "weft-a", "back")
	r.wantEntries()
	r.wantHolders(false)
}

type takeoverRig struct {
	*rig
	cli     string
	churned int
}

func newTakeoverRig(t *testing.T) *takeoverRig {
	t.Helper()
	r := &takeoverRig{rig: newRig(t), cli: lab.Program(t, "weft")}
	r.timeout += 2 * time.Minute // an imported lease outlives its pod
	t.Cleanup(func() {
		_, errHelm := r.cp.Helm(r.ctx(), "uninstall", "weft", "--namespace="+agentNamespace, "--ignore-not-found", "--wait")
		_, errPolicies := r.cp.Kubectl(r.ctx(), "", "delete", "--ignore-not-found",
			"validatingadmissionpolicybinding,validatingadmissionpolicy", "weft-stop-whereabouts", "weft-stop-leases")
		r.reinstall()
		r.must(errors.Join(errHelm, errPolicies))
	})
	r.withoutManifests()
	r.helm("install", "--set=ipam.enabled=true,operator.replicas=1,operator.webhook.enabled=false")
	r.agentReady()
	r.installWhereabouts()
	t.Cleanup(func() { // after a failure, while the plugin is still installed
		r.cp.Kubectl(r.ctx(), "", "delete", "daemonsets,pods", "--all", "--namespace="+r.ns, "--timeout=1m")
	})
	const dir = confDir + "/whereabouts.d"
	r.write(dir+"/nodename", r.node.Name)
	// With the default of one second, whereabouts loses its lock on a busy host.
	r.write(dir+"/whereabouts.conf", fmt.Sprintf(`{"kubernetes":{"kubeconfig":"%s/whereabouts.kubeconfig"},"configuration_path":%[1]q,
		"leader_lease_duration":15000,"leader_renew_deadline":10000}`, dir))

	archive := filepath.Join(t.TempDir(), "whereabouts.tar")
	r.must(image.Write(archive, image.Image{Name: "localhost/lab/whereabouts:1", Files: map[string]string{"controlloop": r.multusBinaries().Path("controlloop")}}))
	r.must(r.cp.LoadImage(r.ctx(), archive))
	r.startReconciler("@every 24h")

	r.slicedNetwork() // first: the controller makes no slices once the space has another range
	r.nad("wide", takeoverConfig("wide", `"range":"10.75.0.0/24"`))
	r.nad("narrow", takeoverConfig("narrow", `"range":"10.75.0.0/25"`))
	r.nad("named", takeoverConfig("named", `"network_name":"a-b","ipRanges":[{"range":"10.76.0.0/24"},{"range":"fd76::/64"}]`))
	return r
}

func takeoverConfig(name, keys string) string {
	return fmt.Sprintf(`{"cniVersion":"1.0.0","name":%q,"type":"macvlan","master":"data","ipam":{"type":"whereabouts",%s}}`, name, keys)
}

// slicedNetwork sets range_start, which only Weft obeys, to the node's slice, so that an export is possible.
func (r *takeoverRig) slicedNetwork() {
	r.t.Helper()
	const keys = `"range":"10.77.0.0/20","node_slice_size":"/24"`
	r.applyWithout("DaemonSet", r.upstreamFile(whereaboutsModule, "doc/crds/whereabouts.cni.cncf.io_nodeslicepools.yaml"))
	r.nad("sliced", takeoverConfig("sliced", keys))
	// The controller needs a flat file on its own file system, so it runs on the node.
	r.copyToNode(r.multusBinaries().Path("nodeslicecontroller"), "/tmp/nodeslicecontroller")
	r.shell("chmod 755 /tmp/nodeslicecontroller")
	controller := r.node.Command(r.t.Context(), "env", "WHEREABOUTS_NAMESPACE="+r.ns, "/tmp/nodeslicecontroller", "--kubeconfig="+confDir+"/whereabouts.d/whereabouts.kubeconfig")
	r.must(r.node.StartCommand(controller))
	r.t.Cleanup(func() { controller.Wait() })
	r.wait("the node's slice", func() error {
		slice := r.kubectl("get", "nodeslicepools", `--output=jsonpath={.items[*].status.allocations[?(@.nodeName=="`+r.node.Name+`")].sliceRange}`)
		first, ok := strings.CutSuffix(slice, "/24")
		if !ok {
			return fmt.Errorf("it is %q", slice)
		}
		r.nad("sliced", takeoverConfig("sliced", keys+`,"range_start":"`+first+`"`))
		return nil
	})
}

// startReconciler applies whereabouts' DaemonSet without its installer script.
func (r *takeoverRig) startReconciler(schedule string) {
	r.t.Helper()
	manifest := r.upstreamFile(whereaboutsModule, "doc/crds/daemonset-install.yaml")
	manifest = regexp.MustCompile(`(?s)command: .*?image: \S+`).ReplaceAllString(manifest, "command: [/controlloop]\n        image: localhost/lab/whereabouts:1")
	manifest = strings.NewReplacer("kube-system", r.ns, "30 4 * * *", schedule, "hostNetwork: true", "hostNetwork: true\n      nodeName: "+r.node.Name).Replace(manifest)
	r.kubectl("delete", "--ignore-not-found", "--cascade=foreground", "daemonset/whereabouts")
	lab.Apply(r.t, manifest)
	r.kubectl("rollout", "status", "--timeout=3m", "daemonset/whereabouts")
}

// guide runs the commands of a section. It may be called from any goroutine.
func (r *takeoverRig) guide(section manual.Part) (err error) {
	section = section.Replace("ipam import", "ipam import --ignore-node-slices", "whereabouts -n kube-system", "whereabouts -n "+r.ns)
	for _, command := range section.Commands() {
		var out []byte
		switch args := strings.Fields(command); args[0] {
		case "helm":
			_, err = r.cp.Helm(r.t.Context(), args[1:]...)
		case "kubectl":
			_, err = r.cp.Kubectl(r.t.Context(), "", args[1:]...)
		default:
			out, err = exec.CommandContext(r.t.Context(), r.cli, append(args[1:], "--kubeconfig="+r.cp.Kubeconfig)...).CombinedOutput()
		}
		r.step("%s\n%s", command, out)
		if err != nil {
			return err
		}
	}
	return nil
}

// deletedAfterDEL keeps a pod's object until its sandbox has stopped.
func deletedAfterDEL(pod *corev1.Pod) { pod.Spec.TerminationGracePeriodSeconds = new(int64(1)) }

func (r *takeoverRig) startPod(name, networks string) {
	r.t.Helper()
	r.create(name, networks, deletedAfterDEL)
	r.running(name)
	r.wantUnique()
}

// churnDuring replaces pods while a section of the guide runs. The pods that had to wait must start afterwards.
func (r *takeoverRig) churnDuring(section manual.Part) {
	r.t.Helper()
	var names []string
	add := func() {
		r.churned++
		names = append(names, r.create(fmt.Sprint("churn-", r.churned), []string{"wide,named", "narrow,sliced"}[r.churned%2], deletedAfterDEL).Name)
	}
	add()
	add()
	r.running(names...)
	done := make(chan error, 1)
	go func() { done <- r.guide(section) }()
	for len(done) == 0 {
		add()
		r.remove(names[0])
		names = names[1:]
		r.wantUnique()
	}
	r.must(<-done)
	r.running(names...)
	r.wantUnique()
	r.remove(names...)
}

// kernelAddresses returns the addresses of a pod's secondary interfaces.
func (r *takeoverRig) kernelAddresses(pod *corev1.Pod) (all []string) {
	r.t.Helper()
	for name, l := range r.links(pod) {
		for _, a := range l.Addresses {
			if strings.HasPrefix(name, "net") && a.Scope == "global" {
				all = append(all, a.Local)
			}
		}
	}
	slices.Sort(all)
	return all
}

// wantUnique checks that no address is on two interfaces, and returns the pod of each.
func (r *takeoverRig) wantUnique() map[string]string {
	r.t.Helper()
	users := map[string]string{}
	for name, pod := range r.pods() {
		if pod.Spec.HostNetwork || pod.Status.Phase != corev1.PodRunning {
			continue
		}
		addresses := r.kernelAddresses(pod)
		networks := pod.Annotations[networksAnnotation]
		if len(addresses) != 1+strings.Count(networks, ",")+strings.Count(networks, "named") {
			r.t.Fatalf("pod %s has %q on the networks %s", name, addresses, networks)
		}
		for _, ip := range addresses {
			if users[ip] != "" {
				r.t.Fatalf("pods %s and %s both have %s", users[ip], name, ip)
			}
			users[ip] = name
		}
	}
	return users
}

// wantEntries waits until whereabouts' pools have one entry per address in use.
func (r *takeoverRig) wantEntries() {
	r.t.Helper()
	r.wantListed("ippools", "{.items[*].spec.allocations.*.podref}", slices.Collect(maps.Values(r.wantUnique())))
}

// wantHolders waits until the test's leases are exactly the addresses in use, or until there are none.
func (r *takeoverRig) wantHolders(leased bool) {
	r.t.Helper()
	var want []string
	if leased {
		for ip, pod := range r.wantUnique() {
			want = append(want, ip+"="+pod)
		}
	}
	r.wantListed("addressleases", `{range .items[*]}{.spec.address}={.spec.holders[*].pod.namespace}/{.spec.holders[*].pod.name} {end}`, want)
}

// wantListed compares the words that contain the test's namespace, without that namespace.
func (r *takeoverRig) wantListed(kind, path string, want []string) {
	r.t.Helper()
	slices.Sort(want)
	tick := time.Tick(2 * time.Second) // kubectl is too expensive to poll faster for minutes
	r.wait(kind, func() error {
		var got []string
		for word := range strings.FieldsSeq(r.kubectl("get", kind, "--output=jsonpath="+path)) {
			if before, after, ok := strings.Cut(word, r.ns+"/"); ok {
				got = append(got, before+after)
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			<-tick
			return fmt.Errorf("-want +got:\n%s", cmp.Diff(want, got))
		}
		return nil
	})
}

// wantWhereaboutsStopped calls whereabouts as a node without the setting would, for a new pod and
// for the successor of one that still has an entry.
func (r *takeoverRig) wantWhereaboutsStopped() {
	r.t.Helper()
	for _, pod := range []string{"new", "old-a"} {
		out, status := r.try("sh", "-c", fmt.Sprintf(`echo '%s' | CNI_COMMAND=ADD CNI_CONTAINERID=c CNI_IFNAME=net1 CNI_NETNS=/unused CNI_PATH=/unused \
			CNI_ARGS='K8S_POD_NAMESPACE=%s;K8S_POD_NAME=%s' /opt/cni/bin/whereabouts`, takeoverConfig("wide", `"range":"10.75.0.0/24"`), r.ns, pod))
		if status == 0 || !strings.Contains(out, "stopped by weft ipam import") {
			r.t.Errorf("whereabouts ADD for pod %s: status %d: %s", pod, status, out)
		}
	}
}
