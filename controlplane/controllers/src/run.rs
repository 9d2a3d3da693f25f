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
    let client = &context.client;
    let nodes = NodeLifecycle::new(client, &informers, config.node_lifecycle.clone());
    let reachability = NodeReachability::new(client, &informers, &config.node_lifecycle);
    let pod_gc = PodGc::new(client, &informers, config.pod_gc.clone());
    let collector = GarbageCollector::new(client, &informers).measured(&context.metrics);
    let mut tasks = spawn(&context, keyed(client, &informers, &config));
    let stop = context.stop.clone();
    tasks.spawn(async move { nodes.run(&stop).await });
    let stop = context.stop.clone();
    tasks.spawn(async move { reachability.run(&stop).await });
    let stop = context.stop.clone();
    tasks.spawn(async move { pod_gc.run(&stop).await });
    let stop = context.stop.clone();
    tasks.spawn(async move { collector.run(&stop).await });
    tokio::join!(tasks.join(), run_with_keys(&context, &informers, keys));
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
async fn run_with_keys(context: &LeaderContext, informers: &SharedInformers, mut keys: watch::Receiver<Keys>) {
    loop {
        let running = spawn(context, with_keys(&context.client, informers, &keys.borrow_and_update()));
        tokio::select! {
            biased;
            Ok(()) = keys.changed() => {}
            () = running.join() => return,
        }
    }
}

fn keyed(client: &Client, informers: &SharedInformers, config: &ControllersConfig) -> Vec<Controller> {
    let mut all = vec![
        DeploymentController::controller(client, informers),
        ReplicaSetController::controller(client, informers),
        ReplicationControllerController::controller(client, informers),
        StatefulSetController::controller(client, informers),
        JobController::controller(client, informers),
        CronJobController::controller(client, informers),
        DaemonSetController::controller(client, informers),
        DisruptionController::controller(client, informers),
        StaleDisruptions::controller(client, informers),
        HorizontalPodAutoscalers::controller(client, informers),
        EndpointSliceController::controller(client, informers),
        EndpointSliceMirroring::controller(client, informers),
        EndpointsController::controller(client, informers),
        TaintEviction::controller(client, informers),
        NamespaceController::controller(client, informers),
        ServiceAccountController::controller(client, informers),
        ClusterRoleAggregation::controller(client, informers),
        ResourceQuotaController::controller(client, informers),
        PolicyStatus::controller(client, informers),
        StorageMigration::controller(client, informers),
        ClaimBinder::controller(client, informers),
        VolumeKeeper::controller(client, informers),
        VolumeRecycler::controller(client, informers),
        UnusedClaims::controller(client, informers),
        EphemeralVolumes::controller(client, informers),
        ClaimMaker::controller(client, informers),
        ClaimKeeper::controller(client, informers),
        DeviceEviction::controller(client, informers),
        AttachController::controller(client, informers),
        PodCertificateCleaner::controller(client, informers),
        ServiceCidrController::controller(client, informers),
        AttributesClassKeeper::controller(client, informers),
        BootstrapTokens::controller(client, informers),
        NodeTtl::controller(client, informers),
    ];
    if !config.pod_ranges.is_empty() {
        all.push(NodeIpam::controller(client, informers, &config.pod_ranges));
    }
    if !config.load_balancer.ranges.is_empty() {
        all.push(LoadBalancerController::controller(client, informers, &config.load_balancer));
    }
    all
}

fn with_keys(client: &Client, informers: &SharedInformers, keys: &Keys) -> Vec<Controller> {
    let mut all = vec![CertificateController::controller(client, informers, authority(keys))];
    match keys.account_key.as_ref().map(|key| TokenKeys::from_pem(&key.0)) {
        Some(Ok(signing)) => all.push(TokenSecrets::controller(client, informers, signing, &keys.root_ca)),
        Some(Err(error)) => tracing::error!(%error, "service account token Secrets will not be populated"),
        None => {}
    }
    all.extend(AnchorPublisher::controller(client, informers, &keys.root_ca));
    if !keys.root_ca.is_empty() {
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
