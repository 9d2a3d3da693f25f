// etcd's robustness tests read the order of writes from etcd's own log files, and most of them need its failpoints. These
// tests run the same scenarios, faults and validation without either. They are compiled together with etcd's main_test.go.
package robustness

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"

	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/failpoint"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/scenarios"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
)

const validationTimeMax = time.Minute

func TestWithoutLogKill(t *testing.T)          { explore(t, failpoint.KillFailpoint) }
func TestWithoutLogBlackhole(t *testing.T)     { explore(t, failpoint.BlackholePeerNetwork) }
func TestWithoutLogDelay(t *testing.T)         { explore(t, failpoint.DelayPeerNetwork) }
func TestWithoutLogDrop(t *testing.T)          { explore(t, failpoint.DropPeerNetwork) }
func TestWithoutLogMemberReplace(t *testing.T) { explore(t, failpoint.MemberReplace) }

func TestWithoutLogRegression(t *testing.T) {
	testRunner.BeforeTest(t)
	for _, scenario := range scenarios.Regression(t) {
		if scenario.Failpoint == failpoint.BlackholeUntilSnapshot {
			scenario.Failpoint = blackholeFollower{scenario.Failpoint}
		}
		if !scenario.Cluster.GoFailEnabled {
			t.Run(scenario.Name, func(t *testing.T) { check(t, scenario) })
		}
	}
}

// blackholeFollower isolates a follower until it needs a snapshot. etcd's failpoint picks any member, but its proxy blocks
// only incoming connections. Our leader replicates on outgoing ones, so it would never fall behind.
type blackholeFollower struct{ failpoint.Failpoint }

func (blackholeFollower) Inject(
	ctx context.Context, t *testing.T, _ *zap.Logger, cluster *e2e.EtcdProcessCluster, _ time.Time, _ identity.Provider,
) ([]report.ClientReport, error) {
	follower := cluster.Procs[(cluster.WaitLeader(t)+1)%len(cluster.Procs)]
	return nil, failpoint.Blackhole(ctx, t, follower, cluster, true)
}

// explore runs each exploratory scenario under one fault. A single member can only be killed.
func explore(t *testing.T, fault failpoint.Failpoint) {
	testRunner.BeforeTest(t)
	for _, scenario := range scenarios.Exploratory(t) {
		if scenario.Cluster.ClusterSize > 1 || fault == failpoint.KillFailpoint {
			scenario.Cluster.GoFailEnabled, scenario.Failpoint = false, fault
			t.Run(scenario.Name, func(t *testing.T) { check(t, scenario) })
		}
	}
}

func check(t *testing.T, scenario scenarios.TestScenario) {
	logger := zaptest.NewLogger(t)
	scenario.Cluster.Logger = logger
	// The result must not depend on the machine's speed.
	load := *scenario.Profile.KeyValue
	load.MinimalQPS = 0
	scenario.Profile.KeyValue = &load
	cluster, err := e2e.NewEtcdProcessCluster(t.Context(), t, e2e.WithConfig(&scenario.Cluster))
	require.NoError(t, err)
	defer forcestopCluster(cluster)

	reports := runScenario(t.Context(), t, scenario, logger, cluster)
	requests := append(writes(t, reports), failedCompactions(reports)...)
	config := validate.Config{ExpectRevisionUnique: scenario.Traffic.ExpectUniqueRevision()}
	require.NoError(t, validate.ValidateAndReturnVisualize(logger, config, reports, requests, validationTimeMax).Error())
}

// writes has one transaction for each revision. An acknowledged write says what it changed; only the other revisions
// (lost answers, revoked leases) are taken from watches.
func writes(t *testing.T, reports []report.ClientReport) (requests []model.EtcdRequest) {
	changes := watched(reports)
	for _, client := range reports {
		for _, call := range client.KeyValue {
			request, response := call.Input.(model.EtcdRequest), call.Output.(model.MaybeEtcdResponse)
			if changed := changedBy(request, response); len(changed) > 0 {
				changes[response.Revision] = changed
			}
		}
	}
	require.NotEmpty(t, changes, "nothing was written")
	// An empty store is at revision 1.
	for revision := int64(2); len(requests) < len(changes); revision++ {
		require.NotEmptyf(t, changes[revision], "no client has seen revision %d", revision)
		txn := &model.TxnRequest{OperationsOnSuccess: changes[revision]}
		requests = append(requests, model.EtcdRequest{Type: model.Txn, Txn: txn})
	}
	t.Logf("%d revisions", len(requests))
	return requests
}

// watched has, for each revision, the longest list of changes that one watch has received.
func watched(reports []report.ClientReport) map[int64][]model.EtcdOperation {
	longest := map[int64][]model.EtcdOperation{}
	for _, client := range reports {
		for _, watch := range client.Watch {
			seen := map[int64][]model.EtcdOperation{}
			for _, response := range watch.Responses {
				for _, event := range response.Events {
					seen[event.Revision] = append(seen[event.Revision], change(event.Type, event.Key, event.Value))
				}
			}
			for revision, changes := range seen {
				if len(changes) > len(longest[revision]) {
					longest[revision] = changes
				}
			}
		}
	}
	return longest
}

func changedBy(request model.EtcdRequest, response model.MaybeEtcdResponse) (changes []model.EtcdOperation) {
	if request.Type != model.Txn || response.Txn == nil {
		return nil
	}
	operations := request.Txn.OperationsOnSuccess
	if response.Txn.Failure {
		operations = request.Txn.OperationsOnFailure
	}
	for i, operation := range operations {
		switch {
		case operation.Type == model.PutOperation:
			changes = append(changes, change(operation.Type, operation.Put.Key, operation.Put.Value))
		case operation.Type == model.DeleteOperation && response.Txn.Results[i].Deleted > 0:
			changes = append(changes, change(operation.Type, operation.Delete.Key, model.ValueOrHash{}))
		}
	}
	return changes
}

func change(kind model.OperationType, key string, value model.ValueOrHash) model.EtcdOperation {
	if kind == model.DeleteOperation {
		return model.EtcdOperation{Type: kind, Delete: model.DeleteOptions{Key: key}}
	}
	return model.EtcdOperation{Type: kind, Put: model.PutOptions{Key: key, Value: value}}
}

// failedCompactions may have taken effect, and the validation drops those that are not among the requests.
func failedCompactions(reports []report.ClientReport) (requests []model.EtcdRequest) {
	for _, client := range reports {
		for _, call := range client.KeyValue {
			request := call.Input.(model.EtcdRequest)
			if request.Type == model.Compact && call.Output.(model.MaybeEtcdResponse).Error != "" {
				requests = append(requests, request)
			}
		}
	}
	return requests
}
