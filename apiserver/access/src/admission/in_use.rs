//! Volumes, claims and their attributes classes begin with the finalizer that keeps them while they are in use. A controller takes it off.

use keelstone_machinery::meta;
use serde_json::Value;

use super::Request;

const PROTECTED: [(&str, &str, &str); 3] = [
    ("", "persistentvolumeclaims", "kubernetes.io/pvc-protection"),
    ("", "persistentvolumes", "kubernetes.io/pv-protection"),
    ("storage.k8s.io", "volumeattributesclasses", "kubernetes.io/vac-protection"),
];

/// `request` is a creation.
pub fn add_finalizer(request: &Request, object: &mut Value) {
    let Some((.., finalizer)) = PROTECTED.iter().find(|(group, resource, _)| request.is(group, resource)) else {
        return;
    };
    let mut finalizers: Vec<String> = meta::finalizers(object).into_iter().map(str::to_owned).collect();
    if !finalizers.iter().any(|one| one == finalizer) {
        finalizers.push((*finalizer).to_owned());
        meta::set_finalizers(object, &finalizers.iter().map(String::as_str).collect::<Vec<_>>());
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::admission::testing::request;

    #[test]
    fn a_finalizer_is_added_once() {
        let mut claim = json!({"metadata": {"name": "a", "finalizers": ["x/y"]}});
        for _ in 0..2 {
            add_finalizer(&request("persistentvolumeclaims", "a"), &mut claim);
            assert_eq!(meta::finalizers(&claim), ["x/y", "kubernetes.io/pvc-protection"]);
        }
    }
}
