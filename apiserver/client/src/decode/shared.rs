//! Decoders and encoders of kinds that several crates use. The compiler takes up what a crate below has compiled (in an optimised
//! build only if it is `inline(never)`), so that these large functions are made once, here, and not again in each of them.

use k8s_openapi::api::{
    apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
    batch::v1::{CronJob, Job},
    coordination::v1::Lease,
    core::v1::{
        ConfigMap, Event, Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod, ReplicationController, Secret,
        Service, ServiceAccount,
    },
    discovery::v1::EndpointSlice,
    policy::v1::PodDisruptionBudget,
    resource::v1::{ResourceClaim, ResourceSlice},
    storage::v1::StorageClass,
};

use serde_json::{Error, Value};

use super::{Decoder, Unreadable, encode, typed};
use crate::ClientResult;

macro_rules! shared {
    ($($kind:ident),* $(,)?) => {
        $(const _: () = {
            #[used]
            static DECODE: fn(&Decoder, &[u8]) -> Result<$kind, Unreadable> = Decoder::object;
            #[used]
            static MEND: fn(&Value) -> Option<Result<$kind, Error>> = typed;
            #[used]
            static ENCODE: fn(&$kind) -> ClientResult<Vec<u8>> = encode;
        };)*
    };
}

shared! {
    ConfigMap, CronJob, DaemonSet, Deployment, EndpointSlice, Event, Job, Lease, Namespace, Node, PersistentVolume,
    PersistentVolumeClaim, Pod, PodDisruptionBudget, ReplicaSet, ReplicationController, ResourceClaim, ResourceSlice, Secret,
    Service, ServiceAccount, StatefulSet, StorageClass,
}
