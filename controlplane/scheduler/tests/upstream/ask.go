package main

import (
	"context"
	"fmt"
	"os"
	"sort"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/tools/events"
	fwk "k8s.io/kube-scheduler/framework"
	"k8s.io/kubernetes/pkg/scheduler"
	"k8s.io/kubernetes/pkg/scheduler/apis/config"
	"k8s.io/kubernetes/pkg/scheduler/backend/cache"
	"k8s.io/kubernetes/pkg/scheduler/framework"
	"k8s.io/kubernetes/pkg/scheduler/framework/plugins/defaultpreemption"
	"k8s.io/kubernetes/pkg/scheduler/framework/plugins/feature"
)

// Answer is what the scheduler says of a pod.
type Answer struct {
	Pod *corev1.Pod `json:"pod"`
	// Nowhere is the reason why no node is looked at.
	Nowhere string `json:"nowhere,omitempty"`
	// Refused has the reasons of each node that will not do.
	Refused map[string]Refusal `json:"refused,omitempty"`
	// Scores are those of the nodes that will do, by plug-in, with weights; missing if there is nothing to choose.
	Scores map[string]map[string]int64 `json:"scores,omitempty"`
	// Victims are the pods that would have to go, by node, for a pod that fits nowhere.
	Victims map[string][]string `json:"victims,omitempty"`
	// Chosen are the nodes that are equally good places for evictions.
	Chosen []string `json:"chosen,omitempty"`
}

// Refusal is why a node will not do.
type Refusal struct {
	Reasons []string `json:"reasons"`
	// ByPods says that evictions might help.
	ByPods bool `json:"byPods,omitempty"`
}

// choices is how often the node for evictions is chosen, as the scheduler throws dice among equal ones.
const choices = 40

func ask(ctx context.Context, cluster *Cluster, pods []*corev1.Pod, options ...scheduler.Option) ([]Answer, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	snapshot := cache.NewSnapshot(cluster.assigned(), cluster.Nodes)
	sched, err := start(ctx, cluster, snapshot, options...)
	if err != nil {
		return nil, err
	}
	profile := sched.Profiles[corev1.DefaultSchedulerName]
	var answers []Answer
	for _, pod := range pods {
		answer, err := decide(ctx, cluster, profile, snapshot, pod)
		if err != nil {
			// The scheduler itself fails, and would try for ever: there is nothing to be compared with.
			fmt.Fprintf(os.Stderr, "pod %s is left out: %v\n", pod.Name, err)
			continue
		}
		answers = append(answers, *answer)
	}
	return answers, nil
}

// start makes a scheduler that knows the cluster and does nothing by itself.
func start(ctx context.Context, cluster *Cluster, snapshot *cache.Snapshot, options ...scheduler.Option) (*scheduler.Scheduler, error) {
	client := fake.NewSimpleClientset(cluster.objects()...)
	informers := scheduler.NewInformerFactory(client, 0, nil)
	recorders := func(string) events.EventRecorderLogger { return &events.FakeRecorder{} }
	sched, err := scheduler.New(ctx, client, informers, nil, recorders, append(options, scheduler.WithNodeInfoSnapshot(snapshot))...)
	if err != nil {
		return nil, err
	}
	informers.Start(ctx.Done())
	informers.WaitForCacheSync(ctx.Done())
	return sched, sched.WaitForHandlersSync(ctx)
}

func decide(
	ctx context.Context, cluster *Cluster, profile framework.Framework, snapshot *cache.Snapshot, pod *corev1.Pod,
) (*Answer, error) {
	answer := &Answer{Pod: pod, Refused: map[string]Refusal{}}
	state := framework.NewCycleState()
	named, status, _ := profile.RunPreFilterPlugins(ctx, state, pod)
	if status.IsRejected() {
		answer.Nowhere = status.Message()
		return answer, nil
	}
	if !status.IsSuccess() {
		return nil, status.AsError()
	}
	nodes, err := snapshot.NodeInfos().List()
	if err != nil {
		return nil, err
	}
	statuses := framework.NewDefaultNodeToStatus()
	var feasible []fwk.NodeInfo
	for _, node := range nodes {
		name := node.Node().Name
		if !named.AllNodes() && !named.NodeNames.Has(name) {
			continue
		}
		status := profile.RunFilterPluginsWithNominatedPods(ctx, state, pod, node)
		switch {
		case status.IsSuccess():
			feasible = append(feasible, node)
		case status.IsRejected():
			reasons := status.Reasons()
			sort.Strings(reasons)
			answer.Refused[name] = Refusal{reasons, status.Code() == fwk.Unschedulable}
			statuses.Set(name, status)
		default:
			return nil, fmt.Errorf("node %s: %w", name, status.AsError())
		}
	}
	if !named.AllNodes() {
		for _, node := range nodes {
			if name := node.Node().Name; !named.NodeNames.Has(name) {
				answer.Refused[name] = Refusal{Reasons: []string{"node(s) didn't satisfy plugin(s) [NodeAffinity]"}}
			}
		}
		statuses.SetAbsentNodesStatus(fwk.NewStatus(fwk.UnschedulableAndUnresolvable))
	}
	if len(feasible) == 0 {
		return answer, preempt(ctx, cluster, profile, answer, state, statuses)
	}
	return answer, compare(ctx, profile, answer, state, feasible)
}

func compare(
	ctx context.Context, profile framework.Framework, answer *Answer, state fwk.CycleState, nodes []fwk.NodeInfo,
) error {
	if status := profile.RunPreScorePlugins(ctx, state, answer.Pod, nodes); !status.IsSuccess() {
		return status.AsError()
	}
	scores, status := profile.RunScorePlugins(ctx, state, answer.Pod, nodes)
	if !status.IsSuccess() {
		return status.AsError()
	}
	answer.Scores = map[string]map[string]int64{}
	for _, node := range scores {
		byPlugin := map[string]int64{}
		for _, score := range node.Scores {
			if score.Score != 0 {
				byPlugin[score.Name] = score.Score
			}
		}
		answer.Scores[node.Name] = byPlugin
	}
	return nil
}

func preempt(
	ctx context.Context, cluster *Cluster, profile framework.Framework, answer *Answer, state fwk.CycleState,
	statuses *framework.NodeToStatus,
) error {
	args := &config.DefaultPreemptionArgs{MinCandidateNodesPercentage: 10, MinCandidateNodesAbsolute: 100}
	plugin, err := defaultpreemption.New(ctx, args, profile, feature.Features{EnableAsyncPreemption: true})
	if err != nil {
		return err
	}
	nodes, err := statuses.NodesForStatusCode(profile.SnapshotSharedLister().NodeInfos(), fwk.Unschedulable)
	if err != nil || len(nodes) == 0 {
		return err
	}
	candidates, _, err := plugin.Evaluator.DryRunPreemption(ctx, state, answer.Pod, nodes, cluster.Budgets, 0, int32(len(nodes)+1))
	if err != nil || len(candidates) == 0 {
		return err
	}
	answer.Victims = map[string][]string{}
	for _, candidate := range candidates {
		for _, pod := range candidate.Victims().Pods {
			answer.Victims[candidate.Name()] = append(answer.Victims[candidate.Name()], pod.Namespace+"/"+pod.Name)
		}
	}
	chosen := sets.New[string]()
	for range choices {
		chosen.Insert(plugin.Evaluator.SelectCandidate(ctx, candidates).Name())
	}
	answer.Chosen = sets.List(chosen)
	return nil
}
