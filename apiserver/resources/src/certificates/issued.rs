//! The rules of a pod's certificate as its signer hands it over.

use keelstone_machinery::field::Causes;
use keelstone_pki::{Certificate, PublicKey, certificates_lossy};
use serde_json::Value;

use crate::check;
use crate::columns::unix_s;
use crate::json::{int, is_empty, text};

const CHAIN: &str = "status.certificateChain";
const NOT_BEFORE: &str = "status.notBefore";
const NOT_AFTER: &str = "status.notAfter";
const REFRESH: &str = "status.beginRefreshAt";
const CHAIN_BYTES_MAX: usize = 100 * 1024;
const LIFE_S_MIN: i64 = 3600;
/// The certificate is renewed within its life, and not in its first or last minutes.
const REFRESH_MARGIN_S: i64 = 600;
/// How far the signer's clock may be off.
const CLOCK_S_MAX: i64 = 300;

/// The first thing that is wrong with an issued certificate, which is to be for `key`.
pub fn check(now_unix_s: i64, object: &Value, key: Option<&PublicKey>, causes: &mut Causes) {
    let chain = text(object, CHAIN);
    if chain.len() > CHAIN_BYTES_MAX {
        return check::too_long(causes, CHAIN, CHAIN_BYTES_MAX);
    }
    let found = certificates_lossy(chain.as_bytes());
    let refuse =
        |causes: &mut Causes, path: &str, detail: &str| check::invalid(causes, path, &"<value omitted>".into(), detail);
    let leaf = match found.first() {
        None => return refuse(causes, CHAIN, "issued certificate chain must contain at least one certificate"),
        Some(Err(_)) => return refuse(causes, CHAIN, "leaf certificate does not parse as valid X.509"),
        Some(Ok(leaf)) => leaf,
    };
    if leaf.alt_names.domains.iter().any(|domain| domain.split('.').any(str::is_empty)) {
        refuse(causes, CHAIN, "leaf certificate should not contain a DNSName with an empty part");
    }
    let is_address = |email: &String| email.rsplit_once('@').is_some_and(|(a, b)| !a.is_empty() && !b.is_empty());
    if !leaf.alt_names.emails.iter().all(is_address) {
        refuse(causes, CHAIN, "leaf certificate should not contain invalid EmailAddress");
    }
    if key != Some(&leaf.key) {
        return refuse(causes, CHAIN, "leaf certificate was not issued to the requested public key");
    }
    let absent: Vec<&str> =
        [NOT_BEFORE, NOT_AFTER, REFRESH].into_iter().filter(|path| is_empty(object, path)).collect();
    if !absent.is_empty() {
        let detail = "must be present and consistent with the issued certificate";
        return absent.into_iter().for_each(|path| check::required(causes, path, detail));
    }
    if let Some((path, detail)) = wrong_time(now_unix_s, object, leaf) {
        return refuse(causes, path, &detail);
    }
    if found.iter().any(Result::is_err) {
        refuse(causes, CHAIN, "intermediate certificate does not parse as valid X.509");
    }
}

fn wrong_time(now_unix_s: i64, object: &Value, leaf: &Certificate) -> Option<(&'static str, String)> {
    let (not_before, not_after) = (leaf.not_before_unix_s, leaf.not_after_unix_s);
    let (life, longest) = (not_after - not_before, int(object, "spec.maxExpirationSeconds").unwrap_or(0));
    let time = |path| unix_s(text(object, path));
    let refresh = time(REFRESH).unwrap_or(0);
    Some(match () {
        () if time(NOT_BEFORE) != Some(not_before) => {
            (NOT_BEFORE, "must be set to the NotBefore time encoded in the leaf certificate".into())
        }
        () if (now_unix_s - not_before).abs() >= CLOCK_S_MAX => {
            (NOT_BEFORE, "must be set to within 5 minutes of kube-apiserver's current time".into())
        }
        () if time(NOT_AFTER) != Some(not_after) => {
            (NOT_AFTER, "must be set to the NotAfter time encoded in the leaf certificate".into())
        }
        () if life < LIFE_S_MIN => (CHAIN, "leaf certificate lifetime must be >= 1 hour".into()),
        () if life > longest => {
            (CHAIN, format!("leaf certificate lifetime must be <= spec.maxExpirationSeconds ({longest})"))
        }
        () if refresh < not_before + REFRESH_MARGIN_S => {
            (REFRESH, "must be at least 10 minutes after status.notBefore".into())
        }
        () if refresh > not_after - REFRESH_MARGIN_S => {
            (REFRESH, "must be at least 10 minutes before status.notAfter".into())
        }
        () => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::prelude::{BASE64_STANDARD, Engine};
    use keelstone_machinery::{meta::rfc3339_from_unix, testing::sound};
    use keelstone_pki::{Authority, Request, Terms};
    use rcgen::{CertificateParams, KeyPair};
    use serde_json::json;

    const NOW: i64 = 1_800_000_000;

    /// The errors of a certificate that lives for `life` seconds and is renewed after `refresh`.
    fn errors(life: i64, refresh: i64, change: impl FnOnce(&mut Value)) -> Vec<String> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let authority = CertificateParams::default().self_signed(&key).unwrap().pem();
        let authority = Authority::new(&authority, &key.serialize_pem()).unwrap();
        let mut object = sound("PodCertificateRequest", "");
        let request = BASE64_STANDARD.decode(text(&object, "spec.stubPKCS10Request")).unwrap();
        let request = Request::from_der(&request).unwrap();
        let terms = Terms { usages: &[], serial: 1, not_before_unix_s: NOW, not_after_unix_s: NOW + life };
        object["spec"]["maxExpirationSeconds"] = 7200.into();
        object["status"] = json!({
            "certificateChain": authority.sign(&request, &terms).unwrap(), "notBefore": rfc3339_from_unix(NOW),
            "notAfter": rfc3339_from_unix(NOW + life), "beginRefreshAt": rfc3339_from_unix(NOW + refresh),
        });
        change(&mut object);
        let mut causes = Causes::new();
        check(NOW, &object, Some(&request.key), &mut causes);
        causes.list().iter().map(|cause| cause.field.clone()).collect()
    }

    #[test]
    fn times_at_their_bounds() {
        for (life, refresh, wrong) in [
            (3600, 600, &[][..]),
            (7200, 6600, &[]),
            (3599, 600, &[CHAIN]),
            (7201, 600, &[CHAIN]),
            (3600, 599, &[REFRESH]),
            (3600, 3001, &[REFRESH]),
        ] {
            assert_eq!(errors(life, refresh, |_| {}), wrong, "{life} {refresh}");
        }
    }

    #[test]
    fn what_the_status_says_is_what_the_certificate_says() {
        let with = |field: &str, value: &str| errors(3600, 600, |object| object["status"][field] = value.into());
        assert_eq!(with("notBefore", ""), [NOT_BEFORE]);
        assert_eq!(with("notAfter", "2030-01-01T00:00:00Z"), [NOT_AFTER]);
        assert_eq!(with("certificateChain", "x"), [CHAIN]);
        assert_eq!(with("certificateChain", &"x".repeat(CHAIN_BYTES_MAX + 1)), [CHAIN]);
    }
}
