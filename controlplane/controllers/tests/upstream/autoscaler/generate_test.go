package autoscaler

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	v2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	defaults "k8s.io/kubernetes/pkg/apis/autoscaling/v2"
	custom "k8s.io/metrics/pkg/apis/custom_metrics/v1beta2"
	external "k8s.io/metrics/pkg/apis/external_metrics/v1beta1"
	metrics "k8s.io/metrics/pkg/apis/metrics/v1beta1"
	"k8s.io/utils/ptr"
)

const (
	stepsMax = 6
	podsMax  = 5
)

type dice struct{ *rand.Rand }

func (d dice) chance(percent int) bool {
	return d.IntN(100) < percent
}

func pick[T any](d dice, items ...T) T {
	return items[d.IntN(len(items))]
}

func (d dice) quantity(texts ...string) *resource.Quantity {
	return ptr.To(resource.MustParse(pick(d, texts...)))
}

func (d dice) ago(now time.Time, seconds ...time.Duration) metav1.Time {
	return metav1.NewTime(now.Add(-pick(d, seconds...) * time.Second))
}

// generate makes a program whose first poll is at the given time.
func generate(seed uint64, now time.Time) []*Step {
	d := dice{rand.New(rand.NewPCG(seed, 0))}
	var steps []*Step
	var spec *v2.HorizontalPodAutoscalerSpec
	var pods []*corev1.Pod
	// Kubernetes forgets what the current rules of one direction do not need, and Keelstone does not. To hide that, a
	// program keeps its rules, and both directions have the same longest period.
	var behavior *v2.HorizontalPodAutoscalerBehavior
	if longest := pick[int32](d, 15, 30, 60, 600); d.chance(60) {
		behavior = &v2.HorizontalPodAutoscalerBehavior{ScaleUp: d.rules(longest), ScaleDown: d.rules(longest)}
	}
	for i := range 2 + d.IntN(stepsMax-1) {
		step := &Step{Polls: pick(d, 1, 1, 1, 2, 5, 20), Selector: "app=web"}
		if i == 0 || d.chance(15) {
			spec = d.spec(behavior)
			step.Spec = spec
		}
		if i == 0 || d.chance(10) {
			step.Replicas = ptr.To(pick[int32](d, 0, 1, 2, 3, 3, 4, 5, 12))
		}
		if i == 0 || d.chance(30) {
			pods = d.pods(now)
			step.Pods = &pods
		}
		step.Lag = pick[int32](d, 0, 0, 0, 1, -1)
		step.Failing = pick(d, slices.Concat(make([]string, 20), []string{"GET", "PUT"})...)
		step.Conflicts = d.chance(10)
		if d.chance(3) {
			step.Selector = pick(d, "", "app in web")
		}
		d.measure(step, spec, pods, now)
		steps = append(steps, step)
		now = now.Add(time.Duration(step.Polls) * period)
	}
	return steps
}

func (d dice) spec(behavior *v2.HorizontalPodAutoscalerBehavior) *v2.HorizontalPodAutoscalerSpec {
	var autoscaler v2.HorizontalPodAutoscaler
	spec := &autoscaler.Spec
	spec.ScaleTargetRef = v2.CrossVersionObjectReference{APIVersion: "apps/v1", Kind: "Deployment", Name: "web"}
	spec.MinReplicas, spec.MaxReplicas = ptr.To(pick[int32](d, 1, 1, 2, 3)), pick[int32](d, 4, 10, 10, 100)
	for range pick(d, 1, 1, 1, 2, 3) {
		metric := d.metric()
		spec.Metrics = append(spec.Metrics, metric)
		if (metric.Object != nil || metric.External != nil) && d.chance(60) {
			spec.MinReplicas = ptr.To[int32](0)
		}
	}
	spec.Behavior = behavior
	defaults.SetObjectDefaults_HorizontalPodAutoscaler(&autoscaler)
	return spec
}

