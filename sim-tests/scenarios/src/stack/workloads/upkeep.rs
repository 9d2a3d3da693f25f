//! A user who makes and deletes objects that controllers keep complete: a namespace's account and certificate, tokens in Secrets, the
//! parts of a ClusterRole, a policy and a migration. In the end each is as it should be.

use std::collections::BTreeSet;

use async_trait::async_trait;
use keelstone_checkers::{
    Violation,
    objects::{Change, Write, is_so, replay, text},
};
use keelstone_client::{ClientResult, DeleteOptions, DynamicObject, Object};
use keelstone_env::Random;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::{
    Workload,
    tenant::{Tenant, object, within},
};
use crate::stack::Scenario;

pub const NAME: &str = "upkeep";
const ROLES: &str = "clusterroles.rbac.authorization.k8s.io";
const POLICIES: &str = "validatingadmissionpolicies.admissionregistration.k8s.io";
const MIGRATIONS: &str = "storageversionmigrations.storagemigration.k8s.io";
/// The objects that every namespace has.
const GIVEN: [(&str, &str); 2] = [("serviceaccounts", "default"), ("configmaps", "kube-root-ca.crt")];
const ACCOUNT: &str = "kubernetes.io/service-account.name";
const THINK_MS_MAX: u64 = 1_000;

pub struct Upkeep;

#[async_trait]
impl Workload for Upkeep {
    fn name(&self) -> &'static str {
        NAME
    }

    fn start(&self, scenario: &Scenario) -> Vec<JoinHandle<()>> {
        vec![tokio::spawn(run(Tenant::new(scenario, NAME, 0)))]
    }

    fn check(&self, changes: &[Change]) -> Result<(), Violation> {
        replay(&within(NAME, changes), "a Secret keeps its token", |Write { new, old, .. }, _| {
            let token = &old?["data"]["token"];
            (token.is_string() && *token != new["data"]["token"]).then(|| "its token is replaced".to_owned())
        })
    }

    async fn unsettled(&self, scenario: &Scenario) -> ClientResult<Option<String>> {
        let user = Tenant::new(scenario, NAME, 0);
        for (resource, name) in GIVEN {
            user.api(resource).get(name).await?;
        }
        let accounts = user.list("serviceaccounts").await?;
        let is_filled = |secret: &Value| {
            let account = text(&secret["metadata"]["annotations"][ACCOUNT]);
            secret["data"]["token"].is_string() && accounts.iter().any(|known| known.name() == account)
        };
        let is_other = |object: &Value| object["metadata"]["name"] != NAME;
        let is_checked = |policy: &Value| policy["status"]["observedGeneration"] == policy["metadata"]["generation"];
        let wrong = [
            user.unless("secrets", is_filled).await?,
            aggregate(&user).await?,
            user.unless(POLICIES, |policy| is_other(policy) || is_checked(policy)).await?,
            user.unless(MIGRATIONS, |migration| is_other(migration) || is_so(migration, "Succeeded")).await?,
        ];
        Ok(wrong.into_iter().flatten().next())
    }
}

async fn aggregate(user: &Tenant) -> ClientResult<Option<String>> {
    let roles = user.list(ROLES).await?;
    let rules = |is_meant: &dyn Fn(&&DynamicObject) -> bool| -> BTreeSet<String> {
        let all = roles.iter().filter(is_meant).flat_map(|role| role.0["rules"].as_array().into_iter().flatten());
        all.map(Value::to_string).collect()
    };
    let (whole, parts) = (rules(&|role| role.name() == NAME), rules(&|role| role.label(NAME).is_some()));
    Ok((whole != parts).then(|| format!("a ClusterRole has {whole:?}, and its parts have {parts:?}")))
}

async fn run(user: Tenant) {
    let selectors = json!({"clusterRoleSelectors": [{"matchLabels": {NAME: "part"}}]});
    user.move_in(vec![(ROLES, json!({"metadata": {"name": NAME}, "aggregationRule": selectors}).into())]).await;
    while user.goes_on(THINK_MS_MAX).await {
        let number = user.random.below(2);
        let name = format!("{NAME}-{number}");
        let (resource, made) = match user.random.below(8) {
            0 => {
                let (resource, name) = GIVEN[number as usize];
                user.note("given_deleted", user.api(resource).delete(name, &DeleteOptions::default()).await);
                continue;
            }
            1 | 2 => ("serviceaccounts", object(&name, Value::Null)),
            3 | 4 => {
                let metadata = json!({"name": name, "annotations": {ACCOUNT: name}});
                ("secrets", json!({"metadata": metadata, "type": "kubernetes.io/service-account-token"}).into())
            }
            5 => {
                let rule = json!({"apiGroups": ["example.com"], "resources": [name], "verbs": ["get"]});
                (ROLES, json!({"metadata": {"name": name, "labels": {NAME: "part"}}, "rules": [rule]}).into())
            }
            6 => {
                let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"]});
                let spec =
                    json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": "true"}]});
                (POLICIES, object(NAME, spec))
            }
            _ => (MIGRATIONS, object(NAME, json!({"resource": {"group": "", "resource": "serviceaccounts"}}))),
        };
        user.toggle(resource, made).await;
    }
}
