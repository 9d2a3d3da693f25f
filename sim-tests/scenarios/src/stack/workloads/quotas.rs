//! Users at all masters who create and delete Secrets at the limit of one quota. In the end the quota counts the
//! Secrets that exist.

use async_trait::async_trait;
use keelstone_checkers::{Violation, objects::Change, quota};
use keelstone_client::{ClientResult, DeleteOptions, DynamicObject, ListOptions, Object, ObjectList};
use serde_json::json;
use tokio::task::JoinHandle;

use super::{
    Workload,
    tenant::{Tenant, object, within},
};
use crate::stack::{MASTERS, Scenario};

pub const NAME: &str = "quotas";
const COUNTED: &str = "secrets";
const HARD: usize = 3;
const THINK_MS_MAX: u64 = 1_000;

pub struct Quotas;

#[async_trait]
impl Workload for Quotas {
    fn name(&self) -> &'static str {
        NAME
    }

    fn start(&self, scenario: &Scenario) -> Vec<JoinHandle<()>> {
        (0..MASTERS).map(|number| tokio::spawn(run(Tenant::new(scenario, NAME, number)))).collect()
    }

    fn check(&self, changes: &[Change]) -> Result<(), Violation> {
        quota::check(&within(NAME, changes), COUNTED, HARD)
    }

    async fn unsettled(&self, scenario: &Scenario) -> ClientResult<Option<String>> {
        let user = Tenant::new(scenario, NAME, 0);
        let used = user.list(COUNTED).await?.len().to_string();
        user.unless("resourcequotas", |quota| quota["status"]["used"][COUNTED] == used).await
    }
}

async fn run(user: Tenant) {
    user.move_in(vec![("resourcequotas", object(NAME, json!({"hard": {COUNTED: HARD.to_string()}})))]).await;
    // A quota holds at a master from when that master knows of it.
    for master in &user.scenario.masters {
        let quotas = user.scenario.user_at(master).dynamic(user.api("resourcequotas").gvr()).within(NAME);
        let is_known =
            |list: ObjectList<DynamicObject>| list.items.iter().any(|quota| quota.0["status"]["hard"].is_object());
        while !quotas.list(&ListOptions::cached()).await.is_ok_and(is_known) && user.goes_on(THINK_MS_MAX).await {}
    }
    while user.goes_on(THINK_MS_MAX).await {
        if user.random.chance(75) {
            let secret = DynamicObject(json!({"metadata": {"generateName": "s-"}}));
            user.note("quota_charged", user.api(COUNTED).create(&secret).await);
        } else if let Some(secret) = user.any(COUNTED).await {
            user.note("quota_freed", user.api(COUNTED).delete(secret.name(), &DeleteOptions::default()).await);
        }
    }
}
