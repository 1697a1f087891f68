// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	deviceplugin "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"

	"github.com/weftnet/weft/test/lab"
)

const (
	nicResource = "example.com/nic"
	nicPlugin   = "/opt/cni/bin/e2e-nic"
	nicCalls    = "/var/lib/cni/e2e-nic"
	nicInfos    = "/var/run/k8s.cni.cncf.io/devinfo/dp"
	pluginDir   = "/var/lib/kubelet/device-plugins"
	endpoint    = "e2e-nic.sock"
)

// nicDelegate saves the config of each call to a file and then runs macvlan.
const nicDelegate = `#!/bin/sh
pod=${CNI_ARGS##*K8S_POD_NAME=}
call=` + nicCalls + `/${pod%%;*}.$CNI_CONTAINERID.$CNI_IFNAME.$CNI_COMMAND
cat > $call
exec /opt/cni/bin/macvlan < $call
`

// Each network gets one of the devices that the kubelet allocated to the pod, in order. This also
// holds for a recreated pod with the same name and after a kubelet restart. A pod with too few devices
// gets an event before any delegate runs.
func TestDevicePlugin(t *testing.T) {
	r := newRig(t)
	p := r.devicePlugin("0000:0a:00.0", "0000:0a:00.1", "0000:0a:00.2", "0000:0a:00.3")
	r.nicNetwork("left")
	r.nicNetwork("right")
	before := r.metrics()
	r.step("the kubelet knows the devices")

	one := r.withNICs(p, "one", 2)
	two := r.withNICs(p, "two", 2)
	if all := slices.Sorted(slices.Values(append(slices.Clone(one), two...))); !slices.Equal(all, p.devices) {
		t.Fatalf("the kubelet gave %q and %q", one, two)
	}
	r.step("two pods have the devices that the kubelet gave them")
	r.remove("one")
	r.withNICs(p, "one", 2)
	r.step("a recreated pod has its devices")

	kubelet := func(f func() error) {
		t.Helper()
		if err := f(); err != nil {
			t.Fatal(err)
		}
	}
	kubelet(func() error { return r.node.End(t.Context(), lab.Kubelet, syscall.SIGKILL) })
	kubelet(func() error { return r.node.Start(lab.Kubelet) })
	p.register()
	// The kubelet reclaims a deleted pod's devices only after it has synced all pods.
	r.create("after", "")
	r.running("after")
	r.remove("two", "after")
	r.withNICs(p, "two", 2)
	r.step("devices work after a kubelet restart")
	r.remove("one")
	r.tooFew(p)
	r.checkLookupMetrics(before, 4)
	r.remove("two")
	r.clean() // while the delegate is still installed
}

// withNICs starts a pod with n devices and two networks, verifies the device ID passed to each
// delegate, and returns the kubelet's allocation.
func (r *rig) withNICs(p *nics, name string, n int) []string {
	r.t.Helper()
	r.create(name, "left, right", wantsNICs(n))
	pod := r.running(name)
	given := p.last()
	id := r.sandboxOf(pod)
	for i, link := range []string{"net1", "net2"} {
		var conf struct {
			DeviceID, PciBusID string
			RuntimeConfig      struct{ DeviceID string }
		}
		call := fmt.Sprintf("%s/%s.%s.%s.ADD", nicCalls, name, id, link)
		if err := json.Unmarshal([]byte(r.file(call)), &conf); err != nil {
			r.t.Fatalf("decode %s: %v", call, err)
		}
		if got := []string{conf.DeviceID, conf.PciBusID, conf.RuntimeConfig.DeviceID}; !slices.Equal(got, []string{given[i], given[i], given[i]}) {
			r.t.Errorf("%s of pod %s got device %q, want %s of the allocation %q", link, name, got, given[i], given)
		}
	}
	r.settled()
	want := map[string]string{"eth0": "", "net1": given[0], "net2": given[1]}
	if d := cmp.Diff(want, r.reportedDevices(name)); d != "" {
		r.t.Errorf("devices in network-status of pod %s (-want +got):\n%s", name, d)
	}
	return given
}

