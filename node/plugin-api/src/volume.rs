//! The names by which nodes, controllers and drivers speak of a volume.

use sha2::{Digest, Sha256};

/// As a node's status lists it.
pub fn unique_name(driver: &str, handle: &str) -> String {
    format!("kubernetes.io/csi/{driver}^{handle}")
}

/// The VolumeAttachment by which the driver is asked to attach the volume to a node.
pub fn attachment(handle: &str, driver: &str, node: &str) -> String {
    let hash = Sha256::digest([handle, driver, node].concat());
    format!("csi-{}", base16ct::lower::encode_string(&hash))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_that_drivers_expect() {
        // The hash of "hdn".
        let hash = "9072ed11cc1acb5fa433a877ff339b6311d013f33bddd1d0092711a8ace5b16d";
        assert_eq!(attachment("h", "d", "n"), format!("csi-{hash}"));
        assert_eq!(unique_name("d", "h"), "kubernetes.io/csi/d^h");
    }
}
