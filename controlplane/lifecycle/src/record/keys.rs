//! The CAs and the token key of a cluster, and the steps of their rotation. No clock and no files.
//!
//! A rotation has three steps: trust the next generation too, sign with it, and drop the previous one. Each step waits
//! until all machines have taken the one before, so that nobody meets a certificate that it does not trust yet.

mod existing;

use std::collections::BTreeSet;

use base64::{Engine, engine::general_purpose::STANDARD};
use keelstone_env::{Random, bug::LifecycleBug};
use keelstone_pki::{Request, certificates};
use serde::{Deserialize, Serialize};
use x509_parser::{certificate::X509Certificate, prelude::FromDer};

use super::forget_expired;
use crate::{
    Error, hash,
    pki::{self, Authority, BACKDATED_S, DAY_S, LIFETIME_S_MAX, PkiError, Subject, VALID_S, cluster::Cluster},
    refuse,
};

/// A rotation begins automatically this long before the CAs expire.
const ROTATED_BEFORE_END_S: i64 = 365 * DAY_S;
/// How long the tokens of a replaced key stay valid. Agents renew the tokens of pods at least once a day.
const OLD_TOKENS_S: i64 = DAY_S + 3_600;
/// A program that reads `ca.crt` only at its start survives so many rotations.
pub const CROSS_CERTIFICATES_MAX: usize = 4;
/// So many revocations of one CA are kept even if they seem expired: the clock that says so may be wrong.
pub const REVOCATIONS_KEPT: usize = 512;

/// A certificate as its CA remembers it, for a revocation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Issued {
    pub issuer: String,
    /// In base64.
    pub serial: String,
    pub not_before_unix_s: i64,
    pub not_after_unix_s: i64,
}

impl Issued {
    /// The first certificate of a PEM text.
    pub fn of(pem: &str) -> Option<Self> {
        let first = pki::first_certificate(pem)?;
        let (_, parsed) = X509Certificate::from_der(&first.der).ok()?;
        let issuer = parsed
            .issuer()
            .iter_common_name()
            .next()
            .and_then(|name| name.as_str().ok())
            .unwrap_or_default()
            .to_owned();
        let (not_before_unix_s, not_after_unix_s) = (first.not_before_unix_s, first.not_after_unix_s);
        Some(Self { issuer, serial: STANDARD.encode(parsed.raw_serial()), not_before_unix_s, not_after_unix_s })
    }

    /// Whether another CA signs by now, less than a third of the lifetime is left, or it is one of the
    /// long-lived ones that `keelstone machines` makes.
    pub(crate) fn is_due(&self, signer: &str, now: i64) -> bool {
        let now = if LifecycleBug::NoRenewal.is_planted() { self.not_before_unix_s } else { now };
        let lifetime_s = self.not_after_unix_s - self.not_before_unix_s - BACKDATED_S;
        self.issuer != signer
            || lifetime_s > LIFETIME_S_MAX
            || !(self.not_before_unix_s..self.not_after_unix_s - lifetime_s / 3).contains(&now)
    }
}