// reportedDevices returns the PCI addresses in a pod's network-status by interface.
func (r *rig) reportedDevices(name string) map[string]string {
	r.t.Helper()
	var all []struct {
		Interface string
		Info      struct {
			PCI struct {
				Address string `json:"pci-address"`
			}
		} `json:"device-info"`
	}
	if err := json.Unmarshal([]byte(r.get(name).Annotations[statusAnnotation]), &all); err != nil {
		r.t.Fatal(err)
	}
	reported := map[string]string{}
	for _, s := range all {
		reported[s.Interface] = s.Info.PCI.Address
	}
	return reported
}

// tooFew creates a pod with one device and two networks.
func (r *rig) tooFew(p *nics) {
	r.t.Helper()
	r.create("few", "left, right", wantsNICs(1))
	e := r.event("few", fmt.Sprintf("not enough devices of %q: the pod has 1 for 2 networks", nicResource))
	r.step("the pod with too few devices is pending: %s", e.Message)
	if calls := r.glob(nicCalls + "/few.*"); calls != "" {
		r.t.Errorf("delegates were called: %s", calls)
	}
	if given := p.last(); len(given) != 1 {
		r.t.Errorf("the kubelet allocated %q, want one device", given)
	}
	r.remove("few")
}

// checkLookupMetrics verifies that the agent used pod-resources Get and the checkpoint for each pod,
// and never List.
func (r *rig) checkLookupMetrics(before map[string]float64, pods float64) {
	r.t.Helper()
	after := r.metrics()
	const name = `weft_device_lookup_duration_seconds_count{method=%q,outcome=%q}`
	for method, least := range map[string]float64{"get": pods, "checkpoint": pods} {
		if n := after[fmt.Sprintf(name, method, "done")] - before[fmt.Sprintf(name, method, "done")]; n < least {
			r.t.Errorf("%s was used %v times, want at least %v", method, n, least)
		}
	}
	if n := after[fmt.Sprintf(name, "list", "done")]; n != 0 {
		r.t.Errorf("List was used %v times although the kubelet supports Get", n)
	}
}

func wantsNICs(n int) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		pod.Spec.Containers[0].Resources.Limits = corev1.ResourceList{nicResource: *resource.NewQuantity(int64(n), resource.DecimalSI)}
	}
}

// nicNetwork creates a NAD whose resourceName is nicResource.
func (r *rig) nicNetwork(name string) {
	r.t.Helper()
	r.nad(name, `{"cniVersion":"1.0.0","type":"e2e-nic","master":"data","mode":"bridge","capabilities":{"deviceID":true,"CNIDeviceInfoFile":true}}`)
	r.kubectl("annotate", "network-attachment-definitions", name, "k8s.v1.cni.cncf.io/resourceName="+nicResource)
}

// nics is a device plugin with fake devices, spread over two NUMA nodes.
type nics struct {
	deviceplugin.UnimplementedDevicePluginServer
	r       *rig
	devices []string
	end     func()

	mu     sync.Mutex
	given  [][]string
	listed chan struct{} // closed once the current kubelet has received the device list
}

// devicePlugin installs the device plugin, its device-info files and the delegate until the test ends.
func (r *rig) devicePlugin(devices ...string) *nics {
	r.t.Helper()
	p := &nics{r: r, devices: devices, end: func() {}}
	r.t.Cleanup(func() {
		if r.t.Failed() { // the remaining pods need the delegate for DEL
			if _, err := r.cp.Kubectl(r.ctx(), "", "delete", "pods", "--all", "--timeout=1m", "--namespace="+r.ns); err != nil {
				r.t.Log(err)
			}
		}
		p.end()
		undo := fmt.Sprintf("rm -rf %s %s %s/example.com-nic-*", nicPlugin, nicCalls, nicInfos)
		if _, err := r.node.Exec(r.ctx(), "sh", "-c", undo); err != nil {
			r.t.Error(err)
		}
	})
	r.shell("mkdir -p " + nicCalls + " " + nicInfos)
	for _, d := range devices {
		r.write(fmt.Sprintf("%s/example.com-nic-%s-device.json", nicInfos, d), fmt.Sprintf(`{"type":"pci","version":"1.1.0","pci":{"pci-address":%q}}`, d))
	}
	r.write(nicPlugin, nicDelegate)
	r.shell("chmod 755 " + nicPlugin)
	p.register()
	return p
}

