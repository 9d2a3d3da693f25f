//! How machines join, move and leave.

use std::{collections::BTreeMap, net::IpAddr};

use ipnet::IpNet;

use super::{Enrolment, Issued, Record, tickets::Ticket};
use crate::{
    Error, Identity, Role, hash,
    plan::{self, Machine, PlanRequest},
    refuse,
};

/// What a master knows about a call of a machine that wants to join.
pub(crate) struct Caller<'a> {
    pub token: Option<&'a str>,
    /// The address from which the call came.
    pub source: IpAddr,
    pub now: i64,
    /// The pod CIDRs of the API's Nodes, by their names. After a restore of an older backup the record lacks some of them.
    pub nodes: &'a BTreeMap<String, IpNet>,
}

/// Which certificates of a removed machine are revoked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Revoked {
    All,
    /// It may have others, which only a rotation of the CAs invalidates.
    Listed,
}

impl Record {
    fn has_secret_of(&self, who: &Identity) -> bool {
        let known = self.machines.get(&who.machine.name);
        known.is_some_and(|known| who.secrets().any(|secret| hash(secret) == known.secret_hash))
    }

    /// Whether the machine has joined, under this name and address and in this role.
    pub(crate) fn knows(&self, who: &Identity) -> bool {
        self.has_secret_of(who) && self.find(&who.machine.name) == Some((who.machine.clone(), who.role))
    }

    /// Takes over the next secret of a machine that the record knows. Returns whether it has one.
    pub(crate) fn replace_secret(&mut self, who: &Identity) -> bool {
        let found = self.machines.get_mut(&who.machine.name).zip(who.next_secret.as_ref());
        found.map(|(known, next)| known.secret_hash = hash(next)).is_some()
    }

    /// Whether an admitted machine is given the record and the recovery key. A master's secret counts only until its first
    /// start: afterwards it would let any old copy of its directory fetch the keys of all later rotations.
    pub(crate) fn gives_keys(&self, who: &Identity, caller: &Caller<'_>) -> bool {
        let is_new = self.machines.get(&who.machine.name).is_some_and(|known| known.step == 0);
        let has_token = caller.token.is_some_and(|token| self.check_token(token, Role::Master, caller.now).is_ok());
        who.role == Role::Master && (is_new || has_token)
    }

    /// Lets a machine in, unless it is in already, or gives a worker its new address.
    pub(crate) fn admit(&mut self, who: &Identity, caller: &Caller<'_>) -> Result<(), Error> {
        let name = &who.machine.name;
        if let Some(ticket) = caller.token.filter(|token| Ticket::is_in(token)) {
            return self.admit_by_ticket(who, ticket, caller);
        }
        if self.knows(who) {
            return Ok(());
        }
        let Some(token) = caller.token else {
            return refuse(format!(
                "{name} is no longer in the cluster: run the command that `keelstone token` prints on a master; the \
                 machine keeps its data"
            ));
        };
        self.check_token(token, who.role, caller.now)?;
        let known = self.find(name);
        let moves = who.role == Role::Worker
            && self.has_secret_of(who)
            && known.as_ref().is_some_and(|(_, role)| *role == who.role);
        if let Some((other, role)) = known.filter(|_| !moves) {
            return refuse(format!(
                "the cluster has a {role} {name} at {}: pass another --name, or run `keelstone remove {name}` on a master",
                other.address
            ));
        }
        self.check_room()?;
        self.check_names(&who.machine, who.role, Some(caller.source))?;
        self.check_no_kubelet_is(&who.machine)?;
        match who.role {
            Role::Master => {
                self.change_plan(PlanRequest { masters: vec![who.machine.clone()], ..PlanRequest::default() })?
            }
            Role::Worker => self.place_worker(&who.machine, caller.nodes)?,
        }
        if moves {
            self.replace_secret(who);
            // They name an address that another machine may get.
            return self.revoke_listed(name, caller.now);
        }
        self.enrol(who);
        if caller.nodes.contains_key(name) {
            self.doubt_list(name, caller.now);
        }
        Ok(())
    }

    /// A new worker keeps the pod CIDR of its Node if it can, and otherwise gets one that no Node has.
    pub(super) fn place_worker(&mut self, worker: &Machine, nodes: &BTreeMap<String, IpNet>) -> Result<(), Error> {
        let (plan, mut taken_ranges) = (&self.settings.plan, self.kubelet_ranges());
        taken_ranges.extend(nodes.iter().filter(|(name, _)| **name != worker.name).map(|(_, range)| *range));
        let is_free = |range: &&IpNet| {
            plan.cluster_cidr.contains(*range)
                && !taken_ranges.contains(range)
                && plan.nodes.iter().all(|other| other.pod_cidr != **range)
        };
        let kept = nodes.get(&worker.name).filter(is_free).filter(|_| plan.worker(&worker.name).is_err()).copied();
        self.change_plan(PlanRequest { workers: vec![worker.clone()], taken_ranges, ..PlanRequest::default() })?;
        if let Some((new, range)) = self.settings.plan.nodes.last_mut().zip(kept) {
            new.pod_cidr = range;
        }
        Ok(())
    }

