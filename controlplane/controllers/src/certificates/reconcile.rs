use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use k8s_openapi::{
    ByteString,
    api::{
        authorization::v1::{ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec},
        certificates::v1::{
            CertificateSigningRequest, CertificateSigningRequestCondition, CertificateSigningRequestStatus,
        },
    },
};
use keelstone_client::{Client, ClientError, ClientResult, DeleteOptions, Object, Store};
use keelstone_pki::{Authority, Request};
use keelstone_runtime::{Action, Controller, ReconcileError, Reconciler, SharedInformers};

use super::{
    plan::{Step, plan},
    sign::sign,
};
use crate::{Selection, common::clock, constants::REQUEST_DECIDED_S};

const GROUP: &str = "certificates.k8s.io";

/// Approves, signs and removes requests for certificates.
pub struct CertificateController {
    client: Client,
    requests: Store<CertificateSigningRequest>,
    authority: Option<Authority>,
    approves: bool,
    cleans: bool,
}

impl CertificateController {
    /// Without an authority requests are approved and not signed.
    pub fn controller(
        client: &Client,
        informers: &SharedInformers,
        authority: Option<Authority>,
        selection: &Selection,
    ) -> Controller {
        let client = client.named("certificate-controller");
        let requests = informers.store::<CertificateSigningRequest>();
        let env = client.env().clone();
        let this = Self {
            client,
            requests: requests.clone(),
            authority: authority.filter(|_| selection.runs("certificatesigningrequest-signing")),
            approves: selection.runs("certificatesigningrequest-approving"),
            cleans: selection.runs("certificatesigningrequest-cleaner"),
        };
        Controller::new(&env, Arc::new(this)).watch(&requests)
    }

    /// Whether the user of a request may create a subresource of requests, which is how roles name the users to
    /// approve.
    async fn may(&self, request: &CertificateSigningRequest, subresource: &str) -> ClientResult<bool> {
        let spec = &request.spec;
        let attributes = ResourceAttributes {
            group: Some(GROUP.to_owned()),
            resource: Some("certificatesigningrequests".to_owned()),
            subresource: Some(subresource.to_owned()),
            verb: Some("create".to_owned()),
            version: Some("*".to_owned()),
            ..ResourceAttributes::default()
        };
        let review = SubjectAccessReview {
            spec: SubjectAccessReviewSpec {
                user: spec.username.clone(),
                uid: spec.uid.clone(),
                groups: spec.groups.clone(),
                extra: spec.extra.clone(),
                resource_attributes: Some(attributes),
                ..SubjectAccessReviewSpec::default()
            },
            ..SubjectAccessReview::default()
        };
        let answer = self.client.resource::<SubjectAccessReview>().create(&review).await?;
        Ok(answer.status.is_some_and(|status| status.allowed))
    }

    /// Writes a request with a further condition, or with its certificate.
    async fn write(
        &self,
        subresource: &str,
        mut request: CertificateSigningRequest,
        change: impl FnOnce(&mut CertificateSigningRequestStatus),
    ) -> ClientResult<()> {
        change(request.status.get_or_insert_default());
        let (api, name) = (self.client.resource::<CertificateSigningRequest>(), request.name().to_owned());
        let written: ClientResult<CertificateSigningRequest> =
            api.update_subresource(&name, subresource, &request).await;
        written.map(drop)
    }

    async fn sign(&self, request: CertificateSigningRequest, asked: &Request) -> Result<(), ReconcileError> {
        let Some(authority) = &self.authority else { return Ok(()) };
        let spec = &request.spec;
        let usages = spec.usages.as_deref().unwrap_or_default();
        let certificate = sign(self.client.env(), authority, asked, usages, spec.expiration_seconds)
            .map_err(|error| ReconcileError::Other(format!("{}: {error}", request.name())))?;
        let change = |status: &mut CertificateSigningRequestStatus| {
            status.certificate = Some(ByteString(certificate.into_bytes()));
        };
        Ok(self.write("status", request, change).await?)
    }
}

fn condition(kind: &str, reason: &str, message: &str) -> CertificateSigningRequestCondition {
    CertificateSigningRequestCondition {
        type_: kind.to_owned(),
        status: "True".to_owned(),
        reason: Some(reason.to_owned()),
        message: Some(message.to_owned()),
        ..CertificateSigningRequestCondition::default()
    }
}

/// The request may have been deleted in the meantime, which leaves nothing to do.
fn ignore_not_found(written: ClientResult<()>) -> ClientResult<()> {
    written.or_else(|error: ClientError| if error.is_not_found() { Ok(()) } else { Err(error) })
}

#[async_trait]
impl Reconciler for CertificateController {
    fn name(&self) -> &'static str {
        "certificate-controller"
    }

    async fn reconcile(&self, key: &str) -> Result<Action, ReconcileError> {
        let Some(request) = self.requests.get(key).filter(|request| !request.is_terminating()) else {
            return Ok(Action::Done);
        };
        let request = (*request).clone();
        match plan(&request, clock::now(self.client.env()), self.authority.is_some()) {
            Step::Wait(rest) => return Ok(Action::Requeue(rest)),
            Step::Delete if !self.cleans => {}
            // It still expires.
            Step::Approve(_) if !self.approves => return Ok(Action::Requeue(Duration::from_secs(REQUEST_DECIDED_S))),
            Step::Delete => {
                let api = self.client.resource::<CertificateSigningRequest>();
                ignore_not_found(api.delete(key, &DeleteOptions::uid(request.uid())).await.map(drop))?;
            }
            Step::Approve(rights) => {
                for right in rights {
                    if self.may(&request, right).await? {
                        let text = "Auto approving kubelet client certificate after SubjectAccessReview.";
                        let approved = condition("Approved", "AutoApproved", text);
                        let add = |status: &mut CertificateSigningRequestStatus| {
                            status.conditions.get_or_insert_default().push(approved);
                        };
                        ignore_not_found(self.write("approval", request, add).await)?;
                        return Ok(Action::Done);
                    }
                }
                // The user may get the right later, and no event tells the controller of that.
                return Err(ReconcileError::Other(
                    "the requesting user is not allowed to get a node certificate".into(),
                ));
            }
            Step::Sign(asked) => self.sign(request, &asked).await?,
            Step::Fail(why) => {
                let failed = condition("Failed", "SignerValidationFailure", &why);
                let add = |status: &mut CertificateSigningRequestStatus| {
                    status.conditions.get_or_insert_default().push(failed);
                };
                ignore_not_found(self.write("status", request, add).await)?;
            }
        }
        Ok(Action::Done)
    }
}