func (d dice) metric() v2.MetricSpec {
	name := pick(d, corev1.ResourceCPU, corev1.ResourceCPU, corev1.ResourceMemory)
	average := v2.MetricTarget{Type: v2.AverageValueMetricType, AverageValue: d.quantity("100m", "500m", "1")}
	share, whole := average, average
	if d.chance(65) {
		share = v2.MetricTarget{Type: v2.UtilizationMetricType, AverageUtilization: ptr.To(pick[int32](d, 30, 50, 100, 150))}
	}
	if d.chance(50) {
		whole = v2.MetricTarget{Type: v2.ValueMetricType, Value: d.quantity("500m", "1", "3")}
	}
	switch d.IntN(6) {
	case 0:
		source := &v2.ContainerResourceMetricSource{Name: name, Container: pick(d, "main", "main", "side"), Target: share}
		return v2.MetricSpec{Type: v2.ContainerResourceMetricSourceType, ContainerResource: source}
	case 1:
		return v2.MetricSpec{Type: v2.PodsMetricSourceType, Pods: &v2.PodsMetricSource{Metric: v2.MetricIdentifier{Name: "load"}, Target: average}}
	case 2:
		object := v2.CrossVersionObjectReference{APIVersion: "apps/v1", Kind: "Deployment", Name: "db"}
		source := &v2.ObjectMetricSource{Metric: v2.MetricIdentifier{Name: "hits"}, DescribedObject: object, Target: whole}
		return v2.MetricSpec{Type: v2.ObjectMetricSourceType, Object: source}
	case 3:
		return v2.MetricSpec{Type: v2.ExternalMetricSourceType, External: &v2.ExternalMetricSource{Metric: v2.MetricIdentifier{Name: "queue"}, Target: whole}}
	default:
		return v2.MetricSpec{Type: v2.ResourceMetricSourceType, Resource: &v2.ResourceMetricSource{Name: name, Target: share}}
	}
}

func (d dice) rules(longest int32) *v2.HPAScalingRules {
	rules := &v2.HPAScalingRules{}
	if d.chance(75) {
		rules.StabilizationWindowSeconds = ptr.To(pick[int32](d, 0, 0, 20, 60))
	}
	if d.chance(40) {
		rules.SelectPolicy = ptr.To(pick(d, v2.MinChangePolicySelect, v2.MinChangePolicySelect, v2.DisabledPolicySelect))
	}
	if d.chance(30) {
		rules.Tolerance = d.quantity("0", "0.01", "0.0505", "0.5", "2")
	}
	// The default policies have a period of 15 s.
	if longest == 15 && d.chance(50) {
		return rules
	}
	for _, seconds := range []int32{longest, min(longest, pick[int32](d, 10, 30, 60))}[:1+d.IntN(2)] {
		policy := v2.HPAScalingPolicy{Type: v2.PodsScalingPolicy, Value: pick[int32](d, 1, 2, 5), PeriodSeconds: seconds}
		if d.chance(50) {
			policy.Type, policy.Value = v2.PercentScalingPolicy, pick[int32](d, 10, 50, 100, 300)
		}
		rules.Policies = append(rules.Policies, policy)
	}
	return rules
}

func (d dice) requests() corev1.ResourceRequirements {
	requests := corev1.ResourceList{}
	for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
		if d.chance(94) {
			requests[name] = *d.quantity("250m", "500m", "500m", "1", "1", "0")
		}
	}
	return corev1.ResourceRequirements{Requests: requests}
}

// pods makes the pods of a workload that may be in the middle of a rollout.
func (d dice) pods(now time.Time) []*corev1.Pod {
	pods, spec := []*corev1.Pod{}, d.podSpec()
	for i := range pick(d, 0, 1, 2, 2, 3, 3, 4, podsMax) {
		if d.chance(10) {
			spec = d.podSpec()
		}
		pod := &corev1.Pod{Spec: spec}
		pod.Name, pod.Namespace, pod.Labels = fmt.Sprintf("p%d", i), namespace, map[string]string{"app": "web"}
		pod.Status.Phase = corev1.PodRunning
		if d.chance(20) {
			pod.Status.Phase = pick(d, corev1.PodPending, corev1.PodFailed, corev1.PodSucceeded, corev1.PodUnknown)
		}
		if d.chance(8) {
			pod.DeletionTimestamp = &metav1.Time{Time: now}
		}
		if d.chance(95) {
			start := d.ago(now, 5, 100, 290, 3600, 3600)
			pod.Status.StartTime = &start
			ready := corev1.PodCondition{Type: corev1.PodReady, Status: pick[corev1.ConditionStatus](d, "True", "True", "True", "False", "Unknown")}
			ready.LastTransitionTime = d.ago(start.Time, 0, -4, -30, -60)
			pod.Status.Conditions = []corev1.PodCondition{ready}
		}
		pods = append(pods, pod)
	}
	return pods
}

