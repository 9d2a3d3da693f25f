//! The master of the acting scheduler and controllers is lost: the time until a pod is bound, and a replica replaced.

use futures::future::try_join_all;

use super::{run::Run, store_leader::ELECTED};
use crate::{
    failure::Outcome,
    machines::{
        Fault,
        hedge::StoreClient,
        lease::{LEASES, holder},
        takeover::Observer,
        workload::{all_replicas_bound, populate},
    },
};

pub const BOUND: &str = "pod bound";
pub const REPLACED: &str = "replica replaced";
/// The number of background pods, which the row's title names.
pub const PODS: &str = "pods";
/// For each Lease: the client's write, the take-over, and the successor's first act.
const STAGES: [[&str; 3]; 2] =
    [["pod created", "scheduler's Lease taken", BOUND], ["replica deleted", "controllers' Lease taken", REPLACED]];

/// Two masters may hold one Lease each. A fault then counts for one Lease only, and the next goes to the other's holder.
pub async fn measure(run: &Run<'_>, fault: Fault, background_pods: usize) -> Outcome<()> {
    run.record.add(&[(PODS, background_pods as f64)])?;
    let mut machines = run.start(run.layout()?).await?;
    let balancer = machines.balancer.clone();
    let _heartbeats = populate(&balancer, background_pods).await?;
    machines.come_to_rest().await;
    let mut rounds = [0; LEASES.len()];
    while let Some(next) = (0..LEASES.len()).filter(|i| rounds[*i] < run.rounds).min_by_key(|i| rounds[*i]) {
        let lock = run.lock_for_round().await?;
        let holders = try_join_all(LEASES.map(|lease| holder(&balancer, lease, |_| true))).await?;
        let victim = &holders[next];
        let hit: Vec<usize> = (0..LEASES.len()).filter(|i| holders[*i] == *victim && rounds[*i] < run.rounds).collect();
        let open = |i: &usize| Observer::open(machines.endpoints_without(victim), LEASES[*i], victim);
        let observers = try_join_all(hit.iter().map(open)).await?;
        let (leader, store) = (machines.store_leader().await?, StoreClient::connect(&machines, victim).await?);

        let lost = machines.inject(fault, victim)?;
        let election = async {
            match leader.master == *victim {
                true => store.elected_after(&leader).await.map(Some),
                false => Ok(None),
            }
        };
        let (elected, takeovers) =
            tokio::try_join!(election, try_join_all(observers.into_iter().map(Observer::observe)))?;
        drop(lock);

        let mut moments: Vec<_> = elected.map(|at| (ELECTED, at)).into_iter().collect();
        for (i, takeover) in hit.into_iter().zip(takeovers) {
            moments.extend(STAGES[i].into_iter().zip([takeover.asked, takeover.lease_taken, takeover.acted]));
            rounds[i] += 1;
        }
        run.times(rounds[next], &format!("{victim} {}", fault.participle()), lost, &moments)?;
        if rounds.iter().any(|done| *done < run.rounds) {
            run.reboot(&mut machines, victim).await?;
            // The victim may have held the other Lease as well.
            all_replicas_bound(&balancer).await?;
        }
    }
    Ok(())
}
