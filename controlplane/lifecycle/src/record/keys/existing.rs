//! Keys that exist before the record: those of `keelstone machines`, of kubeadm, or an administrator's own.

use std::collections::BTreeSet;

use base64::{Engine, engine::general_purpose::STANDARD};
use keelstone_access::authn::TokenKeys;
use x509_parser::{pem::Pem, prelude::FromDer, revocation_list::CertificateRevocationList};

use super::{Generation, Issued, Keys, Signer};
use crate::{
    Error,
    pki::{Authority, Pki, first_certificate},
};

impl Keys {
    /// Takes over the CAs, their revocation lists and the token key of a directory.
    pub(crate) fn of_directory(pki: &Pki, now: i64) -> Result<Self, Error> {
        let [api, store, front_proxy] = Authority::ALL.map(|authority| read_signer(pki, authority, now));
        let signers = [api?, store?, front_proxy?];
        let own = signers.iter().filter_map(|signer| Issued::of(&signer.certificate)).collect::<Vec<_>>();
        let token_key = pki.read("sa.key")?;
        TokenKeys::from_pem(&token_key).map_err(|why| unusable(pki, "sa.key", why))?;
        // The API server also takes a private key where it expects a public one.
        let token_public_key = keelstone_pki::public_key_pem(&token_key).unwrap_or_else(|| token_key.clone());
        let not_after_unix_s = own.iter().map(|ca| ca.not_after_unix_s).min().unwrap_or(now);
        Ok(Self {
            step: 1,
            current: Generation { number: 1, signers, token_key, token_public_key, not_after_unix_s },
            other: None,
            cross_certificates: Vec::new(),
            old_token_keys: Vec::new(),
            not_before_unix_s: own.first().map_or(now, |api| api.not_before_unix_s),
        })
    }

    /// The file of a master's directory, if any, whose content these keys lack. The master's task would overwrite it.
    pub(crate) fn lacked_file(&self, pki: &Pki) -> Option<String> {
        let differs = |name: &str, own: &str| pki.read(name).is_ok_and(|text| text.trim() != own.trim());
        let of_authorities = Authority::ALL.into_iter().flat_map(|authority| {
            let (signer, file) = (self.signer(authority), authority.file());
            let (crt, crl) = (format!("{file}.crt"), format!("{file}.crl"));
            let is_revoked = |serial: &String| signer.revoked.iter().any(|issued| issued.serial == *serial);
            let lacks_serials = pki.has(&crl) && !serials(pki, &crl).is_ok_and(|all| all.iter().all(is_revoked));
            [differs(&crt, &signer.certificate).then_some(crt), lacks_serials.then_some(crl)]
        });
        let of_tokens = [("sa.key", self.token_key()), ("sa.pub", &self.current.token_public_key)];
        let of_tokens = of_tokens.into_iter().filter(|(name, own)| differs(name, own)).map(|(name, _)| name.to_owned());
        of_authorities.flatten().chain(of_tokens).next()
    }
}

fn unusable(pki: &Pki, name: &str, why: impl std::fmt::Display) -> Error {
    Error::Usage(format!("{}: {why}", pki.path(name).display()))
}

fn read_signer(pki: &Pki, authority: Authority, now: i64) -> Result<Signer, Error> {
    let [crt, key_file, crl] = ["crt", "key", "crl"].map(|ending| format!("{}.{ending}", authority.file()));
    let (text, key) = (pki.read(&crt)?, pki.read(&key_file)?);
    keelstone_pki::Authority::new(&text, &key).map_err(|why| unusable(pki, &key_file, why))?;
    let own = first_certificate(&text).ok_or_else(|| unusable(pki, &crt, "it has no certificate"))?;
    // A list does not say when its certificates expire.
    let issued = |serial| Issued {
        issuer: own.common_name.clone(),
        serial,
        not_before_unix_s: own.not_before_unix_s,
        not_after_unix_s: own.not_after_unix_s,
    };
    let revoked: Vec<Issued> =
        if pki.has(&crl) { serials(pki, &crl)? } else { Vec::new() }.into_iter().map(issued).collect();
    // Bundles are joined from these texts.
    let certificate = format!("{}\n", text.trim_end());
    let mut signer = Signer { name: own.common_name, certificate, key, revoked: BTreeSet::new(), crl: String::new() };
    signer.revoke(&revoked, now)?;
    Ok(signer)
}

/// The serial numbers in any number of lists in PEM, or in one in DER.
fn serials(pki: &Pki, name: &str) -> Result<Vec<String>, Error> {
    let file = pki.read_bytes(name)?;
    let mut lists: Vec<Vec<u8>> = Pem::iter_from_buffer(&file).map_while(Result::ok).map(|pem| pem.contents).collect();
    if lists.is_empty() && !file.trim_ascii().is_empty() {
        lists.push(file);
    }
    let mut serials = Vec::new();
    for der in &lists {
        let (_, list) = CertificateRevocationList::from_der(der).map_err(|why| unusable(pki, name, why))?;
        serials.extend(list.iter_revoked_certificates().map(|entry| STANDARD.encode(entry.raw_serial())));
    }
    Ok(serials)
}