/// One CA of one generation. All texts are PEM.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signer {
    pub name: String,
    pub certificate: String,
    pub key: String,
    revoked: BTreeSet<Issued>,
    crl: String,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Generation {
    number: u32,
    /// In the order of [`Authority::ALL`].
    signers: [Signer; 3],
    token_key: String,
    token_public_key: String,
    not_after_unix_s: i64,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keys {
    /// Counts the steps that machines must take.
    pub step: u64,
    /// The generation that signs.
    current: Generation,
    /// During a rotation, the next or the previous generation.
    other: Option<Generation>,
    /// Each CA of the API signed by the one before it, the newest first.
    cross_certificates: Vec<String>,
    /// Public keys that sign no longer, each with the end of its tokens.
    old_token_keys: Vec<(String, i64)>,
    /// The start of all generations, so that a master whose clock is ahead makes no CA for the future.
    not_before_unix_s: i64,
}

impl Keys {
    pub fn new(random: &dyn Random, now: i64) -> Result<Self, Error> {
        let cluster = Cluster::new(random, now);
        let (current, not_before_unix_s) =
            (Generation::new(1, random, &cluster, now + VALID_S)?, cluster.not_before_unix_s);
        let (cross_certificates, old_token_keys) = (Vec::new(), Vec::new());
        Ok(Self { step: 1, current, other: None, cross_certificates, old_token_keys, not_before_unix_s })
    }

    pub fn signer(&self, authority: Authority) -> &Signer {
        &self.current.signers[authority as usize]
    }

    fn generations(&self) -> impl Iterator<Item = &Generation> {
        std::iter::once(&self.current).chain(&self.other)
    }

    /// The certificates that are trusted, the signer's first.
    pub fn bundle(&self, authority: Authority) -> String {
        self.generations().map(|generation| generation.signers[authority as usize].certificate.as_str()).collect()
    }

    pub fn crls(&self, authority: Authority) -> String {
        self.generations().map(|generation| generation.signers[authority as usize].crl.as_str()).collect()
    }

    pub fn token_key(&self) -> &str {
        &self.current.token_key
    }

    pub fn token_public_keys(&self) -> String {
        let trusted = self.generations().map(|generation| generation.token_public_key.as_str());
        trusted.chain(self.old_token_keys.iter().map(|(key, _)| key.as_str())).collect()
    }

    /// The `--ca-hash` of `keelstone join`.
    pub fn ca_hash(&self) -> String {
        ca_hashes(&self.signer(Authority::Api).certificate).into_iter().take(1).map(|(hash, _)| hash).collect()
    }

    /// Whether a certificate would be accepted, unless it is revoked.
    pub fn accepts(&self, issued: &Issued, now: i64) -> bool {
        now <= issued.not_after_unix_s && self.trusts(issued)
    }

    /// Whether the certificate's CA is trusted.
    pub fn trusts(&self, issued: &Issued) -> bool {
        self.generations().flat_map(|generation| &generation.signers).any(|signer| signer.name == issued.issuer)
    }

    pub fn is_revoked(&self, issued: &Issued) -> bool {
        self.generations().flat_map(|generation| &generation.signers).any(|signer| signer.revoked.contains(issued))
    }

    /// The certificate for a request in PEM, with the chain that leads to earlier CAs if it is a server's.
    pub fn sign(
        &self,
        subject: &Subject,
        request: &str,
        random: &dyn Random,
        now: i64,
        lifetime_s: i64,
    ) -> Result<String, Error> {
        let Some(request) = Request::from_pem(request.as_bytes()).ok().filter(|request| subject.matches(request))
        else {
            return refuse(format!("the certificate signing request is not for {}", subject.common_name));
        };
        let authority = self.signer(subject.authority).authority()?;
        let mut chain = pki::sign(&authority, &request, random, now, now + lifetime_s)?;
        if subject.authority == Authority::Api && !subject.alt_names.is_empty() {
            chain.extend(self.cross_certificates.iter().map(String::as_str));
        }
        Ok(chain)
    }

    pub fn revoke(&mut self, certificates: &[Issued], now: i64) -> Result<(), Error> {
        let certificates = if LifecycleBug::UnrevokedMachine.is_planted() { &[] } else { certificates };
        let generations = std::iter::once(&mut self.current).chain(&mut self.other);
        for signer in generations.flat_map(|generation| &mut generation.signers) {
            signer.revoke(certificates, now)?;
        }
        Ok(())
    }

    /// What all machines have to do for the rotation's present step, if one runs.
    pub fn rotation(&self) -> Option<&'static str> {
        self.other.as_ref().map(|other| match other.number > self.current.number {
            true => "trust the new CAs",
            false => "get certificates from the new CAs",
        })
    }

    /// Begins a rotation, unless one runs.
    pub fn begin_rotation(&mut self, random: &dyn Random, now: i64) -> Result<(), Error> {
        if self.other.is_none() {
            let id = Cluster::of(&self.signer(Authority::Api).certificate).and_then(|cluster| cluster.id);
            let cluster = Cluster { id, not_before_unix_s: self.not_before_unix_s };
            self.other = Some(Generation::new(self.current.number + 1, random, &cluster, now + VALID_S)?);
            self.step += 1;
        }
        Ok(())
    }

    /// Takes the next step of a rotation, once all machines have taken the present one.
    pub fn advance(&mut self, random: &dyn Random, now: i64) -> Result<(), Error> {
        match self.other.take() {
            None if self.current.not_after_unix_s - now < ROTATED_BEFORE_END_S => {
                return self.begin_rotation(random, now);
            }
            None => return Ok(()),
            Some(next) if next.number > self.current.number => {
                self.cross_certificates.insert(0, self.cross_certificate(&next)?);
                self.cross_certificates.truncate(CROSS_CERTIFICATES_MAX);
                self.other = Some(std::mem::replace(&mut self.current, next));
            }
            Some(previous) => self.old_token_keys.push((previous.token_public_key, now + OLD_TOKENS_S)),
        }
        self.step += 1;
        Ok(())
    }

    /// Stops accepting the tokens of the replaced keys whose time has ended by `until`.
    pub fn drop_old_token_keys(&mut self, until: i64) {
        let before = self.old_token_keys.len();
        self.old_token_keys.retain(|(_, end)| until < *end);
        self.step += u64::from(self.old_token_keys.len() < before);
    }

    fn cross_certificate(&self, next: &Generation) -> Result<String, Error> {
        let next = &next.signers[Authority::Api as usize];
        let Some(certificate) = pki::first_certificate(&next.certificate) else {
            return refuse(format!("the certificate of {} cannot be read", next.name));
        };
        // Unique, because the key is new.
        let serial = u128::from_str_radix(&hash(certificate.key.as_der())[..32], 16).unwrap_or_default();
        Ok(self.signer(Authority::Api).authority()?.cross_sign(&certificate, serial).map_err(PkiError::from)?)
    }
}

