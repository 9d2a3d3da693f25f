package main

import (
	"context"
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"
	apiextensionsapi "k8s.io/apiextensions-apiserver/pkg/apiserver"
	"k8s.io/apiextensions-apiserver/pkg/registry/customresourcedefinition"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/authorization/authorizerfactory"
	"k8s.io/apiserver/pkg/registry/rest"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	aggregatorscheme "k8s.io/kube-aggregator/pkg/apiserver/scheme"
	"k8s.io/kube-aggregator/pkg/registry/apiservice"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	"k8s.io/kubernetes/pkg/apis/admissionregistration"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/mutatingadmissionpolicy"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/mutatingadmissionpolicybinding"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/mutatingwebhookconfiguration"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/resolver"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/validatingadmissionpolicy"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/validatingadmissionpolicybinding"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/validatingwebhookconfiguration"
	"k8s.io/kubernetes/pkg/registry/apps/controllerrevision"
	"k8s.io/kubernetes/pkg/registry/apps/daemonset"
	"k8s.io/kubernetes/pkg/registry/apps/deployment"
	"k8s.io/kubernetes/pkg/registry/apps/replicaset"
	"k8s.io/kubernetes/pkg/registry/apps/statefulset"
	"k8s.io/kubernetes/pkg/registry/autoscaling/horizontalpodautoscaler"
	"k8s.io/kubernetes/pkg/registry/batch/cronjob"
	"k8s.io/kubernetes/pkg/registry/batch/job"
	"k8s.io/kubernetes/pkg/registry/certificates/certificates"
	"k8s.io/kubernetes/pkg/registry/certificates/clustertrustbundle"
	"k8s.io/kubernetes/pkg/registry/certificates/podcertificaterequest"
	"k8s.io/kubernetes/pkg/registry/coordination/lease"
	"k8s.io/kubernetes/pkg/registry/core/configmap"
	"k8s.io/kubernetes/pkg/registry/core/endpoint"
	"k8s.io/kubernetes/pkg/registry/core/event"
	"k8s.io/kubernetes/pkg/registry/core/limitrange"
	"k8s.io/kubernetes/pkg/registry/core/namespace"
	"k8s.io/kubernetes/pkg/registry/core/node"
	"k8s.io/kubernetes/pkg/registry/core/persistentvolume"
	"k8s.io/kubernetes/pkg/registry/core/persistentvolumeclaim"
	"k8s.io/kubernetes/pkg/registry/core/pod"
	"k8s.io/kubernetes/pkg/registry/core/podtemplate"
	"k8s.io/kubernetes/pkg/registry/core/replicationcontroller"
	"k8s.io/kubernetes/pkg/registry/core/resourcequota"
	"k8s.io/kubernetes/pkg/registry/core/secret"
	"k8s.io/kubernetes/pkg/registry/core/service"
	"k8s.io/kubernetes/pkg/registry/core/serviceaccount"
	"k8s.io/kubernetes/pkg/registry/discovery/endpointslice"
	"k8s.io/kubernetes/pkg/registry/flowcontrol/flowschema"
	"k8s.io/kubernetes/pkg/registry/flowcontrol/prioritylevelconfiguration"
	"k8s.io/kubernetes/pkg/registry/networking/ingress"
	"k8s.io/kubernetes/pkg/registry/networking/ingressclass"
	"k8s.io/kubernetes/pkg/registry/networking/ipaddress"
	"k8s.io/kubernetes/pkg/registry/networking/networkpolicy"
	"k8s.io/kubernetes/pkg/registry/networking/servicecidr"
	"k8s.io/kubernetes/pkg/registry/node/runtimeclass"
	"k8s.io/kubernetes/pkg/registry/policy/poddisruptionbudget"
	"k8s.io/kubernetes/pkg/registry/rbac/clusterrole"
	"k8s.io/kubernetes/pkg/registry/rbac/clusterrolebinding"
	"k8s.io/kubernetes/pkg/registry/rbac/role"
	"k8s.io/kubernetes/pkg/registry/rbac/rolebinding"
	"k8s.io/kubernetes/pkg/registry/resource/deviceclass"
	"k8s.io/kubernetes/pkg/registry/resource/devicetaintrule"
	"k8s.io/kubernetes/pkg/registry/resource/resourceclaim"
	"k8s.io/kubernetes/pkg/registry/resource/resourceclaimtemplate"
	"k8s.io/kubernetes/pkg/registry/resource/resourceslice"
	"k8s.io/kubernetes/pkg/registry/scheduling/priorityclass"
	"k8s.io/kubernetes/pkg/registry/storage/csidriver"
	"k8s.io/kubernetes/pkg/registry/storage/csinode"
	"k8s.io/kubernetes/pkg/registry/storage/csistoragecapacity"
	"k8s.io/kubernetes/pkg/registry/storage/storageclass"
	"k8s.io/kubernetes/pkg/registry/storage/volumeattachment"
	"k8s.io/kubernetes/pkg/registry/storage/volumeattributesclass"
	"k8s.io/kubernetes/pkg/registry/storagemigration/storagemigration"
	"k8s.io/utils/clock"

	_ "k8s.io/kubernetes/pkg/api/testing" // registers the groups but the next
	_ "k8s.io/kubernetes/pkg/apis/storagemigration/install"
)

