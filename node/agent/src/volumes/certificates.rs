//! Certificates of pods, from PodCertificateRequests that a signer of the cluster answers: renewed before they end.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use k8s_openapi::{
    api::{
        certificates::v1::PodCertificateRequest,
        core::v1::{Node, Pod, PodCertificateProjection, ServiceAccount},
    },
    apimachinery::pkg::apis::meta::v1::Time,
};
use keelstone_client::{Client, ClientResult, Object};
use keelstone_env::Env;
use keelstone_pki::{KeyKind, NewKey};
use serde_json::json;

use crate::{
    constants::{CERTIFICATE_POLL_MS, CERTIFICATE_POLLS_MAX},
    materials::MaterialError,
    objects::Objects,
};

/// A private key and the certificates for it, as texts.
#[derive(Clone)]
pub struct Credentials {
    pub key: String,
    pub chain: String,
    renew_at_unix_s: i64,
    ends_at_unix_s: i64,
}

/// A request that is under way.
#[derive(Clone)]
struct PendingRequest {
    name: String,
    key: String,
}

#[derive(Clone, Default)]
struct CertificateState {
    issued: Option<Credentials>,
    pending: Option<PendingRequest>,
}

/// Pod uid, volume, number of the source in the volume.
type SourceKey = (String, String, usize);

pub struct Certificates {
    env: Env,
    client: Client,
    node: String,
    state: Mutex<BTreeMap<SourceKey, CertificateState>>,
}

enum Answer {
    Open,
    Issued(Credentials),
    Refused(String),
}

/// The kind of key that a pod asks for; `Unknown` if no key of this kind is made here.
pub fn key_kind(name: &str) -> KeyKind {
    match name {
        "ED25519" => KeyKind::Ed25519,
        "ECDSAP256" => KeyKind::P256,
        "ECDSAP384" => KeyKind::P384,
        _ => KeyKind::Unknown,
    }
}

impl Certificates {
    pub fn new(env: &Env, client: &Client, node: &str) -> Self {
        Self { env: env.clone(), client: client.clone(), node: node.to_owned(), state: Mutex::default() }
    }

    /// The pod's certificate for one source of a volume. One that is known stays until its signer wants it renewed, and
    /// longer if no other is to be had.
    ///
    /// # Errors
    /// If the signer refuses, or has not answered yet: the request stays, and the next call polls it again.
    pub async fn get(
        &self,
        objects: &Objects,
        pod: &Arc<Pod>,
        volume: &str,
        source: usize,
        wanted: &PodCertificateProjection,
    ) -> Result<Credentials, MaterialError> {
        let source_key = (pod.uid().to_owned(), volume.to_owned(), source);
        let state = self.state.lock().expect("no panic under this lock").get(&source_key).cloned().unwrap_or_default();
        let now_unix_s = self.env.unix_time_s();
        if let Some(issued) = state.issued.as_ref().filter(|issued| now_unix_s < issued.renew_at_unix_s) {
            return Ok(issued.clone());
        }
        match self.renew(objects, pod, &source_key, state.clone(), wanted).await {
            Ok(issued) => Ok(issued),
            Err(error) => match state.issued.filter(|issued| now_unix_s < issued.ends_at_unix_s) {
                Some(issued) => {
                    tracing::info!(pod = %pod.key(), %error, "a certificate was not renewed: the pod keeps the old one");
                    Ok(issued)
                }
                None => Err(error),
            },
        }
    }

    async fn renew(
        &self,
        objects: &Objects,
        pod: &Pod,
        source_key: &SourceKey,
        state: CertificateState,
        wanted: &PodCertificateProjection,
    ) -> Result<Credentials, MaterialError> {
        let remember = |state: CertificateState| {
            self.state.lock().expect("no panic under this lock").insert(source_key.clone(), state);
        };
        let pending = match state.pending {
            Some(pending) => pending,
            None => {
                let new = NewKey::generate(key_kind(&wanted.key_type));
                let new =
                    new.ok_or_else(|| MaterialError::Missing(format!("failed to generate a {} key", wanted.key_type)))?;
                let name = objects.retry_forbidden(|| self.request(pod, wanted, &new)).await?;
                let pending = PendingRequest { name, key: new.key_pem };
                remember(CertificateState { issued: state.issued.clone(), pending: Some(pending.clone()) });
                pending
            }
        };
        let requests = self.client.namespaced::<PodCertificateRequest>(pod.namespace());
        for _ in 0..CERTIFICATE_POLLS_MAX {
            let Some(request) = objects.retry_forbidden(|| requests.get_opt(&pending.name)).await? else {
                // Somebody has removed it: the next call asks anew.
                remember(CertificateState { issued: state.issued, pending: None });
                return Err(MaterialError::Missing(format!("podcertificaterequest \"{}\" not found", pending.name)));
            };
            match answer(&request, &pending.key) {
                Answer::Open => tokio::time::sleep(Duration::from_millis(CERTIFICATE_POLL_MS)).await,
                Answer::Issued(issued) => {
                    remember(CertificateState { issued: Some(issued.clone()), pending: None });
                    return Ok(issued);
                }
                Answer::Refused(why) => {
                    return Err(MaterialError::Missing(format!("podcertificaterequest {} {why}", pending.name)));
                }
            }
        }
        Err(MaterialError::Missing(format!(
            "{} has not answered podcertificaterequest {}",
            wanted.signer_name, pending.name
        )))
    }

