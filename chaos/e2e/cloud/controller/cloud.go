package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	cloudprovider "k8s.io/cloud-provider"
	"k8s.io/cloud-provider/fake"
)

// cloud is Kubernetes' fake cloud, which has one answer for all instances, with a folder that tells them apart:
//
//	instances/NODE   an instance as JSON; the test writes and removes these
//	balancers/NAME   the nodes behind the load balancer of a Service; this program writes and removes these
//
// Its routes are also made in the kernel: the program's network namespace is the router between the zones.
type cloud struct {
	*fake.Cloud
	folder string
}

type instance struct {
	Zone, InternalIP, ExternalIP string
	Stopped                      bool
}

func newCloud(folder string) *cloud {
	return &cloud{&fake.Cloud{ExternalIP: net.ParseIP("192.0.2.80"), RouteMap: map[string]*fake.Route{}}, folder}
}

func (c *cloud) InstancesV2() (cloudprovider.InstancesV2, bool)   { return c, true }
func (c *cloud) LoadBalancer() (cloudprovider.LoadBalancer, bool) { return c, true }
func (c *cloud) Routes() (cloudprovider.Routes, bool)             { return c, true }

func (c *cloud) instance(node *v1.Node) (instance, error) {
	var found instance
	text, err := os.ReadFile(filepath.Join(c.folder, "instances", node.Name))
	if err == nil {
		err = json.Unmarshal(text, &found)
	}
	return found, err
}

func (c *cloud) InstanceExists(_ context.Context, node *v1.Node) (bool, error) {
	_, err := c.instance(node)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return true, err
}

func (c *cloud) InstanceShutdown(_ context.Context, node *v1.Node) (bool, error) {
	found, err := c.instance(node)
	return found.Stopped, err
}

func (c *cloud) InstanceMetadata(_ context.Context, node *v1.Node) (*cloudprovider.InstanceMetadata, error) {
	found, err := c.instance(node)
	if err != nil {
		return nil, err
	}
	return &cloudprovider.InstanceMetadata{
		ProviderID:   "fake://" + node.Name,
		InstanceType: "small",
		Region:       "north",
		Zone:         found.Zone,
		NodeAddresses: []v1.NodeAddress{
			{Type: v1.NodeInternalIP, Address: found.InternalIP},
			{Type: v1.NodeExternalIP, Address: found.ExternalIP},
		},
	}, nil
}

func (c *cloud) balancer(service *v1.Service) string {
	return filepath.Join(c.folder, "balancers", service.Name)
}

func (c *cloud) GetLoadBalancer(ctx context.Context, cluster string, service *v1.Service) (*v1.LoadBalancerStatus, bool, error) {
	status, _, err := c.Cloud.GetLoadBalancer(ctx, cluster, service)
	_, missing := os.Stat(c.balancer(service))
	return status, missing == nil, err
}

func (c *cloud) EnsureLoadBalancer(ctx context.Context, cluster string, service *v1.Service, nodes []*v1.Node) (*v1.LoadBalancerStatus, error) {
	if err := c.UpdateLoadBalancer(ctx, cluster, service, nodes); err != nil {
		return nil, err
	}
	return c.Cloud.EnsureLoadBalancer(ctx, cluster, service, nodes)
}

func (c *cloud) UpdateLoadBalancer(_ context.Context, _ string, service *v1.Service, nodes []*v1.Node) error {
	var names []string
	for _, node := range nodes {
		names = append(names, node.Name)
	}
	slices.Sort(names)
	return os.WriteFile(c.balancer(service), []byte(strings.Join(names, " ")+"\n"), 0o644)
}

func (c *cloud) EnsureLoadBalancerDeleted(_ context.Context, _ string, service *v1.Service) error {
	return os.Remove(c.balancer(service))
}

func (c *cloud) CreateRoute(ctx context.Context, cluster, hint string, route *cloudprovider.Route) error {
	at := slices.IndexFunc(route.TargetNodeAddresses, func(address v1.NodeAddress) bool { return address.Type == v1.NodeInternalIP })
	if at < 0 {
		return fmt.Errorf("the node %s has no internal address", route.TargetNode)
	}
	if err := ipRoute("replace", route.DestinationCIDR, "via", route.TargetNodeAddresses[at].Address); err != nil {
		return err
	}
	return c.Cloud.CreateRoute(ctx, cluster, hint, route)
}

func (c *cloud) DeleteRoute(ctx context.Context, cluster string, route *cloudprovider.Route) error {
	if err := ipRoute("flush", route.DestinationCIDR); err != nil {
		return err
	}
	return c.Cloud.DeleteRoute(ctx, cluster, route)
}

func ipRoute(arguments ...string) error {
	if said, err := exec.Command("ip", append([]string{"route"}, arguments...)...).CombinedOutput(); err != nil {
		return fmt.Errorf("ip route %v: %w: %s", arguments, err, said)
	}
	return nil
}
