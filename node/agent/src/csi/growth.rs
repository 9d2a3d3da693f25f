//! Volumes that have become larger: the driver lets what is on them grow.

use std::sync::Arc;

use k8s_openapi::api::core::v1::Pod;
use keelstone_client::Object;
use tonic::Code;

use super::{CallError, Csi, Driver, Wish, request};
use crate::volumes::growth::Failure;

fn failure(error: CallError) -> Failure {
    match (&error, error.code()) {
        (_, Code::InvalidArgument | Code::OutOfRange | Code::NotFound) => Failure::Infeasible(error.to_string()),
        (CallError::Refused(_), _) => Failure::Final(error.to_string()),
        (CallError::Unclear(_), _) => Failure::Unclear(error.to_string()),
    }
}

impl Csi {
    /// Expands a volume that is due. A failure is reported, and leaves the pod as it is: the next poll retries.
    pub(super) async fn grow(&self, pod: &Arc<Pod>, wish: &Wish, driver: &Driver) {
        let Some(growth) = wish.growth.as_ref().filter(|_| driver.can.expands) else { return };
        let expand = async {
            let secrets = self.secrets(wish.expand_secret.as_ref()).await.map_err(Failure::Unclear)?;
            driver.expand(request::expand(wish, driver.can, pod.uid(), growth.bytes, secrets)).await.map_err(failure)
        };
        growth.carry_out(&self.client, &self.events, pod, Box::pin(expand)).await;
    }
}
