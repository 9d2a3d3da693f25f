use pem::{EncodeConfig, LineEnding, Pem};
use yasna::{Tag, models::ObjectIdentifier};

const EC_PUBLIC_KEY: &[u64] = &[1, 2, 840, 10045, 2, 1];

/// An elliptic key of PKCS #8 (`PRIVATE KEY`) in the form of SEC 1 (`EC PRIVATE KEY`, RFC 5915); `None` for any other text.
pub fn to_sec1(key_pem: &str) -> Option<String> {
    let block = pem::parse(key_pem).ok().filter(|block| block.tag() == "PRIVATE KEY")?;
    let ((algorithm, curve), key) = yasna::parse_der(block.contents(), |reader| {
        reader.read_sequence(|info| {
            info.next().read_u8()?;
            let algorithm =
                info.next().read_sequence(|named| Ok((named.next().read_oid()?, named.next().read_der()?)))?;
            Ok((algorithm, info.next().read_bytes()?))
        })
    })
    .ok()?;
    if algorithm != ObjectIdentifier::from_slice(EC_PUBLIC_KEY) {
        return None;
    }
    let (version, secret, public) = yasna::parse_der(&key, |reader| {
        reader.read_sequence(|key| {
            let (version, secret) = (key.next().read_der()?, key.next().read_der()?);
            key.read_optional(|curve| curve.read_tagged(Tag::context(0), |curve| curve.read_der()))?;
            Ok((version, secret, key.next().read_der()?))
        })
    })
    .ok()?;
    // PKCS #8 names the curve outside of the key; without that wrapping the key must name it itself.
    let der = yasna::construct_der(|writer| {
        writer.write_sequence(|key| {
            key.next().write_der(&version);
            key.next().write_der(&secret);
            key.next().write_tagged(Tag::context(0), |writer| writer.write_der(&curve));
            key.next().write_der(&public);
        });
    });
    Some(pem::encode_config(&Pem::new("EC PRIVATE KEY", der), EncodeConfig::new().set_line_ending(LineEnding::LF)))
}

#[cfg(test)]
mod tests {
    use rustls::crypto::ring::sign::any_supported_type;
    use rustls_pki_types::{PrivateKeyDer, pem::PemObject};

    use super::*;
    use crate::{KeyKind, NewKey};

    #[test]
    fn both_forms_are_one_key() {
        let public = |pem: &str| {
            let key = any_supported_type(&PrivateKeyDer::from_pem_slice(pem.as_bytes()).unwrap()).unwrap();
            key.public_key().unwrap().to_vec()
        };
        for kind in [KeyKind::P256, KeyKind::P384] {
            let pkcs8 = NewKey::generate(kind).unwrap().key_pem;
            let sec1 = to_sec1(&pkcs8).unwrap();
            assert!(sec1.starts_with("-----BEGIN EC PRIVATE KEY-----\n"));
            assert_eq!(public(&sec1), public(&pkcs8));
            assert_eq!(to_sec1(&sec1), None);
        }
        assert_eq!(to_sec1(&NewKey::generate(KeyKind::Ed25519).unwrap().key_pem), None);
    }
}
