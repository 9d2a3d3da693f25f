package autoscaler

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	appsv1 "k8s.io/api/apps/v1"
	v1 "k8s.io/api/autoscaling/v1"
	v2 "k8s.io/api/autoscaling/v2"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	fakescale "k8s.io/client-go/scale/fake"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/record"
	"k8s.io/kubernetes/pkg/controller/podautoscaler"
	metricsclient "k8s.io/kubernetes/pkg/controller/podautoscaler/metrics"
	custom "k8s.io/metrics/pkg/apis/custom_metrics/v1beta2"
	external "k8s.io/metrics/pkg/apis/external_metrics/v1beta1"
	metrics "k8s.io/metrics/pkg/apis/metrics/v1beta1"
	fakemetrics "k8s.io/metrics/pkg/client/clientset/versioned/fake"
	fakecustom "k8s.io/metrics/pkg/client/custom_metrics/fake"
	fakeexternal "k8s.io/metrics/pkg/client/external_metrics/fake"
)

// eventsMax is more than the events of one step.
const eventsMax = 1000

// cluster answers the controller's requests as the current step says.
type cluster struct {
	step      *Step
	replicas  int32
	conflicts bool
}

func (c *cluster) scales() *fakescale.FakeScaleClient {
	client := &fakescale.FakeScaleClient{}
	client.AddReactor("get", "*", func(clienttesting.Action) (bool, runtime.Object, error) {
		status := v1.ScaleStatus{Replicas: max(0, c.replicas+c.step.Lag), Selector: c.step.Selector}
		return true, &v1.Scale{Spec: v1.ScaleSpec{Replicas: c.replicas}, Status: status}, failIf(c.step.Failing == "GET")
	})
	client.AddReactor("update", "*", func(action clienttesting.Action) (bool, runtime.Object, error) {
		scale := action.(clienttesting.UpdateAction).GetObject().(*v1.Scale)
		if c.conflicts {
			c.conflicts = false
			return true, nil, apierrors.NewConflict(appsv1.Resource("deployments"), "web", errors.New("it has changed"))
		}
		if c.step.Failing != "PUT" {
			c.replicas = scale.Spec.Replicas
		}
		return true, scale, failIf(c.step.Failing == "PUT")
	})
	return client
}

func (c *cluster) metrics() metricsclient.MetricsClient {
	ofPods, ofObjects, ofOthers := &fakemetrics.Clientset{}, &fakecustom.FakeCustomMetricsClient{}, &fakeexternal.FakeExternalMetricsClient{}
	ofPods.AddReactor("*", "*", func(clienttesting.Action) (bool, runtime.Object, error) {
		return true, &metrics.PodMetricsList{Items: c.step.Usage}, failIf(c.step.Usage == nil)
	})
	ofObjects.AddReactor("*", "*", func(action clienttesting.Action) (bool, runtime.Object, error) {
		items := c.step.Hits
		if action.(fakecustom.GetForAction).GetName() == "*" {
			items = c.step.Load
		}
		return true, &custom.MetricValueList{Items: items}, failIf(items == nil)
	})
	ofOthers.AddReactor("*", "*", func(clienttesting.Action) (bool, runtime.Object, error) {
		return true, &external.ExternalMetricValueList{Items: c.step.Queue}, failIf(c.step.Queue == nil)
	})
	return metricsclient.NewRESTMetricsClient(ofPods.MetricsV1beta1(), ofObjects, ofOthers)
}

func failIf(fails bool) error {
	if fails {
		return errors.New("unavailable")
	}
	return nil
}

// run lets a controller with kube-controller-manager's defaults go through the steps, and sets their results.
func run(t *testing.T, steps []*Step) {
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, state := t.Context(), &cluster{}
	client := fake.NewSimpleClientset()
	factory := informers.NewSharedInformerFactory(client, 0)
	pods, autoscalers := factory.Core().V1().Pods(), client.AutoscalingV2().HorizontalPodAutoscalers(namespace)
	mapper := meta.NewDefaultRESTMapper([]schema.GroupVersion{appsv1.SchemeGroupVersion})
	mapper.Add(appsv1.SchemeGroupVersion.WithKind("Deployment"), meta.RESTScopeNamespace)
	controller := podautoscaler.NewHorizontalController(ctx, client.CoreV1(), state.scales(), client.AutoscalingV2(), mapper, state.metrics(),
		factory.Autoscaling().V2().HorizontalPodAutoscalers(), pods, period, 5*time.Minute, 0.1, 5*time.Minute, 30*time.Second)
	// The controller's own recorder drops repeated events, and cannot be replaced through its API.
	recorder := record.NewFakeRecorder(eventsMax)
	field := reflect.ValueOf(controller).Elem().FieldByName("eventRecorder")
	*(*record.EventRecorder)(unsafe.Pointer(field.UnsafeAddr())) = recorder
	factory.Start(ctx.Done())
	synctest.Wait()
	go controller.Run(ctx, 1)

	// The generation stays the same, because a new one would cause a poll outside the schedule.
	autoscaler := &v2.HorizontalPodAutoscaler{ObjectMeta: metav1.ObjectMeta{Name: "web", Namespace: namespace, Generation: 1}}
	for i, step := range steps {
		state.step, state.conflicts = step, step.Conflicts
		if step.Replicas != nil {
			state.replicas = *step.Replicas
		}
		if step.Pods != nil {
			var all []any
			for _, pod := range *step.Pods {
				all = append(all, pod)
			}
			must(pods.Informer().GetStore().Replace(all, ""))
		}
		var err error
		if step.Spec != nil {
			autoscaler.Spec = *step.Spec.DeepCopy()
		}
		duration := time.Duration(step.Polls) * period
		if i == 0 {
			// The first poll comes at once, and all later steps begin between two polls.
			duration -= period / 2
			_, err = autoscalers.Create(ctx, autoscaler, metav1.CreateOptions{})
		} else {
			_, err = autoscalers.Update(ctx, autoscaler, metav1.UpdateOptions{})
		}
		must(err)
		time.Sleep(duration)
		synctest.Wait()
		autoscaler, err = autoscalers.Get(ctx, "web", metav1.GetOptions{})
		must(err)
		step.Then = Result{state.replicas, *autoscaler.Status.DeepCopy(), reasons(recorder)}
	}
}

func reasons(recorder *record.FakeRecorder) []string {
	seen := sets.New[string]()
	for len(recorder.Events) > 0 {
		seen.Insert(strings.Join(strings.Fields(<-recorder.Events)[:2], " "))
	}
	return sets.List(seen)
}
