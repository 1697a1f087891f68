// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command deviceplugin stands in for the SR-IOV device plugin on a VM node of the lab.
//
//	deviceplugin RESOURCE PCI-ADDRESS...
//
// It discovers nothing. Like the real plugin, it gives containers the variable PCIDEVICE_<RESOURCE> and the VFIO
// device nodes. It writes a device-info file only at allocation, and deletes its files when it starts. See Allocate
// and cleanUp in https://github.com/k8snetworkplumbingwg/sriov-network-device-plugin/blob/v3.11.0/pkg/resources/server.go
package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	api "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: deviceplugin RESOURCE PCI-ADDRESS...")
		os.Exit(2)
	}
	p := &plugin{resource: os.Args[1], devices: os.Args[2:]}
	fmt.Fprintln(os.Stderr, p.serve(context.Background()))
	os.Exit(1)
}

type plugin struct {
	api.UnimplementedDevicePluginServer
	resource string
	devices  []string
}

const infoDir = "/var/run/k8s.cni.cncf.io/devinfo/dp"

// fileName is the resource's name in those of its files.
func (p *plugin) fileName() string { return strings.ReplaceAll(p.resource, "/", "-") }

func (p *plugin) infoFile(device string) string {
	return filepath.Join(infoDir, p.fileName()+"-"+device+"-device.json")
}

// serve returns only after an error.
func (p *plugin) serve(ctx context.Context) error {
	name := p.fileName()
	errs := []error{os.MkdirAll(infoDir, 0o755), os.RemoveAll(api.DevicePluginPath + name)}
	for _, device := range p.devices {
		errs = append(errs, os.RemoveAll(p.infoFile(device)))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	listener, err := net.Listen("unix", api.DevicePluginPath+name)
	if err != nil {
		return err
	}
	server := grpc.NewServer()
	api.RegisterDevicePluginServer(server, p)
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(listener) }() // the kubelet calls back before Register returns
	if err := p.register(ctx, name); err != nil {
		return fmt.Errorf("register %s: %w", p.resource, err)
	}
	return <-ended
}

// register waits for a kubelet that is still starting.
func (p *plugin) register(ctx context.Context, endpoint string) error {
	conn, err := grpc.NewClient("unix://"+api.KubeletSocket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	request := &api.RegisterRequest{Version: api.Version, Endpoint: endpoint, ResourceName: p.resource}
	_, err = api.NewRegistrationClient(conn).Register(ctx, request, grpc.WaitForReady(true))
	return err
}

// GetDevicePluginOptions asks for no optional calls.
func (*plugin) GetDevicePluginOptions(context.Context, *api.Empty) (*api.DevicePluginOptions, error) {
	return &api.DevicePluginOptions{}, nil
}

// ListAndWatch reports all devices as healthy.
func (p *plugin) ListAndWatch(_ *api.Empty, stream grpc.ServerStreamingServer[api.ListAndWatchResponse]) error {
	list := &api.ListAndWatchResponse{}
	for _, device := range p.devices {
		list.Devices = append(list.Devices, &api.Device{ID: device, Health: api.Healthy})
	}
	if err := stream.Send(list); err != nil {
		return err
	}
	<-stream.Context().Done()
	return nil
}

// Allocate describes the devices to each container.
func (p *plugin) Allocate(_ context.Context, request *api.AllocateRequest) (*api.AllocateResponse, error) {
	variable := "PCIDEVICE_" + strings.ToUpper(strings.NewReplacer(".", "_", "/", "_").Replace(p.resource))
	response := &api.AllocateResponse{}
	for _, container := range request.GetContainerRequests() {
		given := &api.ContainerAllocateResponse{Envs: map[string]string{variable: strings.Join(container.GetDevicesIds(), ",")}}
		for _, device := range container.GetDevicesIds() {
			given.Devices = append(given.Devices, vfioNodes(device)...)
			info := fmt.Appendf(nil, `{"type":"pci","version":"1.1.0","pci":{"pci-address":%q}}`, device)
			if err := os.WriteFile(p.infoFile(device), info, 0o644); err != nil {
				return nil, err
			}
		}
		response.ContainerResponses = append(response.ContainerResponses, given)
	}
	return response, nil
}

// vfioNodes returns nothing for a device that is not bound to vfio-pci.
func vfioNodes(device string) []*api.DeviceSpec {
	link, err := os.Readlink("/sys/bus/pci/drivers/vfio-pci/" + device + "/iommu_group")
	if err != nil {
		return nil
	}
	group := "/dev/vfio/" + filepath.Base(link)
	return []*api.DeviceSpec{
		{HostPath: "/dev/vfio/vfio", ContainerPath: "/dev/vfio/vfio", Permissions: "rw"},
		{HostPath: group, ContainerPath: group, Permissions: "rw"},
	}
}
