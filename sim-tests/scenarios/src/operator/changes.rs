//! Members are added, removed and replaced. Each command is tried once and may be broken off; the next act meets what it has
//! left, or the next repair finishes it.

use std::time::Duration;

use keelstone_env::Random;

use super::{
    HOSTS,
    admin::{Admin, COMMAND_TIME_MAX, MEMBERS_MIN, flags},
};
use crate::member::peer_url;

/// A command that is broken off runs for so long at most; a whole one takes about as long.
const BROKEN_OFF_MS_MAX: u64 = 80;

impl Admin {
    /// A host joins. Its unit may start too early, with the folder of an earlier member, or not at all.
    pub async fn add(&mut self) {
        if self.wanted.len() == HOSTS.len() {
            self.remove().await;
        }
        let spare: Vec<String> =
            HOSTS.map(str::to_owned).into_iter().filter(|host| !self.wanted.contains(host)).collect();
        let host = &self.shuffled(&spare).swap_remove(0);
        self.wanted.push(host.clone());
        self.wanted.sort();
        let starts_early = !self.trusted.contains(host) && self.random.chance(50);
        if starts_early {
            self.machines.allow_refusal(host);
            self.machines.start(host, flags(host, &self.wanted, self.random.chance(50))).await;
            tokio::time::sleep(self.pause).await;
            self.machines.stop(host).await;
        }
        let as_learner = self.random.chance(30);
        self.ask(self.draw_time_max(), async |admin| admin.add(host, &peer_url(host), as_learner).await).await;
    }

    /// A member is removed while its unit runs on. A cluster of three gets another host in its place.
    pub async fn remove(&mut self) {
        let host = &self.victim();
        if self.wanted.len() == MEMBERS_MIN {
            let spare = HOSTS.into_iter().find(|host| !self.wanted.iter().any(|wanted| wanted == host));
            self.wanted.extend(spare.map(str::to_owned));
            self.wanted.sort();
        }
        self.wanted.retain(|wanted| wanted != host);
        self.machines.allow_refusal(host);
        self.ask(self.draw_time_max(), async |admin| admin.remove(admin.find(host).await?.id).await).await;
        tokio::time::sleep(self.pause).await;
    }

    /// A member is replaced while its unit runs on, by `member replace` or as `keelstone machines` does it.
    pub async fn replace(&mut self) {
        let host = &self.victim();
        self.machines.allow_refusal(host);
        match self.random.chance(50) {
            true => self.ask(self.draw_time_max(), async |admin| admin.replace(host, None).await.map(drop)).await,
            false => self.ask(self.draw_time_max(), async |admin| admin.join(host, &peer_url(host)).await).await,
        };
        tokio::time::sleep(self.pause).await;
    }

    fn draw_time_max(&self) -> Duration {
        match self.random.chance(40) {
            true => Duration::from_millis(self.random.below(BROKEN_OFF_MS_MAX)),
            false => COMMAND_TIME_MAX,
        }
    }
}
