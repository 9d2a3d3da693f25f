//! Objects as the API's schema allows them, with the values at the edges, fit every type that is followed.

use k8s_openapi::api::{
    apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
    batch::v1::{CronJob, Job},
    coordination::v1::Lease,
    core::v1::{
        ConfigMap, Endpoints, Event, Namespace, Node, PersistentVolumeClaim, Pod, Secret, Service, ServiceAccount,
    },
    discovery::v1::EndpointSlice,
    policy::v1::PodDisruptionBudget,
    rbac::v1::{ClusterRole, ClusterRoleBinding, Role, RoleBinding},
};
use keelstone_machinery::{meta, testing::Choices};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;

fn object<T: Object>(choices: &[u16]) -> Value {
    let mut object = Choices::new(choices).any_object(&T::kind().unwrap(), "odd");
    meta::set_namespace(&mut object, "");
    meta::set_uid(&mut object, "u");
    object
}

/// It fits its type; and if only a label is changed, all else is written as it is stored, but for times that the API
/// would refuse.
fn check<T: Object>(choices: &[u16]) -> Result<(), TestCaseError> {
    let stored = object::<T>(choices);
    let kind = T::kind().unwrap().kind;
    let read: T = match Decoder::default().object(stored.to_string().as_bytes()) {
        Ok(read) => read,
        Err(error) => return Err(TestCaseError::fail(format!("{kind}: {error:?}: {stored}"))),
    };
    prop_assert_eq!(read.key(), "odd");
    let mut written = serde_json::to_value(&read).unwrap();
    meta::set_label(&mut written, "new", Some("yes"));
    put_back::<T>(stored.clone(), &mut written, true);
    let mut wanted = stored;
    mend::drop_unreadable(&T::kind().unwrap(), &mut wanted);
    meta::set_label(&mut wanted, "new", Some("yes"));
    for object in [&mut written, &mut wanted] {
        object.as_object_mut().unwrap().retain(|field, _| !["apiVersion", "kind"].contains(&field.as_str()));
    }
    prop_assert_eq!(written, wanted, "{}", kind);
    Ok(())
}

macro_rules! check_all {
    ($choices:expr, $($kind:ty),* $(,)?) => { $(check::<$kind>($choices)?;)* };
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn whatever_the_schema_allows_can_be_read_and_written_back(choices in prop::collection::vec(any::<u16>(), 0..3_000)) {
        check_all!(
            &choices, Pod, Node, Namespace, Service, Endpoints, EndpointSlice, ServiceAccount, ConfigMap, Secret,
            Deployment, ReplicaSet, StatefulSet, DaemonSet, Job, CronJob, Lease, Event, PersistentVolumeClaim,
            PodDisruptionBudget, Role, RoleBinding, ClusterRole, ClusterRoleBinding,
        );
    }
}

#[test]
fn objects_beyond_the_bound_are_all_taken_for_mended() {
    let decoder = Decoder::default();
    let read = |uid: usize, time: &str| {
        let map = json!({"metadata": {"name": "a", "uid": uid.to_string(), "creationTimestamp": time}});
        decoder.object::<ConfigMap>(map.to_string().as_bytes()).unwrap();
    };
    read(0, "2026-01-02T03:04:05Z");
    (1..=ODD_OBJECTS_MAX).for_each(|uid| read(uid, ""));
    assert!(decoder.was_mended("1") && !decoder.was_mended("0"));
    read(ODD_OBJECTS_MAX + 1, "");
    assert!(decoder.was_mended("0"));
}
