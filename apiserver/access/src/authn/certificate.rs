//! What a client certificate says about its user besides the name and the groups.

use sha2::{Digest, Sha256};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::{User, user::CREDENTIAL_ID};

/// Kubernetes' attribute of a subject for the user's UID.
const UID_OID: &str = "1.3.6.1.4.1.57683.2";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateDetails {
    uid: String,
    credential_id: String,
}

impl CertificateDetails {
    /// # Errors
    /// Why the certificate authenticates nobody: it has several UIDs, or one that is empty or no text.
    pub fn read(der: &[u8]) -> Result<Self, String> {
        let (_, certificate) = X509Certificate::from_der(der).map_err(|error| error.to_string())?;
        let attributes = certificate.subject().iter_attributes();
        let uids: Vec<_> = attributes.filter(|one| one.attr_type().to_id_string() == UID_OID).collect();
        let uid = match uids[..] {
            [] => "",
            [one] => one.as_str().ok().filter(|uid| !uid.is_empty()).ok_or("its UID is empty or no text")?,
            _ => return Err(format!("it has {} UIDs", uids.len())),
        };
        Ok(Self {
            uid: uid.to_owned(),
            credential_id: format!("X509SHA256={}", base16ct::lower::encode_string(&Sha256::digest(der))),
        })
    }

    /// Completes the user of this certificate.
    pub fn add_to(&self, user: &mut User) {
        user.uid.clone_from(&self.uid);
        user.extra.insert(CREDENTIAL_ID.into(), vec![self.credential_id.clone()]);
    }
}
