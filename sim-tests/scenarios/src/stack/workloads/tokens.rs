//! A user who gets tokens of new service accounts and revokes them. No master refuses a good token, however far its caches lag,
//! and in the end all refuse the revoked ones.

use async_trait::async_trait;
use keelstone_checkers::Violation;
use keelstone_client::{Client, ClientResult, DeleteOptions, TcpOptions};
use keelstone_env::ClientTls;
use keelstone_machinery::gvk::GroupVersionResource;
use serde_json::json;
use tokio::task::JoinHandle;

use super::{
    Workload,
    tenant::{Tenant, object},
};
use crate::stack::{API_PORT, Scenario, master::client_tls};

pub const NAME: &str = "tokens";
const THINK_MS_MAX: u64 = 3_000;
const TOKEN_S: i64 = 30 * 86_400;

pub struct Tokens;

#[async_trait]
impl Workload for Tokens {
    fn name(&self) -> &'static str {
        NAME
    }

    fn start(&self, scenario: &Scenario) -> Vec<JoinHandle<()>> {
        vec![tokio::spawn(run(Tenant::new(scenario, NAME, 0)))]
    }

    async fn unsettled(&self, scenario: &Scenario) -> ClientResult<Option<String>> {
        let revoked = scenario.revoked.lock().expect("no panic under this lock").clone();
        for token in &revoked {
            for master in scenario.masters.iter().filter(|master| !scenario.shared.is_away(master)) {
                if !is_refused(scenario, master, token).await {
                    return Ok(Some(format!("{master} does not refuse the token of a deleted account")));
                }
            }
        }
        Ok(None)
    }
}

async fn run(user: Tenant) {
    user.move_in(Vec::new()).await;
    let (scenario, accounts, mut made) = (&user.scenario, user.api("serviceaccounts"), 0);
    while user.goes_on(THINK_MS_MAX).await {
        made += 1;
        let name = format!("a{made}");
        user.note("accounts_created", accounts.create(&object(&name, json!(null))).await);
        let issued = user.note("tokens_issued", accounts.create_token(&name, &[], TOKEN_S, None).await);
        let Some(token) = json!(issued)["status"]["token"].as_str().map(str::to_owned) else { continue };
        for master in &scenario.masters {
            if is_refused(scenario, master, &token).await && !scenario.clocks_differ() {
                scenario
                    .shared
                    .violated(Violation::new("a good token is accepted", format!("{master} refuses that of {name}")));
            }
        }
        if user.note("tokens_revoked", accounts.delete(&name, &DeleteOptions::default()).await).is_some() {
            scenario.revoked.lock().expect("no panic under this lock").push(token);
        }
    }
}

async fn is_refused(scenario: &Scenario, master: &str, token: &str) -> bool {
    let tls = ClientTls { identity: None, ..client_tls("", &[]) };
    let options = TcpOptions::new(vec![format!("{master}:{API_PORT}")]).tls(tls).token(token);
    let client = Client::tcp(&scenario.env, options).expect("a valid address");
    let reviews = client.dynamic(&GroupVersionResource::new("authentication.k8s.io", "v1", "selfsubjectreviews"));
    reviews.create(&json!({}).into()).await.is_err_and(|error| error.code() == 401)
}
