use keelstone_access::authn::TokenKeys;
use keelstone_client::Client;
use keelstone_pki::Authority;
use keelstone_runtime::{Controller, LeaderContext, SharedInformers, Tasks};
use tokio::sync::watch;

use crate::{
    attach::AttachController,
    bootstrap_tokens::BootstrapTokens,
    certificates::{AnchorPublisher, CertificateController, PodCertificateCleaner},
    clusterrole_aggregation::ClusterRoleAggregation,
    config::ControllersConfig,
    cronjob::CronJobController,
    daemonset::DaemonSetController,
    deployment::DeploymentController,
    device_eviction::DeviceEviction,
    disruption::{DisruptionController, StaleDisruptions},
    endpoints::EndpointsController,
    endpointslice::EndpointSliceController,
    endpointslice_mirroring::EndpointSliceMirroring,
    garbage_collector::GarbageCollector,
    horizontal_pod_autoscaler::HorizontalPodAutoscalers,
    job::JobController,
    keys::Keys,
    load_balancer::LoadBalancerController,
    namespace::NamespaceController,
    node_ipam::NodeIpam,
    node_lifecycle::NodeLifecycle,
    node_reachability::NodeReachability,
    node_ttl::NodeTtl,
    pod_gc::PodGc,
    policy_status::PolicyStatus,
    replicaset::ReplicaSetController,
    replicationcontroller::ReplicationControllerController,
    resource_claims::{ClaimKeeper, ClaimMaker},
    resource_quota::ResourceQuotaController,
    root_ca::RootCaPublisher,
    selection::Selection,
    service_cidr::ServiceCidrController,
    serviceaccount::ServiceAccountController,
    statefulset::StatefulSetController,
    storage_migration::StorageMigration,
    taint_eviction::TaintEviction,
    token_secrets::TokenSecrets,
    volumes::{AttributesClassKeeper, ClaimBinder, EphemeralVolumes, UnusedClaims, VolumeKeeper, VolumeRecycler},
};

/// Runs all controllers under one leadership, until it ends. Each has a task of its own, and dropping the future stops them all.
///
/// Informers begin with the leadership, by lists that a quorum confirms.
pub async fn run(context: LeaderContext, config: ControllersConfig) {
    let informers = SharedInformers::new(&context.client);
    run_with(context, informers, config).await;
}

/// [`run`] with informers that show all that was written before the term, such as a promoted standby's.
pub async fn run_with(context: LeaderContext, informers: SharedInformers, config: ControllersConfig) {
    let (_, keys) = watch::channel(Keys::of(&config));
    run_following(context, informers, config, keys).await;
}

/// [`run_with`], with the latest of `keys` in place of those of `config`.
pub async fn run_following(
    context: LeaderContext,
    informers: SharedInformers,
    config: ControllersConfig,
    keys: watch::Receiver<Keys>,
) {
    run_selected(context, informers, config, keys, Selection::default()).await;
}

/// [`run_following`], with only the selected controllers.
pub async fn run_selected(
    context: LeaderContext,
    informers: SharedInformers,
    config: ControllersConfig,
    keys: watch::Receiver<Keys>,
    selection: Selection,
) {
    if selection != Selection::default() {
        tracing::info!(disabled = selection.disabled().join(","), "some controllers do not run");
    }
    let client = &context.client;
    let mut tasks = spawn(&context, keyed(client, &informers, &config, &selection));
    if selection.runs("node-lifecycle") {
        let (nodes, stop) =
            (NodeLifecycle::new(client, &informers, config.node_lifecycle.clone()), context.stop.clone());
        tasks.spawn(async move { nodes.run(&stop).await });
        let (probes, stop) = (NodeReachability::new(client, &informers, &config.node_lifecycle), context.stop.clone());
        tasks.spawn(async move { probes.run(&stop).await });
    }
    if selection.runs("pod-garbage-collector") {
        let (pod_gc, stop) = (PodGc::new(client, &informers, config.pod_gc.clone()), context.stop.clone());
        tasks.spawn(async move { pod_gc.run(&stop).await });
    }
    if selection.runs("garbage-collector") {
        let collector = GarbageCollector::new(client, &informers).measured(&context.metrics);
        let stop = context.stop.clone();
        tasks.spawn(async move { collector.run(&stop).await });
    }
    tokio::join!(tasks.join(), run_with_keys(&context, &informers, keys, &selection));
}

fn spawn(context: &LeaderContext, controllers: Vec<Controller>) -> Tasks {
    let mut tasks = Tasks::new(context.client.env());
    for controller in controllers {
        let (controller, stop) = (controller.measured(&context.metrics), context.stop.clone());
        tasks.spawn(async move { controller.run(&stop).await });
    }
    tasks
}

