// Package autoscaler records what Kubernetes' HorizontalPodAutoscaler controller does in generated programs. It is a Go
// test because only tests get a virtual clock.
//
//	go test -args -first 1 -seeds 60 -out cases.jsonl
package autoscaler

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"testing"
	"testing/synctest"
	"time"

	v2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"k8s.io/klog/v2"
	custom "k8s.io/metrics/pkg/apis/custom_metrics/v1beta2"
	external "k8s.io/metrics/pkg/apis/external_metrics/v1beta1"
	metrics "k8s.io/metrics/pkg/apis/metrics/v1beta1"
)

const (
	namespace = "n"
	// No window is a multiple of this period. In a real cluster, too, no poll falls exactly on the edge of a window.
	period = 17 * time.Second
)

var (
	first = flag.Uint64("first", 1, "the first seed")
	seeds = flag.Uint64("seeds", 60, "the number of seeds")
	out   = flag.String("out", "cases.jsonl", "the file to write")
)

// Step is a change of the cluster, some polls, and the state after them.
type Step struct {
	// Spec, Replicas and Pods stay as they are if they are nil.
	Spec     *v2.HorizontalPodAutoscalerSpec `json:"spec,omitempty"`
	Replicas *int32                          `json:"replicas,omitempty"`
	Pods     *[]*corev1.Pod                  `json:"pods,omitempty"`
	// Lag is the difference between the replicas in the Scale's status and in its spec.
	Lag      int32  `json:"lag"`
	Selector string `json:"selector"`
	// Failing is the method with which requests for the Scale fail.
	Failing string `json:"failing,omitempty"`
	// Conflicts makes the first update of the Scale fail, as after a change of the workload's status.
	Conflicts bool `json:"conflicts,omitempty"`
	// These are the items of the resource, pods, object and external metrics.
	Usage []metrics.PodMetrics           `json:"usage,omitempty"`
	Load  []custom.MetricValue           `json:"load,omitempty"`
	Hits  []custom.MetricValue           `json:"hits,omitempty"`
	Queue []external.ExternalMetricValue `json:"queue,omitempty"`
	Polls int                            `json:"polls"`
	Then  Result                         `json:"then"`
}

// Result is the state after a step, with the types and reasons of its events.
type Result struct {
	Replicas int32                            `json:"replicas"`
	Status   v2.HorizontalPodAutoscalerStatus `json:"status"`
	Events   []string                         `json:"events"`
}

func TestRecord(t *testing.T) {
	// The default handlers log each failed poll, and sleep by the real clock.
	utilruntime.ErrorHandlers = nil
	klog.SetLogger(klog.Logger{})
	var lines bytes.Buffer
	for seed := *first; seed < *first+*seeds; seed++ {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now().UTC()
			steps := generate(seed, start)
			run(t, steps)
			if err := json.NewEncoder(&lines).Encode(map[string]any{"seed": seed, "start": start, "steps": steps}); err != nil {
				t.Fatal(err)
			}
		})
	}
	if err := os.WriteFile(*out, lines.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
}
