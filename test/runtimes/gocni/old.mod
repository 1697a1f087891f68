module github.com/weftnet/weft/test/runtimes/gocni

go 1.27.0

require (
	github.com/containerd/go-cni v1.1.9
	github.com/containernetworking/cni v1.1.2
)
