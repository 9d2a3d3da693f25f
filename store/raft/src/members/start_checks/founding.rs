//! The first start of a founder: a cluster is founded once.

use std::collections::BTreeMap;

use keelstone_env::bug::{self, Bug};

use super::poll;
use crate::{
    RaftError,
    core::Core,
    members::{
        describe::Description,
        formation::{Answer, Verdict, cluster_exists, judge, objection},
    },
    model::trace::Event,
    types::StoredMembership,
};

/// Waits until it is sure that this founder never took part before. False if the others have founded the cluster already.
pub(super) async fn may_found(core: &Core) -> Result<bool, RaftError> {
    let config = &core.config;
    let is_careful = !bug::planted(Bug::FoundsAgain);
    let witnesses = if is_careful { &config.witnesses[..] } else { &[] };
    if is_careful && config.members.len() == 1 {
        tokio::time::sleep(config.founding_delay).await;
    }
    poll("the others to form the cluster", || async move {
        let (founders, witnesses) = tokio::join!(core.describe_others(), core.describe_hosts(witnesses, false));
        let answers: BTreeMap<u64, Answer> = founders.iter().map(|(id, found)| (*id, answer(core, found))).collect();
        let mut members = witnesses.iter().filter(|found| !found.is_new);
        let caller = core.foreign_caller().filter(|_| is_careful);
        let veto = members.find_map(|found| objection(config.cluster_id, &answer(core, found)));
        if let Some(why) = veto.or(caller.map(cluster_exists)) {
            return Err(RaftError::Fatal(why));
        }
        match judge(config.cluster_id, config.members.len(), &answers) {
            Verdict::TakePart if answers.values().all(|answer| answer.is_new) => {
                core.trace.did(|| Event::Founds {
                    founders: config.members.len(),
                    reports: founders.iter().map(|(id, found)| (*id, found.traced())).collect(),
                });
                Ok(Some(true))
            }
            Verdict::TakePart => Ok(Some(false)),
            Verdict::Refuse(why) => Err(RaftError::Fatal(why)),
            Verdict::Wait => Ok(None),
        }
    })
    .await
}

fn answer(core: &Core, found: &Description) -> Answer {
    let level = |of: &StoredMembership| of.membership().get_node(&core.config.id).map(|info| info.level);
    let applied = level(&found.membership);
    Answer {
        cluster_id: found.cluster_id,
        is_new: found.is_new,
        lists_this_member: applied.is_some(),
        // A member whose log has the entry may not have heard yet that it is committed.
        knows_this_member: applied.max(level(&found.logged)) > Some(0),
    }
}
