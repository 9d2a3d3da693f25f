//! Compares each master's view of the past with what the store had then.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc, time::Duration};

use http::Method;
use keelstone_checkers::Violation;
use keelstone_client::{Client, ClientResult};
use keelstone_env::Random;
use keelstone_etcd_api::pb;
use keelstone_history::{Changes, Reach};
use keelstone_lifecycle::{Role, plan::API_PORT};
use keelstone_machinery::meta;
use keelstone_storage::decode_stored;
use keelstone_world::SeededRandom;
use serde_json::Value;
use tokio::time::sleep;

use super::{
    HISTORY,
    machine::Machine,
    operator::{Checked, Fleet, Operator},
    user::Ledger,
};
use crate::constants::LIVENESS_TIME_MAX;

const RESOURCES: [&str; 4] = ["configmaps", "secrets", "services", "pods"];
const SAMPLE_PAUSE_MS_MAX: u64 = 4_000;
/// The samples that a checkpoint draws from those of the whole life cycle.
const COMPARED: usize = 4;
const COMPACT_PERCENT: u64 = 50;

/// The objects of one resource in a member's state, which is the store's log up to that revision.
#[derive(Clone, Debug)]
pub struct Sample {
    revision: i64,
    resource: &'static str,
    objects: Objects,
}

/// By name: the revision of the last write, and the labels unless the object is a Secret.
type Objects = BTreeMap<String, (i64, Value)>;

fn labels(resource: &str, object: &Value) -> Value {
    if resource == "secrets" { Value::Null } else { object["metadata"]["labels"].clone() }
}

fn sample(fleet: &Fleet, master: &Machine, random: &SeededRandom) -> Option<Sample> {
    let member = fleet.site.members.all().remove(master.name()).filter(|_| master.process().is_some())?;
    let resource = RESOURCES[random.below(RESOURCES.len() as u64) as usize];
    let [key, range_end] = ["/", "0"].map(|end| format!("/registry/core/{resource}/default{end}"));
    let found = member
        .mvcc
        .range(&pb::RangeRequest { key: key.clone().into(), range_end: range_end.into(), ..Default::default() })
        .ok()?;
    let objects = found.kvs.iter().map(|kv| {
        let name = String::from_utf8_lossy(&kv.key[key.len()..]).into_owned();
        (name, (kv.mod_revision, labels(resource, &decode_stored(&kv.value).unwrap_or_default())))
    });
    Some(Sample { revision: found.header.as_ref()?.revision, resource, objects: objects.collect() })
}

/// Takes samples for ever, also during faults, but not while the user rests: then the cluster may be replaced.
pub async fn take_samples(fleet: Fleet, ledger: Rc<RefCell<Ledger>>) {
    let random = SeededRandom::derive(fleet.site.plan.seed, "history");
    loop {
        sleep(Duration::from_millis(random.below(SAMPLE_PAUSE_MS_MAX))).await;
        let (masters, mut ledger) = (fleet.with(Role::Master), ledger.borrow_mut());
        if let Some(master) =
            masters.get(random.below(masters.len().max(1) as u64) as usize).filter(|_| !ledger.is_resting)
        {
            ledger.samples.extend(sample(&fleet, master, &random));
        }
    }
}

impl Operator {
    /// Also compacts the store now and then, once every backup has its newest revisions.
    pub async fn check_history(&self) -> Checked {
        let (masters, all) = (self.fleet.with(Role::Master), self.ledger.borrow().samples.clone());
        // Not the step's own, whose choices would then depend on this check.
        let random = SeededRandom::derive(self.site.plan.seed, &format!("history {}", all.len()));
        let old = (0..COMPARED).filter_map(|_| all.get(random.below(all.len().max(1) as u64) as usize).cloned());
        let mut samples = Vec::from_iter(old);
        let newest = masters.first().and_then(|master| sample(&self.fleet, master, &random));
        samples.extend(newest.clone());
        for master in &masters {
            let compare = async || {
                let failed =
                    |why: String| Violation::new(HISTORY, format!("{} shows no history: {why}", master.name()));
                let client = self.fleet.client_of(vec![master.at(API_PORT)]).map_err(failed)?;
                self.compare(&client, master, &samples).await.map_err(|error| failed(error.to_string()))
            };
            let difference = self.eventually(LIVENESS_TIME_MAX, compare).await?;
            difference
                .map_or(Ok(()), |story| Err(Violation::new(HISTORY, format!("on {}, {story}", master.name()))))?;
        }
        let member = masters.first().and_then(|master| self.site.members.all().remove(master.name()));
        if let Some((member, Sample { revision, .. })) = member.zip(newest).filter(|_| random.chance(COMPACT_PERCENT)) {
            // It may have been compacted that far already.
            drop(member.kv.compact(pb::CompactionRequest { revision, physical: false }).await);
        }
        Ok(())
    }

    /// The first difference. A master may refuse only a revision before its history, or in a gap that it reports.
    async fn compare(&self, client: &Client, master: &Machine, samples: &[Sample]) -> ClientResult<Option<String>> {
        let reach: Reach = client.call(Method::GET, "/history", None).await?;
        let (mut writes, mut gaps, mut below) = (Vec::new(), Vec::new(), Some(reach.newest.revision + 1));
        while let Some(revision) = below {
            let path = format!("/history/changes?namespace=default&resource=configmaps&status=true&below={revision}");
            let page: Changes = client.call(Method::GET, &path, None).await?;
            writes.extend(page.items.into_iter().map(|change| (change.name, change.at.revision)));
            gaps.extend(page.gap.map(|(first, last)| first..=last));
            below = page.next.map(|next| next.revision);
        }
        let is_covered =
            |revision: i64| revision > reach.oldest.revision && !gaps.iter().any(|gap| gap.contains(&revision));
        let compacted = self.site.members.all().get(master.name()).map_or(0, |member| member.mvcc.compacted_revision());
        for Sample { revision, resource, objects } in samples {
            let path = format!("/history/{revision}/api/v1/namespaces/default/{resource}");
            let list: Value = match client.call(Method::GET, &path, None).await {
                Err(error) if error.is_gone() && !is_covered(*revision) => {
                    self.site.shared.saw("history_refused");
                    continue;
                }
                // Its key has been retired.
                Err(error) if error.to_string().contains("is encrypted with the key") => continue,
                list => list?,
            };
            let shown = list["items"].as_array().into_iter().flatten().map(|object| {
                let revision = meta::resource_version(object).parse().unwrap_or_default();
                (meta::name(object).to_owned(), (revision, labels(resource, object)))
            });
            let shown = Objects::from_iter(shown);
            if shown != *objects {
                return Ok(Some(format!("the {resource} at revision {revision} are {shown:?}, and were {objects:?}")));
            }
            let mut own = objects
                .iter()
                .map(|(name, (revision, _))| (name.clone(), *revision))
                .filter(|_| *resource == "configmaps");
            if let Some(write) = own.find(|write| is_covered(write.1) && !writes.contains(write)) {
                return Ok(Some(format!("the changes of ConfigMaps lack {write:?}")));
            }
            self.site.shared.saw(if *revision < compacted { "history_compacted_views" } else { "history_views" });
        }
        Ok(None)
    }
}