// strategy is what upstream does with new and changed objects of a kind.
type strategy interface {
	rest.RESTCreateStrategy
	rest.RESTUpdateStrategy
}

// kind is one resource in one version.
type kind struct {
	group, version, plural string
	strategy               strategy
	// By the subresource through which an object is changed.
	subresources map[string]rest.RESTUpdateStrategy
	scheme       *runtime.Scheme
}

func status(of rest.RESTUpdateStrategy) map[string]rest.RESTUpdateStrategy {
	return map[string]rest.RESTUpdateStrategy{"status": of}
}

func resolve(gvk schema.GroupVersionKind) (schema.GroupVersionResource, error) {
	return gvk.GroupVersion().WithResource("things"), nil
}

var errNoPolicy = errors.New("there is no such policy")

// noPolicies says of every policy that it does not exist.
type noPolicies struct{}

func (noPolicies) GetValidatingAdmissionPolicy(context.Context, string) (*admissionregistration.ValidatingAdmissionPolicy, error) {
	return nil, errNoPolicy
}

func (noPolicies) GetMutatingAdmissionPolicy(context.Context, string) (*admissionregistration.MutatingAdmissionPolicy, error) {
	return nil, errNoPolicy
}

// adminNamespaces says of every namespace that it exists and allows `adminAccess`, which is a matter of admission here.
type adminNamespaces struct {
	corev1client.NamespaceInterface
}

func (adminNamespaces) Get(_ context.Context, name string, _ metav1.GetOptions) (*corev1.Namespace, error) {
	labels := map[string]string{"resource.kubernetes.io/admin-access": "true"}
	return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels}}, nil
}

// stoppedClock shows the time of a request.
type stoppedClock struct{}

var _ clock.PassiveClock = stoppedClock{}

func (stoppedClock) Now() time.Time {
	at, _ := time.Parse(time.RFC3339, now)
	return at
}

func (c stoppedClock) Since(then time.Time) time.Duration {
	return c.Now().Sub(then)
}

