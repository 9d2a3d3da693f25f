use std::sync::{Arc, Mutex, PoisonError, RwLock};

use keelstone_env::Env;

use super::{
    Decision, NodeAuthorizer, Rbac, certificates,
    config::{AuthorizationConfig, AuthorizerConfig, WebhookConfig},
    removed,
    webhook::Webhook,
};
use crate::{Attributes, Lister, reviewer::Reviewer, user::MASTERS};

/// Decides on requests from memory.
pub trait Authorize: Send + Sync {
    fn authorize(&self, asked: &Attributes) -> Decision;
}

impl Authorize for Rbac {
    fn authorize(&self, asked: &Attributes) -> Decision {
        Rbac::authorize(self, asked)
    }
}

/// The authorizers in the order in which they are asked: the first that allows or denies decides. Without a configuration
/// these are Node and RBAC, and neither denies.
#[derive(Clone)]
pub struct Authorizer {
    node: Arc<NodeAuthorizer>,
    rbac: Rbac,
    lister: Arc<dyn Lister>,
    steps: Arc<RwLock<Arc<[Step]>>>,
}

enum Step {
    Node,
    Rbac,
    Always(Decision),
    Webhook(Webhook),
}

impl Authorize for Authorizer {
    /// Webhooks are not asked anew here: [`Authorizer::decide`] and [`Authorizer::settle`] wait for them.
    fn authorize(&self, asked: &Attributes) -> Decision {
        let unknown = || Decision { error: "a webhook has to be asked first".into(), ..Decision::default() };
        self.known(asked).unwrap_or_else(unknown)
    }
}

impl Authorizer {
    pub fn new(node: Arc<NodeAuthorizer>, lister: Arc<dyn Lister>) -> Self {
        let steps = Arc::new(RwLock::new(Arc::from([Step::Node, Step::Rbac])));
        Self { node, rbac: Rbac::new(lister.clone()), lister, steps }
    }

    /// Roles alone decide.
    pub(crate) fn of_roles(rbac: Rbac, lister: Arc<dyn Lister>) -> Self {
        let steps = Arc::new(RwLock::new(Arc::from([Step::Rbac])));
        Self { node: Arc::default(), rbac, lister, steps }
    }

    /// From now on these authorizers decide. `reviewer` gives what asks a webhook.
    pub fn replace(
        &self,
        env: &Env,
        config: &AuthorizationConfig,
        reviewer: impl Fn(&WebhookConfig) -> Arc<dyn Reviewer>,
    ) {
        let step = |authorizer: &AuthorizerConfig| match authorizer {
            AuthorizerConfig::Node => Step::Node,
            AuthorizerConfig::Rbac => Step::Rbac,
            AuthorizerConfig::AlwaysAllow => Step::Always(Decision::allow("")),
            AuthorizerConfig::AlwaysDeny => Step::Always(Decision::leave("Everything is forbidden.")),
            AuthorizerConfig::Webhook(webhook) => {
                Step::Webhook(Webhook::new(env.clone(), webhook.clone(), reviewer(webhook)))
            }
        };
        let steps = config.authorizers.iter().map(step).collect();
        *self.steps.write().unwrap_or_else(PoisonError::into_inner) = steps;
    }

    fn steps(&self) -> Arc<[Step]> {
        self.steps.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// True if a webhook takes part in decisions; a webhook's rules are not known here.
    pub fn has_webhooks(&self) -> bool {
        self.steps().iter().any(|step| matches!(step, Step::Webhook(_)))
    }

    /// Decides a request.
    pub async fn decide(&self, asked: &Attributes) -> Decision {
        if asked.user.in_group(MASTERS) {
            return Decision::allow("");
        }
        if let Some(denial) = removed::denial(&*self.lister, &asked.user) {
            return denial;
        }
        let mut all = Decision::default();
        for step in &*self.steps() {
            let said = match (self.ask(step, asked), step) {
                (None, Step::Webhook(webhook)) => webhook.ask(asked).await,
                (said, _) => said.unwrap_or_default(),
            };
            if all.add(said) {
                break;
            }
        }
        all
    }

    /// Decides a request. A node may have heard of its pod from another master first, so this master catches up with
    /// the store before it refuses a node. If the store does not answer, the objects in memory decide.
    pub async fn authorize_fresh(&self, asked: &Attributes) -> Decision {
        let decision = self.decide(asked).await;
        if decision.allowed || asked.user.node_name().is_none() || !self.lister.catch_up("", "pods").await {
            return decision;
        }
        self.decide(asked).await
    }

    /// The decision on a request, if no webhook has to be asked for it.
    fn known(&self, asked: &Attributes) -> Option<Decision> {
        if asked.user.in_group(MASTERS) {
            return Some(Decision::allow(""));
        }
        if let Some(denial) = removed::denial(&*self.lister, &asked.user) {
            return Some(denial);
        }
        let mut all = Decision::default();
        for step in &*self.steps() {
            if all.add(self.ask(step, asked)?) {
                break;
            }
        }
        Some(all)
    }

    /// The decision of one authorizer; `None`: it is a webhook that has to be asked.
    fn ask(&self, step: &Step, asked: &Attributes) -> Option<Decision> {
        Some(match step {
            Step::Rbac => match self.rbac.authorize(asked) {
                decision if decision.allowed => decision,
                decision => certificates::decide(&self.rbac, &*self.lister, asked).unwrap_or(decision),
            },
            Step::Always(decision) => decision.clone(),
            Step::Webhook(webhook) => return webhook.known(asked),
            Step::Node => match self.node.decide(asked) {
                Some(Ok(())) => Decision::allow(""),
                Some(Err(why)) if !why.is_empty() => Decision::leave(format!("node: {why}")),
                _ => Decision::default(),
            },
        })
    }

    /// Does work that asks for rights and cannot wait. If it asks what only a webhook knows, the webhook is asked and the
    /// work is done again, until all its questions have answers.
    pub async fn settle<T>(&self, work: impl Fn(&Rights<'_>) -> T) -> T {
        let mut answers = Vec::new();
        loop {
            let rights = Rights { authorizer: self, answers, open: Mutex::default() };
            let done = work(&rights);
            answers = rights.answers;
            let open = rights.open.into_inner().unwrap_or_else(PoisonError::into_inner);
            if open.is_empty() {
                return done;
            }
            drop(done);
            for question in open {
                let decision = self.decide(&question).await;
                answers.push((question, decision));
            }
        }
    }
}

/// The rights of users during [`Authorizer::settle`].
pub struct Rights<'a> {
    authorizer: &'a Authorizer,
    answers: Vec<(Attributes, Decision)>,
    /// The questions that have no answer yet.
    open: Mutex<Vec<Attributes>>,
}

impl Authorize for Rights<'_> {
    fn authorize(&self, asked: &Attributes) -> Decision {
        let answer = self.answers.iter().find(|(question, _)| question == asked).map(|(_, answer)| answer.clone());
        answer.or_else(|| self.authorizer.known(asked)).unwrap_or_else(|| {
            self.open.lock().unwrap_or_else(PoisonError::into_inner).push(asked.clone());
            Decision::default()
        })
    }
}
