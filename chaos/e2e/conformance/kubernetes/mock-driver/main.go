// The program of the image `hostpathplugin`, as far as the wider suite uses it: the suite's own mock of a CSI driver, or a proxy
// to a driver that runs in the test's process.
package main

import (
	"context"
	"flag"
	"io"
	"net"
	"os"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"k8s.io/klog/v2"
	"k8s.io/kubernetes/test/e2e/storage/drivers/csi-test/driver"
	"k8s.io/kubernetes/test/e2e/storage/drivers/csi-test/mock/service"
)

func main() {
	var config service.Config
	klog.InitFlags(nil)
	endpoint := flag.String("endpoint", "", "the socket that Kubernetes calls")
	proxy := flag.String("proxy-endpoint", "", "where a driver outside connects to take the calls")
	attach := flag.Bool("enable-attach", false, "volumes are attached")
	flag.StringVar(&config.DriverName, "drivername", service.Name, "the driver's name")
	flag.BoolVar(&config.EnableTopology, "enable-topology", false, "the node has a topology key")
	flag.Int64Var(&config.AttachLimit, "attach-limit", 0, "the most volumes of a node")
	flag.BoolVar(&config.NodeExpansionRequired, "node-expand-required", true, "the node has a part in an expansion")
	flag.String("nodeid", "", "ignored: the mock's node has the driver's name")
	flag.String("statedir", "", "ignored: the mock's volumes are in memory")
	flag.Parse()

	if *proxy != "" {
		callers, drivers := listen(*endpoint), listen(*proxy)
		for {
			go join(must(callers.Accept()), must(drivers.Accept()))
		}
	}
	config.DisableAttach = !*attach
	mock := service.New(config)
	// Without an interceptor it logs each call, which is what the tests read.
	servers := &driver.CSIDriverServers{Controller: mock, Identity: mock, Node: inlineVolumes{mock}}
	if err := driver.NewCSIDriver(servers).Start(listen(*endpoint), nil); err != nil {
		klog.Exit(err)
	}
	select {}
}

// inlineVolumes publishes the inline volumes of pods, on which the suite's mock panics.
type inlineVolumes struct{ csi.NodeServer }

func (node inlineVolumes) NodePublishVolume(ctx context.Context, request *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	if request.VolumeContext["csi.storage.k8s.io/ephemeral"] != "true" {
		return node.NodeServer.NodePublishVolume(ctx, request)
	}
	service.MockVolumes[request.VolumeId] = service.Volume{ISEphemeral: true}
	return &csi.NodePublishVolumeResponse{}, os.MkdirAll(request.TargetPath, 0o755)
}

// listen takes tcp://ADDRESS, unix://PATH or PATH.
func listen(endpoint string) net.Listener {
	if address, isTCP := strings.CutPrefix(endpoint, "tcp://"); isTCP {
		return must(net.Listen("tcp", address))
	}
	path := strings.TrimPrefix(endpoint, "unix://")
	// An earlier container may have left its socket.
	_ = os.Remove(path)
	return must(net.Listen("unix", path))
}

// join copies both ways, until one side ends.
func join(a, b net.Conn) {
	forward := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	go forward(a, b)
	forward(b, a)
}

func must[T any](value T, err error) T {
	if err != nil {
		klog.Exit(err)
	}
	return value
}
