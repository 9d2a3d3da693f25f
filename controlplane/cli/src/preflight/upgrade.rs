//! The checks that ask the rest of the cluster: the version skew, and whether a master can be spared for its restart.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use k8s_openapi::api::core::v1::Node;
use keelstone_client::{Client, ListOptions, Object, TcpOptions};
use keelstone_env::{ClientTls, Env};
use keelstone_lifecycle::{Role, kubeconfig::Credentials, master::MasterKeys, pki::Pki};
use keelstone_probe as probe;
use keelstone_store_server::MemberAdmin;
use tokio::time::timeout;

use super::{
    Options,
    judge::{Check, Finding, Severity},
};
use crate::{
    commands::credentials,
    failure::Failure,
    host::service::Service,
    skew::{
        Machine,
        rules::{Release, workers_left_behind},
    },
};

/// How long each master has to answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
const NODE_LIST_TIME_MAX: Duration = Duration::from_secs(30);

/// Whatever cannot be asked, because it is silent or this machine has no keys yet, gives no finding.
pub async fn findings(service: &Service, options: &Options) -> Result<Vec<Finding>, Failure> {
    let pki = PathBuf::from(service.value("pki-dir"));
    let (role, folder, masters, tls) = match service.command.as_str() {
        "server" => {
            let joined = MasterKeys::open(&Env::os(), &pki).ok().flatten();
            let all = joined.map_or_else(|| service.values("masters"), |keys| keys.masters()).join(",");
            let others = all.split(',').filter(|master| !master.is_empty() && *master != service.value("listen"));
            let tls = crate::commands::pki(&pki).client("scheduler", "ca").ok();
            (Role::Master, service.value("data-dir"), others.map(str::to_owned).collect(), tls)
        }
        "agent" => {
            let given = options.kubeconfig.clone().filter(|given| given.exists());
            let read = credentials(&given.unwrap_or_else(|| service.value("kubeconfig").into())).ok();
            let tls = read.as_ref().map(Credentials::tls);
            (Role::Worker, service.value("root-dir"), read.map(|read| read.masters).unwrap_or_default(), tls)
        }
        _ => return Ok(Vec::new()),
    };
    let machine = Machine { role, folder: Path::new(&folder), masters: &masters, tls: tls.clone() };
    let start = machine.ask(ANSWER_TIME_MAX).await?;
    let mut breaches: Vec<String> = start.breach().map(|breach| breach.text).into_iter().collect();
    let mut findings = Vec::new();
    if role == Role::Master {
        let answering = start.masters.iter().filter(|(_, runs)| runs.is_some()).map(|(at, _)| at.clone());
        let workers = workers(answering.collect(), service.value("listen"), tls).await.unwrap_or_default();
        breaches.extend(workers_left_behind(start.own, &workers));
        let lost = voters(service, &crate::commands::pki(&pki)).await.and_then(|others| quorum_at_stake(&others));
        findings.extend(lost.map(|text| Finding { severity: Severity::Warning, check: Check::Quorum, text }));
    }
    let is_accepted = start.is_restart() || service.has("ignore-version-skew");
    let severity = if is_accepted { Severity::Warning } else { Severity::Error };
    findings.extend(breaches.into_iter().map(|text| Finding { severity, check: Check::Versions, text }));
    Ok(findings)
}

/// The releases of the nodes that run our agent.
async fn workers(mut masters: Vec<String>, own: String, tls: Option<ClientTls>) -> Option<Vec<(String, Release)>> {
    let env = Env::os();
    // The client would wait for a master to come.
    let answers =
        probe::get_all(&Env::os(), tls.as_ref(), std::slice::from_ref(&own), "/version", ANSWER_TIME_MAX).await;
    masters.extend(answers.iter().any(Option::is_some).then_some(own));
    let options = TcpOptions::new(Some(masters).filter(|masters| !masters.is_empty())?).tls(tls?);
    let nodes = Client::tcp(&env, options).ok()?.resource::<Node>();
    // From the master's cache, which needs no quorum.
    let cached = ListOptions::cached();
    let release = |node: &Node| {
        let told = &node.status.as_ref()?.node_info.as_ref()?.kubelet_version;
        Some((node.name().to_owned(), Release::in_kubernetes_version(told)?))
    };
    Some(timeout(NODE_LIST_TIME_MAX, nodes.list(&cached)).await.ok()?.ok()?.items.iter().filter_map(release).collect())
}

/// The other voters of the store, each with whether it is ready. `None` unless this master votes in a quorum now.
async fn voters(server: &Service, pki: &Pki) -> Option<Vec<(String, bool)>> {
    let own = server.value("name");
    let tls = pki.client(&format!("{own}-store"), "store-ca").ok()?;
    let admin = MemberAdmin::new(&Env::os(), &[server.value("listen-store-client")], Some(&tls), None).ok()?;
    let members = timeout(ANSWER_TIME_MAX, admin.list()).await.ok()?.ok()?;
    let (this, others): (Vec<_>, Vec<_>) = members.into_iter().filter(|m| !m.is_learner).partition(|m| m.name == own);
    this.first()?;
    let urls = others.iter().map(|member| member.client_ur_ls.first().map_or("", String::as_str));
    let addresses: Vec<String> = urls.map(|url| url.trim_start_matches("https://").to_owned()).collect();
    let answers = probe::get_all(&Env::os(), Some(&tls), &addresses, "/readyz", ANSWER_TIME_MAX).await;
    Some(others.into_iter().zip(answers).map(|(member, answer)| (member.name, answer.is_some())).collect())
}

/// Pure: why the other voters cannot go on without this one, if that is for some of them being down.
fn quorum_at_stake(others: &[(String, bool)]) -> Option<String> {
    let down: Vec<&str> = others.iter().filter(|(_, is_ready)| !is_ready).map(|(name, _)| name.as_str()).collect();
    let (voters, left) = (others.len() + 1, others.len() - down.len());
    (!down.is_empty() && left <= voters / 2).then(|| {
        format!(
            "not ready: {}. While this master restarts, {left} of {voters} are left, and the cluster rejects writes: \
             bring the others back first",
            down.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_costs_the_quorum_only_if_too_many_others_are_down() {
        for (others, is_at_stake) in
            [("", false), ("+", false), ("++", false), ("+-", true), ("++-", true), ("+++-", false), ("++--", true)]
        {
            let voters: Vec<_> = others.chars().zip(2..).map(|(sign, n)| (format!("m{n}"), sign == '+')).collect();
            assert_eq!(quorum_at_stake(&voters).is_some(), is_at_stake, "{others}");
        }
    }
}