// inNode returns the host path of a file in the node's device plugin directory.
func (p *nics) inNode(name string) string {
	return fmt.Sprintf("/proc/%d/root%s", p.r.node.PID(), path.Join(pluginDir, name))
}

// register serves the plugin and registers it. It waits for the kubelet first, which clears the socket
// directory at startup.
func (p *nics) register() {
	r := p.r
	r.t.Helper()
	p.end()
	r.wait("the kubelet to register device plugins", func() error {
		c, err := net.Dial("unix", p.inNode("kubelet.sock"))
		if err == nil {
			c.Close()
		}
		return err
	})
	if err := os.Remove(p.inNode(endpoint)); err != nil && !errors.Is(err, os.ErrNotExist) {
		r.t.Fatal(err)
	}
	l, err := net.Listen("unix", p.inNode(endpoint))
	if err != nil {
		r.t.Fatal(err)
	}
	p.mu.Lock()
	p.listed = make(chan struct{})
	listed := p.listed
	p.mu.Unlock()
	server := grpc.NewServer()
	deviceplugin.RegisterDevicePluginServer(server, p)
	var done sync.WaitGroup
	done.Go(func() { server.Serve(l) })
	p.end = func() { server.Stop(); done.Wait() }

	conn, err := grpc.NewClient("passthrough:///kubelet", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "unix", p.inNode("kubelet.sock"))
		}))
	if err != nil {
		r.t.Fatal(err)
	}
	defer conn.Close()
	_, err = deviceplugin.NewRegistrationClient(conn).Register(r.t.Context(), &deviceplugin.RegisterRequest{
		Version:      deviceplugin.Version,
		Endpoint:     endpoint,
		ResourceName: nicResource,
	})
	if err != nil {
		r.t.Fatal("register the device plugin: ", err)
	}
	r.wait("the node to offer the devices", func() error {
		select {
		case <-listed:
		default:
			return errors.New("the kubelet has not asked for them")
		}
		node, err := r.kube.CoreV1().Nodes().Get(r.t.Context(), r.node.Name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if n := node.Status.Allocatable[nicResource]; n.Value() != int64(len(p.devices)) {
			return fmt.Errorf("it offers %s", n.String())
		}
		return nil
	})
}

// last returns the devices of the latest allocation, sorted.
func (p *nics) last() []string {
	p.r.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.given) == 0 {
		p.r.t.Fatal("the kubelet allocated nothing")
	}
	return p.given[len(p.given)-1]
}

// GetDevicePluginOptions returns the defaults.
func (p *nics) GetDevicePluginOptions(context.Context, *deviceplugin.Empty) (*deviceplugin.DevicePluginOptions, error) {
	return &deviceplugin.DevicePluginOptions{}, nil
}

// ListAndWatch sends the device list once.
func (p *nics) ListAndWatch(_ *deviceplugin.Empty, to grpc.ServerStreamingServer[deviceplugin.ListAndWatchResponse]) error {
	res := &deviceplugin.ListAndWatchResponse{}
	for i, id := range p.devices {
		res.Devices = append(res.Devices, &deviceplugin.Device{
			ID:       id,
			Health:   deviceplugin.Healthy,
			Topology: &deviceplugin.TopologyInfo{Nodes: []*deviceplugin.NUMANode{{ID: int64(i % 2)}}},
		})
	}
	if err := to.Send(res); err != nil {
		return err
	}
	p.mu.Lock()
	close(p.listed)
	p.mu.Unlock()
	<-to.Context().Done()
	return nil
}

// Allocate records each container's devices.
func (p *nics) Allocate(_ context.Context, req *deviceplugin.AllocateRequest) (*deviceplugin.AllocateResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	res := &deviceplugin.AllocateResponse{}
	for _, c := range req.GetContainerRequests() {
		p.given = append(p.given, slices.Sorted(slices.Values(c.GetDevicesIds())))
		res.ContainerResponses = append(res.ContainerResponses, &deviceplugin.ContainerAllocateResponse{
			Envs: map[string]string{"NICS": strings.Join(c.GetDevicesIds(), ",")},
		})
	}
	return res, nil
}
