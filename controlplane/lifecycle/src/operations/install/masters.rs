//! The join services of the masters that a machine with a kit knows.

use std::{net::IpAddr, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use tokio::time::timeout;

use crate::{
    Error, Host, Identity, JOIN_PORT,
    offline::Kit,
    operations::{installation::keys_of, wait::retry},
    protocol::{Call, Welcome, call},
    record::Settings,
};

/// How long the masters have to answer before a machine goes on without them.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// The same for a master that may found the cluster. The others are then usually silent, or lack a quorum.
const FOUNDER_ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

pub(super) struct Masters<'a> {
    host: &'a dyn Host,
    addresses: Vec<IpAddr>,
    pub authorities: String,
    /// The identity that the kit's ticket admits.
    newcomer: Identity,
    ticket: String,
    time_max: Duration,
}

impl<'a> Masters<'a> {
    pub fn new(host: &'a dyn Host, kit: &Kit, own: Option<&Settings>, may_found: bool) -> Self {
        let masters = own.into_iter().chain([&kit.settings]).flat_map(|settings| &settings.plan.masters);
        let mut addresses: Vec<IpAddr> = masters.map(|master| master.address).collect();
        addresses.sort();
        addresses.dedup();
        // After a rotation the machine's own CAs are the newer ones.
        let authorities = keys_of(host, kit.role()).read("ca.crt").unwrap_or_else(|_| kit.authorities.clone());
        let time_max = if may_found { FOUNDER_ANSWER_TIME_MAX } else { ANSWER_TIME_MAX };
        Self { host, addresses, authorities, newcomer: kit.who.clone(), ticket: kit.ticket.clone(), time_max }
    }

    /// The first master that can tell whether the machine may join, and the settings that it would have.
    async fn check(&self, who: &Identity, token: Option<&String>) -> Result<Option<(IpAddr, Settings)>, Error> {
        let message = Call::Check { who: who.clone(), token: token.cloned() };
        let ask = |address: &IpAddr| {
            let (address, message) = (*address, &message);
            async move { (address, call(self.host.env(), &address.to_string(), Some(&self.authorities), message).await) }
        };
        let mut answers: FuturesUnordered<_> = self.addresses.iter().map(ask).collect();
        let first = async {
            while let Some((address, answer)) = answers.next().await {
                if !matches!(answer, Err(Error::Unavailable(_))) {
                    return answer.map(|settings| Some((address, settings)));
                }
            }
            Ok(None)
        };
        timeout(self.time_max, first).await.unwrap_or(Ok(None))
    }

    /// The machine keeps its identity, unless the cluster no longer knows it or a new kit moves it.
    pub async fn identify(
        &self,
        own: Option<Identity>,
        is_new: bool,
    ) -> Result<(Identity, Option<(IpAddr, Settings)>), Error> {
        let newcomer = &self.newcomer;
        match own {
            Some(own) if !is_new || own.machine == newcomer.machine => match self.check(&own, Some(&self.ticket)).await
            {
                Err(_) if own.secret != newcomer.secret => {}
                answer => return Ok((own, answer?)),
            },
            Some(own) if own.machine.name != newcomer.machine.name && self.check(&own, None).await.is_ok() => {
                let (role, name) = (own.role, own.machine.name);
                return Err(Error::Usage(format!(
                    "this machine is the {role} {name}: to rename it, first run `keelstone remove {name}` on a master"
                )));
            }
            _ => {}
        }
        Ok((newcomer.clone(), self.check(newcomer, Some(&self.ticket)).await?))
    }

    pub async fn wait_for_one(&self, who: &Identity) -> Result<(IpAddr, Settings), Error> {
        let silent = || {
            Error::Unavailable(format!(
                "no master of this directory answers at port {JOIN_PORT}, and {} needs one: install the masters \
                 first, or run the command that `keelstone token` prints on a master",
                who.machine.name
            ))
        };
        retry(self.host, || async { self.check(who, Some(&self.ticket)).await?.ok_or_else(silent) }).await
    }

    pub async fn join(&self, master: IpAddr, who: &Identity) -> Result<Welcome, Error> {
        join(self.host, master, &self.authorities, who, &self.ticket).await
    }
}

pub(super) async fn join(
    host: &dyn Host,
    master: IpAddr,
    ca: &str,
    who: &Identity,
    ticket: &str,
) -> Result<Welcome, Error> {
    let (master, message) = (master.to_string(), Call::Join { who: who.clone(), token: Some(ticket.to_owned()) });
    retry(host, || call(host.env(), &master, Some(ca), &message)).await
}
