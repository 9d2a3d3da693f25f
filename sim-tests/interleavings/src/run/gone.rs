//! The last step of a run: nobody reports a member that runs, and the leader reports one that was killed.

use std::time::Duration;

use keelstone_checkers::Violation;
use tokio::{sync::mpsc, time::timeout};

use super::World;

const INVARIANT: &str = "the gone are reported";
/// Longer than the silence after which a member counts as gone.
const ALIVE_TIME: Duration = Duration::from_millis(1_200);
/// Room for an election by the timers, with a split vote.
const REPORT_TIME_MAX: Duration = Duration::from_secs(3);

impl World {
    pub(super) async fn check_gone(&self) -> Result<(), Violation> {
        let at = (self.seed % self.load.founders) as usize;
        let victim = &self.members[at];
        let (Some(id), Some(life)) = (victim.id(), victim.life()) else { return Ok(()) };
        // Of two voters one is no quorum.
        if life.node.status().voters.len() < 3 {
            return Ok(());
        }
        let (report, mut reports) = mpsc::channel(self.members.len());
        for member in &self.members {
            let (report, name) = (report.clone(), member.name.clone());
            member.hand_in(Box::new(move |life| {
                Box::pin(async move {
                    life.node.wait_gone(id).await;
                    // The first report ends the check.
                    let _ = report.send(name).await;
                })
            }));
        }
        if let Ok(Some(name)) = timeout(ALIVE_TIME, reports.recv()).await {
            return Err(Violation::new(INVARIANT, format!("{name} reports {}, which runs", victim.name)));
        }
        self.faults.stop(at);
        let story = format!("nobody reports {} within {REPORT_TIME_MAX:?} of its kill", victim.name);
        timeout(REPORT_TIME_MAX, reports.recv()).await.map(drop).map_err(|_| Violation::new(INVARIANT, story))
    }
}
