// Starts cert-manager's four programs from its published module, each by the name under which it is called.
//
// The module has the controllers, the webhook, the injector and the chart, but its `main` packages are modules of their
// own without releases. These few lines take their place, for the chart's default flags, and leave out the issuers that
// need a service outside the cluster (ACME, Vault, Venafi).
package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/pflag"
	corev1 "k8s.io/api/core/v1"
	apiextensions "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/klog/v2"
	apiregistration "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/cert-manager/cert-manager/internal/webhook"
	"github.com/cert-manager/cert-manager/pkg/api"
	"github.com/cert-manager/cert-manager/pkg/controller/cainjector"
	"github.com/cert-manager/cert-manager/pkg/util"
	"github.com/cert-manager/cert-manager/pkg/util/cmapichecker"
	"github.com/cert-manager/cert-manager/pkg/webhook/options"
)

var programs = map[string]func(context.Context) error{
	"controller":      runControllers,
	"webhook":         runWebhook,
	"cainjector":      runInjector,
	"startupapicheck": checkAPI,
}

func main() {
	ctrl.SetLogger(klog.Background())
	pflag.CommandLine.ParseErrorsAllowlist.UnknownFlags = true
	run, found := programs[filepath.Base(os.Args[0])]
	if !found {
		klog.Exit("call this program controller, webhook, cainjector or startupapicheck")
	}
	if err := run(ctrl.SetupSignalHandler()); err != nil {
		klog.Exit(err)
	}
}

func runWebhook(ctx context.Context) error {
	configuration, err := options.NewWebhookConfiguration()
	if err != nil {
		return err
	}
	options.AddConfigFlags(pflag.CommandLine, configuration)
	pflag.Parse()
	server, err := webhook.NewCertManagerWebhookServer(klog.Background(), *configuration)
	if err != nil {
		return err
	}
	return server.Run(ctx)
}

// elected parses the flags, and returns a manager that works while it holds a Lease, with cert-manager's timings.
func elected(lease, healthAddress string) (ctrl.Manager, error) {
	namespace := pflag.String("leader-election-namespace", "kube-system", "where the Lease is")
	pflag.Parse()
	kinds := runtime.NewSchemeBuilder(api.AddToScheme, apiextensions.AddToScheme, apiregistration.AddToScheme)
	if err := kinds.AddToScheme(scheme.Scheme); err != nil {
		return nil, err
	}
	// The injector takes the name of its field manager from the user agent.
	config := util.RestConfigWithUserAgent(ctrl.GetConfigOrDie(), filepath.Base(os.Args[0]))
	return ctrl.NewManager(config, ctrl.Options{
		LeaderElection:          true,
		LeaderElectionNamespace: *namespace,
		LeaderElectionID:        lease,
		LeaseDuration:           new(60 * time.Second),
		RenewDeadline:           new(40 * time.Second),
		RetryPeriod:             new(15 * time.Second),
		HealthProbeBindAddress:  healthAddress,
		LivenessEndpointName:    "/livez",
		// The injector watches only the metadata of Secrets. A second cache could lack the Secret that an event announces,
		// and the injector does not retry after "not found".
		Client: client.Options{Cache: &client.CacheOptions{DisableFor: []client.Object{&corev1.Secret{}}}},
	})
}

func runInjector(ctx context.Context) error {
	manager, err := elected("cert-manager-cainjector-leader-election", "")
	if err != nil {
		return err
	}
	err = cainjector.RegisterAllInjectors(ctx, manager, cainjector.SetupOptions{
		EnableCertificatesDataSource: true,
		EnabledReconcilersFor: map[string]bool{
			cainjector.MutatingWebhookConfigurationName:   true,
			cainjector.ValidatingWebhookConfigurationName: true,
			cainjector.APIServiceName:                     true,
			cainjector.CustomResourceDefinitionName:       true,
		},
	})
	if err != nil {
		return err
	}
	return manager.Start(ctx)
}

// checkAPI is the chart's hook: it waits until a dry run passes both of the webhook's configurations.
func checkAPI(ctx context.Context) error {
	patience := pflag.Duration("wait", time.Minute, "how long to try")
	pflag.Parse()
	checker, err := cmapichecker.New(ctrl.GetConfigOrDie(), os.Getenv("POD_NAMESPACE"))
	if err != nil {
		return err
	}
	return wait.PollUntilContextTimeout(ctx, 5*time.Second, *patience, true, func(ctx context.Context) (bool, error) {
		err := checker.Check(ctx)
		fmt.Println("the check's error:", err)
		return err == nil, nil
	})
}