/// Runs the controllers that need keys, and starts them anew with each change. The others do not notice.
async fn run_with_keys(
    context: &LeaderContext,
    informers: &SharedInformers,
    mut keys: watch::Receiver<Keys>,
    selection: &Selection,
) {
    loop {
        let running = spawn(context, with_keys(&context.client, informers, &keys.borrow_and_update(), selection));
        tokio::select! {
            biased;
            Ok(()) = keys.changed() => {}
            () = running.join() => return,
        }
    }
}

type Make<'a> = &'a dyn Fn(&Client, &SharedInformers) -> Controller;

fn keyed(
    client: &Client,
    informers: &SharedInformers,
    config: &ControllersConfig,
    selection: &Selection,
) -> Vec<Controller> {
    let known: &[(&str, Make)] = &[
        ("deployment", &DeploymentController::controller),
        ("replicaset", &ReplicaSetController::controller),
        ("replicationcontroller", &ReplicationControllerController::controller),
        ("statefulset", &StatefulSetController::controller),
        ("job", &|client, informers| JobController::selected(client, informers, selection)),
        ("cronjob", &CronJobController::controller),
        ("daemonset", &DaemonSetController::controller),
        ("disruption", &DisruptionController::controller),
        ("disruption", &StaleDisruptions::controller),
        ("horizontal-pod-autoscaler", &HorizontalPodAutoscalers::controller),
        ("endpointslice", &EndpointSliceController::controller),
        ("endpointslice-mirroring", &EndpointSliceMirroring::controller),
        ("endpoints", &EndpointsController::controller),
        ("taint-eviction", &TaintEviction::controller),
        ("namespace", &NamespaceController::controller),
        ("serviceaccount", &ServiceAccountController::controller),
        ("clusterrole-aggregation", &ClusterRoleAggregation::controller),
        ("resourcequota", &ResourceQuotaController::controller),
        ("validatingadmissionpolicy-status", &PolicyStatus::controller),
        ("storage-version-migrator", &StorageMigration::controller),
        ("persistentvolume-binder", &|client, informers| ClaimBinder::selected(client, informers, selection)),
        ("persistentvolume-binder", &|client, informers| VolumeKeeper::selected(client, informers, selection)),
        ("persistentvolume-binder", &VolumeRecycler::controller),
        ("persistentvolumeclaim-protection", &UnusedClaims::controller),
        ("ephemeral-volume", &EphemeralVolumes::controller),
        ("resourceclaim", &ClaimMaker::controller),
        ("resourceclaim", &ClaimKeeper::controller),
        ("device-taint-eviction", &DeviceEviction::controller),
        ("persistentvolume-attach-detach", &AttachController::controller),
        ("podcertificaterequest-cleaner", &PodCertificateCleaner::controller),
        ("service-cidr", &ServiceCidrController::controller),
        ("volumeattributesclass-protection", &AttributesClassKeeper::controller),
        ("ttl", &NodeTtl::controller),
    ];
    let selected = known.iter().filter(|(name, _)| selection.runs(name));
    let mut all: Vec<Controller> = selected.map(|(_, make)| make(client, informers)).collect();
    all.push(BootstrapTokens::controller(client, informers, selection));
    if selection.runs("node-ipam") && !config.pod_ranges.is_empty() {
        all.push(NodeIpam::controller(client, informers, &config.pod_ranges));
    }
    if selection.runs("load-balancer") && !config.load_balancer.ranges.is_empty() {
        all.push(LoadBalancerController::controller(client, informers, &config.load_balancer));
    }
    all
}

fn with_keys(client: &Client, informers: &SharedInformers, keys: &Keys, selection: &Selection) -> Vec<Controller> {
    // It also runs with nothing to do, because work that ends before its leadership counts as a failure.
    let mut all = vec![CertificateController::controller(client, informers, authority(keys), selection)];
    let account_key = keys.account_key.as_ref().filter(|_| selection.runs("serviceaccount-token"));
    match account_key.map(|key| TokenKeys::from_pem(&key.0)) {
        Some(Ok(signing)) => all.push(TokenSecrets::controller(client, informers, signing, &keys.root_ca, selection)),
        Some(Err(error)) => tracing::error!(%error, "service account token Secrets will not be populated"),
        None => {}
    }
    if selection.runs("kube-apiserver-serving-clustertrustbundle-publisher") {
        all.extend(AnchorPublisher::controller(client, informers, &keys.root_ca));
    }
    if selection.runs("root-ca-certificate-publisher") && !keys.root_ca.is_empty() {
        all.push(RootCaPublisher::controller(client, informers, &keys.root_ca));
    }
    all
}

/// The authority that signs certificates. If it cannot be read there is none: the other controllers go on.
fn authority(keys: &Keys) -> Option<Authority> {
    let files = keys.authority.as_ref()?;
    let read = Authority::new(&files.certificate, &files.key);
    read.inspect_err(|error| tracing::error!(%error, "certificates for nodes and users are not signed")).ok()
}
