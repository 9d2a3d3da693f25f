//! Validates each run against the model (docs/concepts/model.md).

use keelstone_backup::constants::EPOCH_REVISIONS;
use keelstone_checkers::{Event, Violation, objects::Change};
use keelstone_model::trace;
use keelstone_raft::model::trace::{Event as MemberEvent, Process};

use crate::{
    Report,
    faults::{self, Act, Disk, Kind, Step},
    leaders::Leaders,
};

/// The faults after which a member may lack what it has acknowledged, and cannot know. With the last two, a clone may have
/// taken its place while it was down.
const SILENT_LOSSES: [Kind; 6] = [
    Kind::Process(faults::Process::LyingSync),
    Kind::Disk(Disk::BitFlip),
    Kind::Disk(Disk::Misdirect),
    Kind::Step(Step::RollBack),
    Kind::Step(Step::CloneDisk),
    Kind::Act(Act::StartTwice),
];

/// Adds the model's verdict to that of the other checkers. Theirs comes first, because it says what a client has seen.
pub fn validate(
    ended: Result<(), Violation>,
    events: &[(Process, MemberEvent)],
    lease_steps: Result<u64, Violation>,
    report: &mut Report,
) -> Result<(), Violation> {
    let disks_may_lie = SILENT_LOSSES.iter().any(|fault| report.faults.contains_key(fault.name()));
    let validated = trace::check_members(events, disks_may_lie).and_then(|members| {
        let counts = [("model_steps", members.steps + lease_steps?), ("model_cut_short", members.cut_short)];
        report.seen.extend(counts.into_iter().filter(|(_, count)| *count > 0));
        Ok(())
    });
    match (ended, validated) {
        (Err(first), Err(second)) => Err(Violation::new(first.invariant, format!("{}\nalso {second}", first.story))),
        (ended, validated) => ended.and(validated),
    }
}

/// Validates the Leases up to the first restore, which sets them back.
pub fn check_leases(leaders: &Leaders, log: &[Event], changes: &[Change]) -> Result<u64, Violation> {
    let log = &log[..log.partition_point(|event| event.revision < EPOCH_REVISIONS)];
    let changes = &changes[..changes.partition_point(|change| change.revision < EPOCH_REVISIONS)];
    trace::check_leases(&leaders.fenced_writes(), log, changes, &leaders.taken_early())
}
