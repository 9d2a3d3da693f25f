//! No two claims are bound to one volume.

use crate::{
    objects::{replay, Change, Write},
    Violation,
};

pub const INVARIANT: &str = "one claim for a volume";
const CLAIMS: &str = "persistentvolumeclaims";

/// # Errors
/// The first write that breaks it.
pub fn check(changes: &[&Change]) -> Result<(), Violation> {
    replay(changes, INVARIANT, |Write { resource, new, .. }, state| {
        let volume = new["spec"]["volumeName"].as_str().filter(|_| resource == CLAIMS)?;
        let claims = state.of(CLAIMS).filter(|claim| claim["spec"]["volumeName"] == volume).count();
        (claims > 1).then(|| format!("{claims} claims have the volume {volume}"))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_second_claim_of_a_volume_is_found() {
        let object = Some(json!({"spec": {"volumeName": "v"}}));
        let [a, b] = ["a", "b"].map(|name| Change {
            revision: 1,
            resource: CLAIMS.into(),
            name: name.into(),
            object: object.clone(),
        });
        assert!(check(&[&a, &a]).is_ok() && check(&[&a, &b]).is_err());
    }
}
