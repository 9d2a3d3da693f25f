// A cloud controller manager as each provider builds one: Kubernetes' own controllers, and a cloud. See cloud.go.
package main

import (
	"os"

	"k8s.io/apimachinery/pkg/util/wait"
	cloudprovider "k8s.io/cloud-provider"
	"k8s.io/cloud-provider/app"
	"k8s.io/cloud-provider/app/config"
	"k8s.io/cloud-provider/names"
	"k8s.io/cloud-provider/options"
	"k8s.io/component-base/cli"
	"k8s.io/component-base/cli/flag"
	"k8s.io/klog/v2"
)

func main() {
	defaults, err := options.NewCloudControllerManagerOptions()
	if err != nil {
		klog.Fatal(err)
	}
	open := func(given *config.CompletedConfig) cloudprovider.Interface {
		return newCloud(given.ComponentConfig.KubeCloudShared.CloudProvider.CloudConfigFile)
	}
	// The default controllers act as the service accounts for which every cluster has roles.
	os.Exit(cli.Run(app.NewCloudControllerManagerCommand(
		defaults, open, app.DefaultInitFuncConstructors, names.CCMControllerAliases(), flag.NamedFlagSets{}, wait.NeverStop)))
}