    /// The name of a new request.
    async fn request(&self, pod: &Pod, wanted: &PodCertificateProjection, new: &NewKey) -> ClientResult<String> {
        let account = pod.spec.as_ref().and_then(|s| s.service_account_name.clone()).unwrap_or_default();
        let account = self.client.namespaced::<ServiceAccount>(pod.namespace()).get(&account).await?;
        let node = self.client.resource::<Node>().get(&self.node).await?;
        let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": pod.name(), "uid": pod.uid()});
        let mut request = PodCertificateRequest::default();
        request.metadata.generate_name = Some("req-".into());
        request.metadata.namespace = Some(pod.namespace().to_owned());
        request.metadata.owner_references = serde_json::from_value(json!([owner])).ok();
        request.spec.signer_name.clone_from(&wanted.signer_name);
        request.spec.pod_name = pod.name().to_owned();
        request.spec.pod_uid = pod.uid().to_owned();
        request.spec.service_account_name = account.name().to_owned();
        request.spec.service_account_uid = account.uid().to_owned();
        request.spec.node_name = node.name().to_owned();
        request.spec.node_uid = node.uid().to_owned();
        request.spec.max_expiration_seconds = wanted.max_expiration_seconds;
        request.spec.stub_pkc_s10_request.0.clone_from(&new.request);
        request.spec.unverified_user_annotations.clone_from(&wanted.user_annotations);
        let requests = self.client.namespaced::<PodCertificateRequest>(pod.namespace());
        requests.create(&request).await.map(|made| made.name().to_owned())
    }

    /// The pod is gone.
    pub fn forget(&self, uid: &str) {
        self.state.lock().expect("no panic under this lock").retain(|(pod, _, _), _| pod != uid);
    }
}

fn answer(request: &PodCertificateRequest, key: &str) -> Answer {
    let status = request.status.clone().unwrap_or_default();
    let conditions = status.conditions.iter().flatten();
    let Some(decided) = conditions.into_iter().find(|c| matches!(c.type_.as_str(), "Denied" | "Failed" | "Issued"))
    else {
        return Answer::Open;
    };
    if decided.type_ != "Issued" {
        let how = if decided.type_ == "Denied" { "was denied" } else { "failed" };
        return Answer::Refused(format!("{how}, reason={:?}, message={:?}", decided.reason, decided.message));
    }
    let second = |time: Option<Time>| time.map_or(0, |time| time.0.as_second());
    Answer::Issued(Credentials {
        key: key.to_owned(),
        chain: status.certificate_chain.unwrap_or_default(),
        renew_at_unix_s: second(status.begin_refresh_at),
        ends_at_unix_s: second(status.not_after),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_read_from_the_conditions() {
        let read = |conditions| {
            let status = json!({"conditions": conditions, "certificateChain": "c",
                                "beginRefreshAt": "1970-01-01T00:00:10Z", "notAfter": "1970-01-01T00:00:20Z"});
            let status = serde_json::from_value(status).unwrap();
            answer(&PodCertificateRequest { status, ..PodCertificateRequest::default() }, "k")
        };
        let condition = |kind| {
            json!([{"type": kind, "status": "True", "reason": "R", "message": "m",
                                       "lastTransitionTime": "1970-01-01T00:00:00Z"}])
        };
        assert!(matches!(read(json!([])), Answer::Open));
        let Answer::Issued(issued) = read(condition("Issued")) else { panic!("not issued") };
        assert_eq!((issued.chain.as_str(), issued.renew_at_unix_s, issued.ends_at_unix_s), ("c", 10, 20));
        let Answer::Refused(why) = read(condition("Denied")) else { panic!("not refused") };
        assert_eq!(why, "was denied, reason=\"R\", message=\"m\"");
    }
}
