//! The masters are upgraded one by one, and at each step holders of both releases are lost.

use super::{Kind, Mixed};
use crate::{
    failure::{Failure, Outcome},
    machines::Fault,
};

impl Mixed {
    pub async fn upgrade(&mut self) -> Outcome<()> {
        self.report.chapter("One master is new");
        self.upgrade_one_except("").await?;
        for fault in [Fault::Kill, Fault::Freeze] {
            // The new one first: an old successor keeps what the new holder has noted in the Lease.
            let new = self.hand_leases_to(Kind::New).await?;
            self.lose_master(fault, &new).await?;
            let old = self.hand_leases_to(Kind::Old).await?;
            self.lose_master(fault, &old).await?;
        }

        self.report.chapter("Two masters are new");
        let old = self.hand_leases_to(Kind::Old).await?;
        self.upgrade_one_except(&old).await?;
        self.lose_master(Fault::Kill, &old).await?;
        for fault in [Fault::Kill, Fault::Freeze] {
            let new = self.hand_leases_to(Kind::New).await?;
            self.lose_master(fault, &new).await?;
        }

        self.report.chapter("All masters are new");
        self.upgrade_one_except("").await?;
        let new = self.hand_leases_to(Kind::New).await?;
        self.lose_master(Fault::Kill, &new).await
    }

    async fn upgrade_one_except(&mut self, kept: &str) -> Outcome<()> {
        let old = self.machines.layout.programs.keys().find(|master| *master != kept).cloned();
        let master = old.ok_or_else(|| Failure::impossible("no old master is left"))?;
        self.report.does(format!("{master} is stopped, and started with the new program"));
        self.machines.stop(&master).await?;
        self.machines.layout.programs.remove(&master);
        self.machines.start_host(&master).await?;
        self.machines.come_to_rest().await;
        self.holders("").await.map(drop)
    }

    /// The store's leader has the best evidence that a master is gone, and so is the one that could take its Lease early.
    pub async fn let_a_new_survivor_lead_the_store(&self, victim: &str) -> Outcome<()> {
        let leader = self.machines.store_leader().await?.master;
        let new = self.machines.masters.iter().find(|master| *master != victim && self.kind_of(master) == Kind::New);
        let Some(new) = new.filter(|new| **new != leader) else { return Ok(()) };
        let header = self.machines.store(new)?.status().await.ok().and_then(|status| status.header);
        let id = header.ok_or_else(|| Failure::broken(format!("the member {new} does not answer")))?.member_id;
        let moved = self.machines.store(&leader)?.move_leader(id).await;
        moved
            .error()
            .map_or(Ok(()), |error| Err(Failure::broken(format!("{leader} does not hand the store to {new}: {error}"))))
    }
}
