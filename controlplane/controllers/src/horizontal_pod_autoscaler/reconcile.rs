use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use futures::future::join_all;
use k8s_openapi::{
    api::{
        autoscaling::{
            v1::{Scale as ApiScale, ScaleSpec},
            v2::{HorizontalPodAutoscaler, HorizontalPodAutoscalerSpec, HorizontalPodAutoscalerStatus},
        },
        core::v1::Pod,
    },
    jiff::Timestamp,
};
use keelstone_client::{
    Client, ClientError, ClientResult, DynamicApi, EventRecorder, Object, ObjectRef, Store, split_key,
};
use keelstone_machinery::selector::LabelSelector;
use keelstone_runtime::{
    Action, Controller, Expectations, ReconcileError, Reconciler, SharedInformers, constants::CATCH_UP_RETRY_MS,
};
use tokio::time::Instant;

use super::{
    ask,
    pace::History,
    plan::{self, Decision, Refusal, Scale},
};
use crate::{
    common::{clock, discovery, selector},
    constants::{CONTROLLER_WORKERS, SCALE_CONFLICTS_MAX, SCALE_POLL_S},
};

/// Sets the number of replicas of what HorizontalPodAutoscalers name.
pub struct HorizontalPodAutoscalers {
    client: Client,
    recorder: EventRecorder,
    autoscalers: Store<HorizontalPodAutoscaler>,
    pods: Store<Pod>,
    expectations: Expectations,
    /// By the autoscaler's key.
    states: Mutex<BTreeMap<String, AutoscalerState>>,
}

/// The controller's memory of an autoscaler.
#[derive(Default)]
struct AutoscalerState {
    history: History,
    /// The selector of the pods that it scales.
    selector: Option<LabelSelector>,
    /// When the autoscaler was last reconciled, and its spec then.
    reconciled: Option<(Instant, HorizontalPodAutoscalerSpec)>,
}

impl HorizontalPodAutoscalers {
    pub(super) fn new(client: &Client, autoscalers: Store<HorizontalPodAutoscaler>, pods: Store<Pod>) -> Self {
        let client = client.named("horizontal-pod-autoscaler");
        let recorder = EventRecorder::new(&client, "horizontal-pod-autoscaler", "");
        Self {
            recorder,
            autoscalers,
            pods,
            expectations: Expectations::new(client.env()),
            states: Mutex::default(),
            client,
        }
    }

    pub fn controller(client: &Client, informers: &SharedInformers) -> Controller {
        let this = Arc::new(Self::new(client, informers.store(), informers.store()));
        Controller::new(this.client.env(), this.clone())
            .workers(CONTROLLER_WORKERS)
            .watch(&this.autoscalers)
            // Pods are polled at a fixed interval, not at each change.
            .watch_mapped(&this.pods, |_| Vec::new())
    }

    fn states(&self) -> MutexGuard<'_, BTreeMap<String, AutoscalerState>> {
        self.states.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The pods that are scaled, and which selector says so.
    fn pods_of(&self, key: &str, text: &str) -> Result<(LabelSelector, Vec<Arc<Pod>>), Refusal> {
        if text.is_empty() {
            let message = "the HPA target's scale is missing a selector".to_owned();
            return Err(("SelectorRequired", "InvalidSelector", message));
        }
        let selector = LabelSelector::parse(text).map_err(|error| {
            let message =
                format!("couldn't convert selector into a corresponding internal selector object: {}", error.message);
            ("InvalidSelector", "InvalidSelector", message)
        })?;
        let namespace = split_key(key).0;
        let selects =
            |selector: &LabelSelector, pod: &Arc<Pod>| selector::matches(selector, pod.metadata.labels.as_ref());
        let pods: Vec<Arc<Pod>> =
            self.pods.list_in(namespace).into_iter().filter(|pod| selects(&selector, pod)).collect();
        let mut states = self.states();
        states.entry(key.to_owned()).or_default().selector = Some(selector.clone());
        // Two that scale the same pods would work against each other.
        let rival = states.iter().find(|(other, states)| {
            let theirs = states.selector.as_ref().filter(|_| *other != key && split_key(other).0 == namespace);
            theirs.is_some_and(|theirs| pods.iter().any(|pod| selects(theirs, pod)))
        });
        if let Some((rival, _)) = rival {
            let message = format!("pods by selector {text} are controlled by more than one HPA (e.g. [{key} {rival}])");
            return Err(("AmbiguousSelector", "AmbiguousSelector", message));
        }
        Ok((selector, pods))
    }

    async fn scale_of(&self, autoscaler: &HorizontalPodAutoscaler) -> Result<(DynamicApi, ApiScale), String> {
        let target = &autoscaler.spec.scale_target_ref;
        let api_version = target.api_version.as_deref().filter(|version| !version.is_empty()).unwrap_or("v1");
        discovery::scale_of(&self.client, api_version, &target.kind, autoscaler.namespace(), &target.name).await
    }

    async fn write_status(
        &self,
        autoscaler: &mut HorizontalPodAutoscaler,
        status: HorizontalPodAutoscalerStatus,
    ) -> ClientResult<()> {
        let changed = HorizontalPodAutoscaler { status: Some(status), ..autoscaler.clone() };
        let written = self.client.resource::<HorizontalPodAutoscaler>().update_status(&changed).await;
        self.expectations.wrote(&autoscaler.key(), &written);
        *autoscaler = written?;
        Ok(())
    }