// kinds are all that the API serves in stable versions and stores.
func kinds() []kind {
	allow := authorizerfactory.NewAlwaysAllowAuthorizer()
	resolver := resolver.ResourceResolverFunc(resolve)
	claims := resourceclaim.NewStrategy(adminNamespaces{}, allow)
	bundleRequests := podcertificaterequest.NewStrategy()
	policies := validatingadmissionpolicy.NewStrategy(allow, resolver)
	definitions := customresourcedefinition.NewStrategy(apiextensionsapi.Scheme)
	services := apiservice.NewStrategy(aggregatorscheme.Scheme)
	list := []kind{
		{"", "v1", "configmaps", configmap.Strategy, nil, nil},
		{"", "v1", "endpoints", endpoint.Strategy, nil, nil},
		{"", "v1", "events", event.Strategy, nil, nil},
		{"", "v1", "limitranges", limitrange.Strategy, nil, nil},
		{"", "v1", "namespaces", namespace.Strategy, map[string]rest.RESTUpdateStrategy{
			"status": namespace.StatusStrategy, "finalize": namespace.FinalizeStrategy,
		}, nil},
		{"", "v1", "nodes", node.Strategy, status(node.StatusStrategy), nil},
		{"", "v1", "persistentvolumeclaims", persistentvolumeclaim.Strategy, status(persistentvolumeclaim.StatusStrategy), nil},
		{"", "v1", "persistentvolumes", persistentvolume.Strategy, status(persistentvolume.StatusStrategy), nil},
		{"", "v1", "pods", pod.Strategy, map[string]rest.RESTUpdateStrategy{
			"status": pod.StatusStrategy, "ephemeralcontainers": pod.EphemeralContainersStrategy, "resize": pod.ResizeStrategy,
		}, nil},
		{"", "v1", "podtemplates", podtemplate.Strategy, nil, nil},
		{"", "v1", "replicationcontrollers", replicationcontroller.Strategy, status(replicationcontroller.StatusStrategy), nil},
		{"", "v1", "resourcequotas", resourcequota.Strategy, status(resourcequota.StatusStrategy), nil},
		{"", "v1", "secrets", secret.Strategy, nil, nil},
		{"", "v1", "serviceaccounts", serviceaccount.Strategy, nil, nil},
		{"", "v1", "services", service.Strategy, status(service.StatusStrategy), nil},
		{"admissionregistration.k8s.io", "v1", "mutatingadmissionpolicies", mutatingadmissionpolicy.NewStrategy(allow, resolver), nil, nil},
		{"admissionregistration.k8s.io", "v1", "mutatingadmissionpolicybindings", mutatingadmissionpolicybinding.NewStrategy(allow, noPolicies{}, resolver), nil, nil},
		{"admissionregistration.k8s.io", "v1", "mutatingwebhookconfigurations", mutatingwebhookconfiguration.Strategy, nil, nil},
		{"admissionregistration.k8s.io", "v1", "validatingadmissionpolicies", policies, status(validatingadmissionpolicy.NewStatusStrategy(policies)), nil},
		{"admissionregistration.k8s.io", "v1", "validatingadmissionpolicybindings", validatingadmissionpolicybinding.NewStrategy(allow, noPolicies{}, resolver), nil, nil},
		{"admissionregistration.k8s.io", "v1", "validatingwebhookconfigurations", validatingwebhookconfiguration.Strategy, nil, nil},
		{"apiextensions.k8s.io", "v1", "customresourcedefinitions", definitions, status(customresourcedefinition.NewStatusStrategy(apiextensionsapi.Scheme)), apiextensionsapi.Scheme},
		{"apiregistration.k8s.io", "v1", "apiservices", services, status(apiservice.NewStatusStrategy(aggregatorscheme.Scheme)), aggregatorscheme.Scheme},
		{"apps", "v1", "controllerrevisions", controllerrevision.Strategy, nil, nil},
		{"apps", "v1", "daemonsets", daemonset.Strategy, status(daemonset.StatusStrategy), nil},
		{"apps", "v1", "deployments", deployment.Strategy, status(deployment.StatusStrategy), nil},
		{"apps", "v1", "replicasets", replicaset.Strategy, status(replicaset.StatusStrategy), nil},
		{"apps", "v1", "statefulsets", statefulset.Strategy, status(statefulset.StatusStrategy), nil},
		{"autoscaling", "v1", "horizontalpodautoscalers", horizontalpodautoscaler.Strategy, status(horizontalpodautoscaler.StatusStrategy), nil},
		{"autoscaling", "v2", "horizontalpodautoscalers", horizontalpodautoscaler.Strategy, status(horizontalpodautoscaler.StatusStrategy), nil},
		{"batch", "v1", "cronjobs", cronjob.Strategy, status(cronjob.StatusStrategy), nil},
		{"batch", "v1", "jobs", job.Strategy, status(job.StatusStrategy), nil},
		{"certificates.k8s.io", "v1", "certificatesigningrequests", certificates.Strategy, map[string]rest.RESTUpdateStrategy{
			"status": certificates.StatusStrategy, "approval": certificates.ApprovalStrategy,
		}, nil},
		{"certificates.k8s.io", "v1", "clustertrustbundles", clustertrustbundle.Strategy, nil, nil},
		{"certificates.k8s.io", "v1", "podcertificaterequests", bundleRequests, status(podcertificaterequest.NewStatusStrategy(bundleRequests, allow, stoppedClock{})), nil},
		{"coordination.k8s.io", "v1", "leases", lease.Strategy, nil, nil},
		{"discovery.k8s.io", "v1", "endpointslices", endpointslice.Strategy, nil, nil},
		{"events.k8s.io", "v1", "events", event.Strategy, nil, nil},
		{"flowcontrol.apiserver.k8s.io", "v1", "flowschemas", flowschema.Strategy, status(flowschema.StatusStrategy), nil},
		{"flowcontrol.apiserver.k8s.io", "v1", "prioritylevelconfigurations", prioritylevelconfiguration.Strategy, status(prioritylevelconfiguration.StatusStrategy), nil},
		{"networking.k8s.io", "v1", "ingressclasses", ingressclass.Strategy, nil, nil},
		{"networking.k8s.io", "v1", "ingresses", ingress.Strategy, status(ingress.StatusStrategy), nil},
		{"networking.k8s.io", "v1", "ipaddresses", ipaddress.Strategy, nil, nil},
		{"networking.k8s.io", "v1", "networkpolicies", networkpolicy.Strategy, nil, nil},
		{"networking.k8s.io", "v1", "servicecidrs", servicecidr.Strategy, status(servicecidr.StatusStrategy), nil},
		{"node.k8s.io", "v1", "runtimeclasses", runtimeclass.Strategy, nil, nil},
		{"policy", "v1", "poddisruptionbudgets", poddisruptionbudget.Strategy, status(poddisruptionbudget.StatusStrategy), nil},
		{"rbac.authorization.k8s.io", "v1", "clusterrolebindings", clusterrolebinding.Strategy, nil, nil},
		{"rbac.authorization.k8s.io", "v1", "clusterroles", clusterrole.Strategy, nil, nil},
		{"rbac.authorization.k8s.io", "v1", "rolebindings", rolebinding.Strategy, nil, nil},
		{"rbac.authorization.k8s.io", "v1", "roles", role.Strategy, nil, nil},
		{"resource.k8s.io", "v1", "deviceclasses", deviceclass.Strategy, nil, nil},
		{"resource.k8s.io", "v1", "devicetaintrules", devicetaintrule.Strategy, status(devicetaintrule.StatusStrategy), nil},
		{"resource.k8s.io", "v1", "resourceclaims", claims, status(resourceclaim.NewStatusStrategy(claims)), nil},
		{"resource.k8s.io", "v1", "resourceclaimtemplates", resourceclaimtemplate.NewStrategy(adminNamespaces{}), nil, nil},
		{"resource.k8s.io", "v1", "resourceslices", resourceslice.Strategy, nil, nil},
		{"scheduling.k8s.io", "v1", "priorityclasses", priorityclass.Strategy, nil, nil},
		{"storage.k8s.io", "v1", "csidrivers", csidriver.Strategy, nil, nil},
		{"storage.k8s.io", "v1", "csinodes", csinode.Strategy, status(csinode.StatusStrategy), nil},
		{"storage.k8s.io", "v1", "csistoragecapacities", csistoragecapacity.Strategy, nil, nil},
		{"storage.k8s.io", "v1", "storageclasses", storageclass.Strategy, nil, nil},
		{"storage.k8s.io", "v1", "volumeattachments", volumeattachment.Strategy, status(volumeattachment.StatusStrategy), nil},
		{"storage.k8s.io", "v1", "volumeattributesclasses", volumeattributesclass.Strategy, nil, nil},
		{"storagemigration.k8s.io", "v1", "storageversionmigrations", storagemigration.Strategy, status(storagemigration.StatusStrategy), nil},
	}
	for i := range list {
		if list[i].scheme == nil {
			list[i].scheme = legacyscheme.Scheme
		}
	}
	return list
}
