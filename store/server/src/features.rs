//! etcd's feature gates. What this store does is fixed: they are known, so that command lines go on working and metrics say what
//! is true, and change nothing.

/// Name, stage in etcd, and whether this store does it.
pub(crate) const FEATURES: [(&str, &str, bool); 9] = [
    ("CompactHashCheck", "ALPHA", true),
    ("FastLeaseKeepAlive", "BETA", true),
    ("InitialCorruptCheck", "ALPHA", true),
    ("LeaseCheckpoint", "ALPHA", false),
    ("LeaseCheckpointPersist", "ALPHA", false),
    ("PriorityRequest", "ALPHA", false),
    ("SetMemberLocalAddr", "ALPHA", false),
    ("StopGRPCServiceOnDefrag", "ALPHA", false),
    ("TxnModeWriteWithSharedBuffer", "BETA", false),
];

/// Stand for all features of a stage.
const STAGES: [&str; 2] = ["AllAlpha", "AllBeta"];

/// Checks the value of `--feature-gates`: `Name=true,Other=false`.
///
/// # Errors
/// A description of the mistake, in etcd's words.
pub(crate) fn check(text: &str) -> Result<(), String> {
    for gate in text.split(',').map(str::trim).filter(|gate| !gate.is_empty()) {
        let Some((name, value)) = gate.split_once('=') else { return Err(format!("missing bool value for {gate}")) };
        let (name, value) = (name.trim(), value.trim());
        if !["true", "false"].contains(&value.to_ascii_lowercase().as_str()) {
            return Err(format!("invalid value of {name}={value}"));
        }
        if !STAGES.contains(&name) && !FEATURES.iter().any(|(known, ..)| *known == name) {
            return Err(format!("unrecognized feature gate: {name}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_gates_pass_and_all_else_is_named() {
        assert_eq!(check(""), Ok(()));
        assert_eq!(check("LeaseCheckpoint=true, AllBeta=False"), Ok(()));
        assert_eq!(check("Nonsense=true"), Err("unrecognized feature gate: Nonsense".into()));
        assert_eq!(check("LeaseCheckpoint"), Err("missing bool value for LeaseCheckpoint".into()));
        assert_eq!(check("LeaseCheckpoint=x"), Err("invalid value of LeaseCheckpoint=x".into()));
    }
}
