//! The objects that come and go with machines: bootstrap tokens that expire, requests for certificates, and pods of a
//! node that does not exist.

use std::{collections::BTreeSet, time::Duration};

use async_trait::async_trait;
use keelstone_checkers::{
    Violation,
    objects::{Change, Write, is_so, replay, text},
    orphans,
};
use keelstone_client::{ClientResult, DynamicObject, Object};
use keelstone_env::Random;
use keelstone_machinery::meta;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::{
    Workload, odd,
    tenant::{Tenant, object},
};
use crate::stack::Scenario;

pub const NAME: &str = "joins";
const REQUESTS: &str = "certificatesigningrequests.certificates.k8s.io";
/// Of `system:node:joiner` in the group `system:nodes`.
const REQUEST: &str = include_str!("joins.csr.base64");
/// The controller approves requests to the first signer; those to the second wait for an administrator.
const SIGNERS: [&str; 2] = ["kubernetes.io/kube-apiserver-client-kubelet", "kubernetes.io/kube-apiserver-client"];
/// The ids of the bootstrap tokens; the first one expires.
const TOKENS: [&str; 2] = ["brief0", "steady"];
const TOKEN_LIFE: Duration = Duration::from_secs(3);
const THINK_MS_MAX: u64 = 1_000;

pub struct Joins;

#[async_trait]
impl Workload for Joins {
    fn name(&self) -> &'static str {
        NAME
    }

    fn start(&self, scenario: &Scenario) -> Vec<JoinHandle<()>> {
        vec![tokio::spawn(run(Tenant::new(scenario, NAME, 0)))]
    }

    fn check(&self, changes: &[Change]) -> Result<(), Violation> {
        let of = |resources: &[&str]| -> Vec<&Change> {
            changes
                .iter()
                .filter(|change| resources.contains(&change.resource.as_str()) && !odd::is_odd(change))
                .collect()
        };
        orphans::check(&of(&["pods", "nodes"]))?;
        replay(&of(&["certificatesigningrequests"]), "only approved requests are signed", |Write { new, .. }, _| {
            let is_approved = is_so(new, "Approved");
            let is_wrong = is_signed(new) && !is_approved || is_approved && new["spec"]["signerName"] != SIGNERS[0];
            is_wrong.then(|| "nobody with the right to do so has approved it".to_owned())
        })
    }

    async fn unsettled(&self, scenario: &Scenario) -> ClientResult<Option<String>> {
        let user = Tenant::new(scenario, NAME, 0);
        let is_answered = |request: &Value| request["spec"]["signerName"] != SIGNERS[0] || is_signed(request);
        let has_ttl = |node: &Value| {
            meta::annotation(node, "node.alpha.kubernetes.io/ttl") == Some("0")
                || !meta::name(node).starts_with("node-")
        };
        let is_odd = |request: &Value| !meta::name(request).starts_with(NAME);
        let wrong = [
            user.unless(REQUESTS, |request| is_odd(request) || is_answered(request)).await?,
            user.unless("pods", |_| false).await?,
            user.unless("nodes", has_ttl).await?,
            signatures(scenario).await?,
        ];
        Ok(wrong.into_iter().flatten().next())
    }
}

fn is_signed(request: &Value) -> bool {
    !text(&request["status"]["certificate"]).is_empty()
}

/// The token that expires is gone, and `cluster-info` is signed with the other if that is there.
async fn signatures(scenario: &Scenario) -> ClientResult<Option<String>> {
    let secrets = Tenant::new(scenario, "kube-system", 0).list("secrets").await?;
    let tokens: BTreeSet<&str> =
        secrets.iter().filter_map(|secret| secret.name().strip_prefix("bootstrap-token-")).collect();
    let info = Tenant::new(scenario, "kube-public", 0).api("configmaps").get("cluster-info").await?.0;
    let keys = info["data"].as_object().into_iter().flatten();
    let signers: BTreeSet<&str> = keys.filter_map(|(key, _)| key.strip_prefix("jws-kubeconfig-")).collect();
    let is_wrong = tokens != signers || tokens.contains(TOKENS[0]);
    Ok(is_wrong.then(|| format!("the bootstrap tokens are {tokens:?}, and {signers:?} sign cluster-info")))
}

async fn run(user: Tenant) {
    let [system, public] = ["kube-system", "kube-public"].map(|namespace| Tenant::new(&user.scenario, namespace, 0));
    let info = json!({"metadata": {"name": "cluster-info"}, "data": {"kubeconfig": "clusters: []"}});
    public.move_in(vec![("configmaps", info.into())]).await;
    user.move_in(Vec::new()).await;
    while user.goes_on(THINK_MS_MAX).await {
        let number = user.random.below(2) as usize;
        let name = format!("{NAME}-{number}");
        match user.random.below(3) {
            0 => system.toggle("secrets", token(&user.scenario, TOKENS[number])).await,
            1 => {
                let usages = ["digital signature", "client auth"];
                let spec = json!({"request": REQUEST, "signerName": SIGNERS[number], "usages": usages});
                user.toggle(REQUESTS, object(&name, spec)).await;
            }
            _ => {
                let spec = json!({"nodeName": "never", "containers": [{"name": "app", "image": "app:1"}]});
                user.toggle("pods", object(&name, spec)).await;
            }
        }
    }
}

fn token(scenario: &Scenario, id: &str) -> DynamicObject {
    let mut data = json!({"token-id": id, "token-secret": "0123456789abcdef", "usage-bootstrap-signing": "true"});
    if id == TOKENS[0] {
        data["expiration"] = meta::now_rfc3339(scenario.env.wall_now() + TOKEN_LIFE).into();
    }
    let metadata = json!({"name": format!("bootstrap-token-{id}")});
    json!({"metadata": metadata, "type": "bootstrap.kubernetes.io/token", "stringData": data}).into()
}