    /// Scales the target if necessary. The caller writes the resulting status and events.
    pub(super) async fn decide(&self, key: &str, autoscaler: &mut HorizontalPodAutoscaler) -> Decision {
        let now = || clock::now(self.client.env());
        let (api, target) = match self.scale_of(autoscaler).await {
            Ok(found) => found,
            Err(error) => return plan::without_scale(autoscaler, error, now()),
        };
        let replicas = target.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(0);
        let status = target.status.clone().unwrap_or_default();
        let mut scale = Scale { replicas, status_replicas: status.replicas, pods: Vec::new() };
        let mut measured = Vec::new();
        if plan::needs_metrics(autoscaler, replicas) {
            let selector;
            (selector, scale.pods) = match self.pods_of(key, status.selector.as_deref().unwrap_or_default()) {
                Ok(found) => found,
                Err(why) => {
                    return self.with_history(key, |past| plan::without_pods(autoscaler, replicas, why, past, now()));
                }
            };
            let metrics = autoscaler.spec.metrics.iter().flatten();
            let namespace = autoscaler.namespace();
            measured = join_all(metrics.map(|metric| ask::measure(&self.client, namespace, &selector, metric))).await;
        }
        let now = now();
        let mut decision = self.with_history(key, |past| plan::plan(autoscaler, &scale, &measured, past, now));
        let Some((to, _)) = decision.replicas else { return decision };
        let outcome = match to {
            0 => self.scale_to_zero(autoscaler, (&api, target), &mut decision.status, now).await,
            _ => rescale(&api, target, to).await,
        };
        if outcome.is_ok() {
            self.with_history(key, |past| past.scaled(replicas, to, now));
        }
        plan::finish(autoscaler, &mut decision, replicas, &outcome.map_err(|error| error.to_string()), now);
        decision
    }

    fn with_history<T>(&self, key: &str, change: impl FnOnce(&mut History) -> T) -> T {
        change(&mut self.states().entry(key.to_owned()).or_default().history)
    }

    /// A workload at zero without the condition `ScaledToZero` counts as paused, and would never be scaled up again. So the
    /// condition is written first, and stays in the `next` status if the scaling may have happened.
    async fn scale_to_zero(
        &self,
        autoscaler: &mut HorizontalPodAutoscaler,
        (api, target): (&DynamicApi, ApiScale),
        next: &mut HorizontalPodAutoscalerStatus,
        now: Timestamp,
    ) -> ClientResult<()> {
        let mut status = autoscaler.status.clone().unwrap_or_default();
        plan::set_scaled_to_zero(&mut status, true, now);
        self.write_status(autoscaler, status).await?;
        let outcome = rescale(api, target, 0).await;
        if outcome.as_ref().is_err_and(ClientError::is_outcome_unknown) {
            plan::set_scaled_to_zero(next, true, now);
        }
        outcome
    }
}

/// Sets the number of replicas, unless somebody else has changed that number since `target` was read.
async fn rescale(api: &DynamicApi, mut target: ApiScale, to: i32) -> ClientResult<()> {
    let (name, from, mut conflicts) = (target.name().to_owned(), target.spec.clone(), 0);
    loop {
        target.spec = Some(ScaleSpec { replicas: Some(to) });
        let conflict = match api.update_subresource::<ApiScale>(&name, "scale", &target).await {
            Err(error) if error.is_conflict() && conflicts < SCALE_CONFLICTS_MAX => error,
            outcome => return outcome.map(drop),
        };
        (target, conflicts) = (api.get_subresource(&name, "scale").await?, conflicts + 1);
        if target.spec != from {
            return Err(conflict);
        }
    }
}

#[async_trait]
impl Reconciler for HorizontalPodAutoscalers {
    fn name(&self) -> &'static str {
        "horizontal-pod-autoscaler"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        if !self.expectations.caught_up(key, &self.client.resource(), &self.autoscalers).await? {
            return Ok(Action::Requeue(Duration::from_millis(CATCH_UP_RETRY_MS)));
        }
        let Some(autoscaler) = self.autoscalers.get(key) else {
            self.states().remove(key);
            return Ok(Action::Done);
        };
        let (period, now) = (Duration::from_secs(SCALE_POLL_S), self.client.env().now());
        // Its own writes to the status are no reason to reconcile again.
        let reconciled = self.states().get(key).and_then(|states| states.reconciled.clone());
        if let Some((at, _)) = reconciled.filter(|(_, spec)| *spec == autoscaler.spec) {
            let left = period.saturating_sub(now - at);
            if !left.is_zero() {
                return Ok(Action::Requeue(left));
            }
        }
        let mut autoscaler = Arc::unwrap_or_clone(autoscaler);
        let decision = self.decide(key, &mut autoscaler).await;
        for (kind, reason, message) in decision.events {
            self.recorder.event(&ObjectRef::of(&autoscaler), kind, reason, message);
        }
        self.states().entry(key.to_owned()).or_default().reconciled = Some((now, autoscaler.spec.clone()));
        if autoscaler.status.as_ref() != Some(&decision.status) {
            match self.write_status(&mut autoscaler, decision.status).await {
                Err(error) if error.is_conflict() => {
                    // It is shown the next time.
                    tracing::debug!(key, %error, "an autoscaler's status has changed meanwhile");
                }
                Err(error) if !error.is_not_found() => return Err(error.into()),
                _ => {}
            }
        }
        Ok(Action::Requeue(period))
    }
}
