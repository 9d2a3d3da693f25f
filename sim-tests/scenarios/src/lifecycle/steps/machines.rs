//! Machines come, go, move, and get old disks.

use std::time::Duration;

use keelstone_checkers::{Violation, restored::Moment};
use keelstone_env::Random;
use keelstone_lifecycle::{
    Role,
    master::MasterKeys,
    operations::{self, JoinRequest, Wanted, default_ttl},
    plan::PlanRequest,
    record::Revoked,
};
use serde_json::json;
use tokio::time::sleep;

use crate::{
    constants::LIVENESS_TIME_MAX,
    lifecycle::{
        COMMANDS, MASTERS, SPARE, VIRTUAL_IP, WORKERS, address,
        machine::Machine,
        now,
        operator::{Checked, Operator},
        shell::Shell,
        stolen::Stolen,
        user::SECRETS,
    },
};

pub const CERTIFICATE_LIFETIME_S: i64 = 365 * 24 * 3_600;
const MASTERS_MAX: usize = 3;
/// How often a join follows the advice of its errors.
const ADVICE_MAX: usize = 4;
/// Machines that move get the addresses after this one.
const NEW_ADDRESSES_FROM: u8 = 100;
/// How long a clone runs, and how long the cluster goes on after an image was taken.
const WHILE: Duration = Duration::from_secs(5);

impl Operator {
    pub(super) async fn found(&mut self) -> Checked {
        self.begin_faults().await;
        let (first, knobs) = (self.fleet.machines[MASTERS[0]].clone(), self.site.plan.knobs.clone());
        let virtual_ip = (knobs.virtual_ip > 0).then_some(VIRTUAL_IP);
        let init = async move |shell: &Shell| {
            let network = PlanRequest::default();
            let keys = operations::init(shell, &Wanted::default(), network, virtual_ip, CERTIFICATE_LIFETIME_S).await?;
            Ok(keys.pki.read(keelstone_lifecycle::layout::RECOVERY_KEY)?)
        };
        self.memory.recovery_key = self.insist(&first, "init", init).await?;
        self.fleet.set(&first, Some(Role::Master));
        self.need(Role::Master, knobs.masters as usize).await?;
        self.need(Role::Worker, 1).await?;
        // The user never changes these, so only a migration gives them a new key.
        for name in ["still-1", "still-2"] {
            let create =
                async || self.ask(async |client| SECRETS.apply(client, name, json!({"write": "0"}), 0).await).await;
            self.eventually(LIVENESS_TIME_MAX, create).await?;
            self.ledger.borrow_mut().eras[0].base.insert(format!("secrets/{name}"), 0);
        }
        Ok(())
    }

    /// The machines for this role that are not in the cluster.
    pub(super) fn outside(&self, role: Role) -> Vec<Machine> {
        let names = if role == Role::Master { &MASTERS[..] } else { &WORKERS[..] };
        let free = names.iter().filter(|name| self.fleet.role_of(name).is_none());
        free.map(|name| self.fleet.machines[name].clone()).collect()
    }

    /// Lets machines join until the cluster has `count` with this role.
    pub(super) async fn need(&mut self, role: Role, count: usize) -> Checked {
        let missing = count.saturating_sub(self.fleet.with(role).len());
        for machine in self.outside(role).into_iter().take(missing) {
            self.join(&machine, role).await?;
        }
        Ok(())
    }

    /// One more machine joins, or one that has joined repeats its command.
    pub(super) async fn grow(&mut self) -> Checked {
        self.begin_faults().await;
        let role = self.pick(&[Role::Master, Role::Worker]);
        let (inside, outside) = (self.fleet.with(role), self.outside(role));
        let machine = self.pick(if outside.is_empty() || inside.len() >= MASTERS_MAX { &inside } else { &outside });
        self.join(&machine, role).await
    }

    pub async fn join_line(&self, role: Role) -> Checked<JoinRequest> {
        let token = async move |shell: &Shell| {
            operations::join_line(&MasterKeys::installed(shell.env())?, role, default_ttl(role)).await
        };
        self.insist(&self.fleet.with(Role::Master)[0], "token", token).await
    }

    pub async fn join(&mut self, machine: &Machine, role: Role) -> Checked {
        let (taken, mut last) = (format!("`keelstone remove {}`", machine.name()), String::new());
        for _ in 0..ADVICE_MAX {
            let (line, wanted) = (self.join_line(role).await?, Wanted::new(None, Some(machine.address())));
            let join = async move |shell: &Shell| operations::join(shell, &wanted, &line).await.map(drop);
            match self.insist_unless(machine, "join", &[&taken, "`keelstone token"], join).await? {
                Ok(()) => {
                    self.fleet.set(machine, Some(role));
                    return Ok(());
                }
                Err(error) => last = error,
            }
            if last.contains(&taken) {
                self.remove(machine.name()).await?;
            }
        }
        Err(Violation::new(COMMANDS, format!("join on {}: {last}", machine.name())))
    }

    /// Returns whether the command has claimed to revoke all of the machine's certificates.
    pub async fn remove(&mut self, name: &str) -> Checked<bool> {
        self.fleet.set(&self.fleet.machines[name], None);
        let (master, own) = (self.pick(&self.fleet.with(Role::Master)), name.to_owned());
        let remove = async move |shell: &Shell| operations::remove(shell, &own, true).await;
        Ok(match self.insist_unless(&master, &format!("remove {name}"), &["has no machine"], remove).await? {
            Ok(removed) if removed.revoked == Revoked::All => true,
            // A repetition cannot know. Otherwise only a restore or a roll-back makes the record lose certificates.
            _ => self.ledger.borrow().era() == 0,
        })
    }