impl Generation {
    fn new(number: u32, random: &dyn Random, cluster: &Cluster, not_after_unix_s: i64) -> Result<Self, Error> {
        let [api, store, front_proxy] = Authority::ALL.map(|authority| -> Result<Signer, Error> {
            let (name, key) = (format!("keelstone-{}-{number}", authority.file()), pki::new_key(random));
            let certificate = pki::authority_params(&name, cluster, not_after_unix_s).self_signed(&key)?.pem();
            Ok(Signer { name, certificate, key: key.to_pem(), revoked: BTreeSet::new(), crl: String::new() })
        });
        let token = pki::new_key(random);
        let (token_key, token_public_key) = (token.to_pem(), token.public_key_pem());
        Ok(Self { number, signers: [api?, store?, front_proxy?], token_key, token_public_key, not_after_unix_s })
    }
}

impl Signer {
    fn authority(&self) -> Result<keelstone_pki::Authority, PkiError> {
        Ok(keelstone_pki::Authority::new(&self.certificate, &self.key)?)
    }

    fn revoke(&mut self, certificates: &[Issued], now: i64) -> Result<(), Error> {
        let own: Vec<Issued> = certificates.iter().filter(|issued| issued.issuer == self.name).cloned().collect();
        if own.is_empty() {
            return Ok(());
        }
        forget_expired(&mut self.revoked, REVOCATIONS_KEPT, now - DAY_S);
        self.revoked.extend(own);
        let serials =
            Vec::from_iter(self.revoked.iter().map(|issued| STANDARD.decode(&issued.serial).unwrap_or_default()));
        self.crl = self.authority()?.revocation_list(&serials, now - BACKDATED_S).map_err(PkiError::from)?;
        Ok(())
    }
}

/// Each certificate of a bundle with the hash of its public key, which is the one that kubeadm prints.
pub fn ca_hashes(bundle: &str) -> Vec<(String, String)> {
    let all = certificates(bundle.as_bytes()).into_iter().flatten();
    all.map(|certificate| (format!("sha256:{}", hash(certificate.key.as_der())), certificate.to_pem())).collect()
}