func (d dice) podSpec() corev1.PodSpec {
	spec := corev1.PodSpec{Containers: []corev1.Container{{Name: "main", Resources: d.requests()}}}
	other := corev1.Container{Name: "side", Resources: d.requests()}
	switch d.IntN(6) {
	case 0:
		spec.Containers = append(spec.Containers, other)
	case 1:
		other.RestartPolicy = ptr.To(corev1.ContainerRestartPolicyAlways)
		fallthrough
	case 2:
		spec.InitContainers = []corev1.Container{other}
	}
	if d.chance(15) {
		spec.Resources = &corev1.ResourceRequirements{Requests: corev1.ResourceList{pick(d, corev1.ResourceCPU, corev1.ResourceMemory): *d.quantity("2", "3")}}
	}
	if d.chance(15) {
		spec.Overhead = corev1.ResourceList{corev1.ResourceCPU: *d.quantity("100m")}
	}
	return spec
}

// measure makes the responses of the metrics APIs that the spec needs. An API without a response fails.
func (d dice) measure(step *Step, spec *v2.HorizontalPodAutoscalerSpec, pods []*corev1.Pod, now time.Time) {
	// One level for the whole step makes both directions likely.
	level := pick(d, []string{"0"}, []string{"0", "50m", "100m"}, []string{"250m", "500m", "540m"}, []string{"1", "1", "2500m", "7"})
	var measured []*corev1.Pod
	for _, pod := range pods {
		if d.chance(85) {
			measured = append(measured, pod)
		}
	}
	if d.chance(8) {
		measured = append(measured, &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "gone"}, Spec: d.podSpec()})
	}
	at := d.ago(now, 0, 10, 45)
	for _, metric := range spec.Metrics {
		switch {
		case d.chance(6):
		case metric.Pods != nil:
			step.Load = nil
			for _, pod := range measured {
				value := custom.MetricValue{DescribedObject: corev1.ObjectReference{Name: pod.Name}, Timestamp: at, Value: *d.quantity(level...)}
				step.Load = append(step.Load, value)
			}
		case metric.Object != nil:
			step.Hits = []custom.MetricValue{{Timestamp: at, Value: *d.quantity(level...)}}
		case metric.External != nil:
			step.Queue = nil
			for range pick(d, 1, 1, 2, 3) {
				step.Queue = append(step.Queue, external.ExternalMetricValue{Timestamp: at, Value: *d.quantity(level...)})
			}
		default:
			step.Usage = nil
			for _, pod := range measured {
				step.Usage = append(step.Usage, d.usage(pod, level, at))
			}
		}
	}
}

func (d dice) usage(pod *corev1.Pod, level []string, at metav1.Time) metrics.PodMetrics {
	usage := metrics.PodMetrics{Timestamp: at, Window: metav1.Duration{Duration: pick(d, 10*time.Second, time.Minute)}}
	usage.Name, usage.Labels = pod.Name, map[string]string{"app": "web"}
	for _, container := range slices.Concat(pod.Spec.Containers, pod.Spec.InitContainers) {
		amounts := corev1.ResourceList{corev1.ResourceMemory: *d.quantity(level...)}
		if d.chance(95) {
			amounts[corev1.ResourceCPU] = *d.quantity(level...)
		}
		if d.chance(95) {
			usage.Containers = append(usage.Containers, metrics.ContainerMetrics{Name: container.Name, Usage: amounts})
		}
	}
	return usage
}