    /// Gives a master the address at which it runs now. Nothing changes for a machine that is no master.
    pub(crate) fn move_master(&mut self, master: &Machine) -> Result<(), Error> {
        if !self.find(&master.name).is_some_and(|(known, role)| role == Role::Master && known != *master) {
            return Ok(());
        }
        self.check_names(master, Role::Master, None)?;
        self.check_no_kubelet_is(master)?;
        self.change_plan(PlanRequest { masters: vec![master.clone()], ..PlanRequest::default() })
    }

    pub(super) fn enrol(&mut self, who: &Identity) {
        let enrolment =
            Enrolment { secret_hash: hash(who.next_secret.as_ref().unwrap_or(&who.secret)), ..Enrolment::default() };
        self.machines.insert(who.machine.name.clone(), enrolment);
    }

    pub(super) fn change_plan(&mut self, request: PlanRequest) -> Result<(), Error> {
        let change = plan::join_with(Some(self.settings.plan.clone()), request, &self.config());
        let mut plan = change.map_err(Error::Refused)?.plan;
        // Certificates are revoked here, and no master founds a cluster: these lists would only grow.
        (plan.removed_workers, plan.joining) = Default::default();
        self.settings.plan = plan;
        Ok(())
    }

    pub(super) fn revoke_listed(&mut self, name: &str, now: i64) -> Result<(), Error> {
        let listed = self.machines.get_mut(name).map(|known| std::mem::take(&mut known.certificates));
        self.keys.revoke(&Vec::<Issued>::from_iter(listed.unwrap_or_default()), now)
    }

    /// Notes that the machine may have got certificates until now that the record does not list.
    fn doubt_list(&mut self, name: &str, now: i64) {
        self.note_unlisted(name, now + self.settings.certificate_lifetime_s);
    }

    /// Notes that the machine may have certificates that last until then and are not listed.
    pub(crate) fn note_unlisted(&mut self, name: &str, until_unix_s: i64) {
        if let Some(known) = self.machines.get_mut(name) {
            known.unlisted_until_unix_s = known.unlisted_until_unix_s.max(Some(until_unix_s));
        }
    }

    /// Takes a machine out, if it is in, and revokes its certificates.
    pub(crate) fn remove(&mut self, name: &str, now: i64) -> Result<Revoked, Error> {
        if let Some(kubelet) = self.kubelets.as_mut().and_then(|all| all.remove(name)) {
            return self.keys.revoke(&Vec::from_iter(kubelet.certificates), now).map(|()| Revoked::All);
        }
        let Some((_, role)) = self.find(name) else { return Ok(Revoked::Listed) };
        if role == Role::Master && self.settings.plan.masters.len() == 1 {
            return refuse(format!("{name} is the last master: let another one join first"));
        }
        self.change_plan(PlanRequest { removed: vec![name.to_owned()], ..PlanRequest::default() })?;
        let known = self.machines.remove(name).unwrap_or_default();
        // After a clock jump, 0.2.0 lists nothing for a machine that runs.
        let has_lost_all = known.step > 0 && known.certificates.is_empty();
        let is_complete = !has_lost_all && known.unlisted_until_unix_s.is_none_or(|until| until < now);
        self.keys.revoke(&Vec::from_iter(known.certificates), now)?;
        Ok(if is_complete { Revoked::All } else { Revoked::Listed })
    }

    /// Makes `master` the only one, for a restore. The other masters' certificates stay valid, so that they can learn from the
    /// restored master that their cluster has been replaced.
    pub(crate) fn keep_only(&mut self, master: &Identity, now: i64) -> Result<(), Error> {
        if self.find(&master.machine.name).is_some_and(|(_, role)| role == Role::Worker) {
            return refuse(format!("{} is the name of a worker: pass another --name", master.machine.name));
        }
        self.check_names(&master.machine, Role::Master, None)?;
        self.check_no_kubelet_is(&master.machine)?;
        let mut lost: Vec<String> = self.settings.plan.masters.iter().map(|lost| lost.name.clone()).collect();
        self.machines.retain(|name, _| !lost.contains(name));
        lost.retain(|name| *name != master.machine.name);
        self.change_plan(PlanRequest {
            masters: vec![master.machine.clone()],
            removed: lost,
            ..PlanRequest::default()
        })?;
        self.enrol(master);
        // The backup may be older than a renewal.
        for machine in self.settings.plan.machines() {
            self.doubt_list(&machine.name, now);
        }
        self.drop_tokens();
        Ok(())
    }
}