    /// A machine is removed, while it runs or after it is lost. Its successor may have its disk.
    pub(super) async fn leave(&mut self) -> Checked {
        self.begin_faults().await;
        let masters = self.fleet.with(Role::Master).len();
        let role = if masters > 1 { self.pick(&[Role::Master, Role::Worker]) } else { Role::Worker };
        let machine = self.pick(&self.fleet.with(role));
        self.retire(&machine, role, role == Role::Worker || masters > 2).await
    }

    pub(super) async fn retire(&mut self, machine: &Machine, role: Role, may_be_lost: bool) -> Checked {
        let stolen = Stolen::disk(machine, role);
        if may_be_lost && self.random.chance(50) {
            machine.replace().await;
        }
        if self.remove(machine.name()).await? {
            self.memory.stolen.push(stolen);
        }
        // Before it joins again: on its own machine a removed secret may still name the machine, together with a token.
        self.end_faults().await;
        self.try_stolen().await?;
        match self.fleet.with(role).is_empty() || self.random.chance(50) {
            true => self.join(machine, role).await?,
            false => machine.replace().await,
        }
        Ok(())
    }

    /// A machine boots with another address.
    pub(super) async fn change_address(&mut self) -> Checked {
        self.begin_faults().await;
        let (machine, role) = self.pick(&self.fleet.all());
        let masters = self.fleet.with(Role::Master).len();
        if role == Role::Master && masters == 2 {
            // The other one alone has no quorum to note the address.
            self.need(Role::Master, MASTERS_MAX).await?;
        }
        machine.switch_off().await;
        self.site.lan.attach(machine.name(), address(NEW_ADDRESSES_FROM + self.memory.next()));
        machine.switch_on().await;
        if role == Role::Worker || masters > 1 {
            self.fleet.set(&machine, None);
            return self.join(&machine, role).await;
        }
        let wanted = Wanted::new(None, Some(machine.address()));
        let init = async move |shell: &Shell| {
            operations::init(shell, &wanted, PlanRequest::default(), None, CERTIFICATE_LIFETIME_S).await.map(drop)
        };
        // An operator who has lost the connection does not know that the first one succeeded.
        for _ in 0..2 {
            self.insist(&machine, "init --address", init.clone()).await?;
        }
        match self.site.plan.knobs.virtual_ip {
            0 => self.rejoin_workers().await,
            _ => Ok(()),
        }
    }

    pub(super) async fn rejoin_workers(&mut self) -> Checked {
        for worker in self.fleet.with(Role::Worker) {
            self.join(&worker, Role::Worker).await?;
        }
        Ok(())
    }

    /// A copy of a machine's disk boots at another address while the machine runs, and somebody runs `join` on it.
    pub(super) async fn clone_disk(&mut self) -> Checked {
        self.begin_faults().await;
        let ((original, role), clone) = (self.pick(&self.fleet.all()), self.fleet.machines[SPARE].clone());
        clone.put_image(&original.image()).await;
        clone.switch_on().await;
        sleep(WHILE).await;
        let line = self.join_line(role).await?;
        let join = async move |shell: &Shell| operations::join(shell, &Wanted::default(), &line).await.map(drop);
        if self.insist_unless(&clone, "join", &["no longer has that address"], join).await?.is_ok() {
            return Err(Violation::new(COMMANDS, format!("a clone has taken the place of {}", original.name())));
        }
        clone.replace().await;
        Ok(())
    }

    /// A worker, a master or all masters boot from snapshots of their virtual machines. A master then forgets votes and
    /// writes, which Raft does not survive together with other faults: these strike before.
    pub(super) async fn roll_back(&mut self) -> Checked {
        let (masters, role) = (self.fleet.with(Role::Master), self.pick(&[Role::Master, Role::Master, Role::Worker]));
        let is_all = role == Role::Master && (masters.len() < MASTERS_MAX || self.random.chance(50));
        let victims = if is_all { masters } else { vec![self.pick(&self.fleet.with(role))] };
        let (complete_until, mut images) = (now(), Vec::new());
        for victim in &victims {
            images.push(victim.image());
            sleep(Duration::from_millis(self.random.below(1_500))).await;
        }
        let moment = Moment { complete_until, nothing_after: now() };
        self.begin_faults().await;
        let has_rotated = !is_all && self.random.chance(30);
        if has_rotated {
            self.rotate(false).await?;
        }
        self.checkpoint().await?;
        self.silence_user().await;
        for (victim, image) in victims.iter().zip(&images) {
            victim.put_image(image).await;
        }
        if is_all {
            self.site.members.roll_back();
            // No member can know which revisions it has handed out since its snapshot.
            self.ledger.borrow_mut().acknowledged.clear();
            self.ledger.borrow_mut().samples.clear();
        }
        for victim in &victims {
            victim.switch_on().await;
        }
        if is_all {
            let era = self.ledger.borrow().era();
            self.memory.last_restore = None;
            // The member with the newest disk may serve its own state until it is repaired.
            self.eventually(LIVENESS_TIME_MAX, async || self.site.members.are_equal_again(victims.len())).await?;
            self.begin_era(era, moment).await?;
        }
        self.ledger.borrow_mut().is_resting = false;
        match (has_rotated, role) {
            (true, Role::Worker) => self.join(&victims[0], role).await?,
            (true, Role::Master) => {
                // So that tokens and kubeconfigs come from the others.
                self.fleet.set(&victims[0], Some(role));
                self.memory.rolled_back.insert(victims[0].name().to_owned());
            }
            (false, _) => {}
        }
        sleep(WHILE).await;
        Ok(())
    }
}
