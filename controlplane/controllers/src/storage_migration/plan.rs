use k8s_openapi::{
    api::storagemigration::v1::StorageVersionMigration,
    apimachinery::pkg::apis::meta::v1::{Condition, Time},
    jiff::Timestamp,
};

/// The verbs without which nothing can be written again.
pub const VERBS: [&str; 5] = ["create", "delete", "list", "patch", "update"];

/// How far a migration is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage<'a> {
    /// Objects that are written, of all of them.
    Running(usize, usize),
    Succeeded,
    Failed(&'a str),
}

pub fn has_ended(migration: &StorageVersionMigration) -> bool {
    let conditions = migration.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.into_iter().any(|c| matches!(c.type_.as_str(), "Succeeded" | "Failed") && c.status == "True")
}

/// The conditions of a migration at this stage, in the words of Kubernetes.
pub fn conditions(known: &[Condition], stage: Stage<'_>, now: Timestamp) -> Vec<Condition> {
    let (kind, reason, message) = match stage {
        Stage::Running(_, 0) => ("Running", "MigrationRunning", "The migration is running".to_owned()),
        Stage::Running(done, all) if done < all => {
            let message = format!("The migration is running, {}/{all} objects not yet migrated", all - done);
            ("Running", "MigrationRunning", message)
        }
        Stage::Running(_, all) => {
            ("Running", "MigrationRunning", format!("The migration is running, {all} objects verified migrated"))
        }
        Stage::Succeeded => ("Succeeded", "StorageVersionMigrationSucceeded", "Migration completed".to_owned()),
        Stage::Failed(why) => {
            let message = format!("migration encountered unhandled error: {why}");
            ("Failed", "StorageVersionMigrationFailed", message)
        }
    };
    with(known, kind, reason, message, now)
}

/// The conditions of a migration that has written all objects and cannot succeed yet.
pub(super) fn waiting(known: &[Condition], why: &str, now: Timestamp) -> Vec<Condition> {
    with(known, "Running", "MigrationRunning", format!("The migration will be repeated: {why}"), now)
}

fn with(known: &[Condition], kind: &str, reason: &str, message: String, now: Timestamp) -> Vec<Condition> {
    let before = known.iter().find(|condition| condition.type_ == kind && condition.status == "True");
    let condition = Condition {
        last_transition_time: before.map_or(Time(now), |before| before.last_transition_time.clone()),
        message,
        observed_generation: None,
        reason: reason.to_owned(),
        status: "True".to_owned(),
        type_: kind.to_owned(),
    };
    let others = known.iter().filter(|condition| condition.type_ != kind).cloned();
    others.chain([condition]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_tell_how_far_a_migration_is() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let mut known = Vec::new();
        let mut said = Vec::new();
        let stages = [Stage::Running(0, 0), Stage::Running(1, 3), Stage::Running(3, 3), Stage::Succeeded];
        for (second, stage) in (0..).zip(stages) {
            known = conditions(&known, stage, at(second));
            said.push(known.last().unwrap().message.clone());
        }
        assert_eq!(
            said,
            [
                "The migration is running",
                "The migration is running, 2/3 objects not yet migrated",
                "The migration is running, 3 objects verified migrated",
                "Migration completed"
            ]
        );
        let times: Vec<i64> = known.iter().map(|condition| condition.last_transition_time.0.as_second()).collect();
        assert_eq!(times, [0, 3]);
    }
}
