//! The certificates of machines: how they are signed and listed, and how a rotation of the CAs goes on.

use std::collections::{BTreeMap, BTreeSet};

use keelstone_env::Random;

use super::{Issued, Record, Settings};
use crate::{Error, Role, pki::Authority, plan::Machine, refuse};

/// The valid certificates of one worker. It gets no more until some have expired, or the CA is rotated.
pub(crate) const CERTIFICATES_MAX: usize = 48;
/// A machine's certificates of so many renewals stay listed even if they seem expired: the clock that says so may be wrong.
pub(super) const RENEWALS_KEPT: usize = 3;

/// Drops expired certificates, those that expired first, while more than `kept` are listed. Returns the last one's expiry.
pub(crate) fn forget_expired(listed: &mut BTreeSet<Issued>, kept: usize, now: i64) -> Option<i64> {
    let mut expired: Vec<Issued> = listed.iter().filter(|issued| issued.not_after_unix_s < now).cloned().collect();
    expired.sort_by_key(|issued| issued.not_after_unix_s);
    expired.truncate(listed.len().saturating_sub(kept));
    listed.retain(|issued| !expired.contains(issued));
    expired.last().map(|issued| issued.not_after_unix_s)
}

impl Record {
    /// Signs a worker's requests, which are named by their files.
    pub(crate) fn sign(
        &mut self,
        worker: &Machine,
        requests: &BTreeMap<String, String>,
        random: &dyn Random,
        now: i64,
    ) -> Result<BTreeMap<String, String>, Error> {
        let mut signed = BTreeMap::new();
        for subject in self.settings_for(&worker.name).subjects(worker, Role::Worker) {
            let Some(request) = requests.get(&subject.file) else { continue };
            // An earlier release may have admitted the worker under a name that is refused now.
            self.check_names(worker, Role::Worker, Some(worker.address))?;
            let chain = self.keys.sign(&subject, request, random, now, self.settings.certificate_lifetime_s)?;
            let issuer = &self.keys.signer(subject.authority).name;
            let valid =
                self.listed(&worker.name).filter(|issued| issued.issuer == *issuer && self.keys.accepts(issued, now));
            if valid.count() >= CERTIFICATES_MAX {
                return refuse(format!(
                    "{} has {CERTIFICATES_MAX} certificates: remove it, and let it join again",
                    worker.name
                ));
            }
            self.report(&worker.name, 0, Issued::of(&chain));
            signed.insert(subject.file, chain);
        }
        Ok(signed)
    }

    /// The certificates that the removal of a machine would revoke.
    pub(crate) fn listed(&self, name: &str) -> impl Iterator<Item = &Issued> + use<'_> {
        self.machines.get(name).into_iter().flat_map(|known| &known.certificates)
    }

    /// Notes that a machine has taken a step of the keys, and has these certificates.
    pub(crate) fn report(&mut self, name: &str, step: u64, certificates: impl IntoIterator<Item = Issued>) {
        if let Some(known) = self.machines.get_mut(name) {
            known.step = known.step.max(step.min(self.keys.step));
            known.certificates.extend(certificates);
        }
    }

    /// The machines that have not taken the present step of the keys.
    pub fn lagging(&self) -> Vec<&str> {
        self.machines.iter().filter(|(_, known)| known.step < self.keys.step).map(|(name, _)| name.as_str()).collect()
    }

    /// What all machines have to do for the present step of a rotation, if one runs.
    pub fn rotation(&self) -> Option<&'static str> {
        self.keys.rotation()
    }

    /// Begins a rotation, unless one runs. Whoever has got hold of the old keys may also have a join token.
    pub(crate) fn begin_rotation(&mut self, random: &dyn Random, now: i64) -> Result<(), Error> {
        self.check_no_kubelets("a kubelet cannot follow a rotation, and must join again after it")?;
        self.drop_tokens();
        self.tickets = None;
        self.keys.begin_rotation(random, now)
    }

    /// Takes a rotation further if it can, and forgets what has expired.
    pub(crate) fn advance(&mut self, random: &dyn Random, now: i64) -> Result<(), Error> {
        let signer = self.keys.signer(Authority::Api).name.clone();
        // The kubelets of an imported cluster are not in the record: only the administrator knows when they can be spared.
        if self.lagging().is_empty() && (self.settings.plan.imported.is_none() || self.rotation().is_some()) {
            self.keys.advance(random, now)?;
        }
        if self.rotation().is_some() {
            self.tickets = None;
        }
        if self.keys.signer(Authority::Api).name != signer {
            // Their join lines have the hash of the old CA, and that CA's certificates are about to become invalid.
            self.drop_tokens();
            self.machines.values_mut().for_each(|known| known.unlisted_until_unix_s = None);
        }
        self.keys.drop_old_token_keys(now);
        self.tokens.retain(|_, token| now < token.expires_unix_s);
        self.forget_certificates(now);
        Ok(())
    }

    fn forget_certificates(&mut self, now: i64) {
        let settings = Settings { plan: self.plan_in_effect(), ..self.settings.clone() };
        let (plan, keys) = (&settings.plan, &self.keys);
        let masters = plan.masters.iter().map(|master| (master, Role::Master));
        for (machine, role) in masters.chain(plan.nodes.iter().map(|worker| (&worker.machine, Role::Worker))) {
            let Some(known) = self.machines.get_mut(&machine.name) else { continue };
            known.certificates.retain(|issued| keys.trusts(issued));
            let kept = RENEWALS_KEPT * settings.subjects(machine, role).len();
            let forgotten = forget_expired(&mut known.certificates, kept, now);
            known.unlisted_until_unix_s = known.unlisted_until_unix_s.max(forgotten);
        }
        for (_, kubelet) in self.kubelets.iter_mut().flatten() {
            kubelet.certificates.retain(|issued| keys.trusts(issued));
            forget_expired(&mut kubelet.certificates, CERTIFICATES_MAX / 2, now);
        }
    }
}
