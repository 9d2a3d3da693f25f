//! Tokens of service accounts: a node gets only the tokens that its pods ask for, bound to these pods.

use keelstone_machinery::{meta, status::ApiResult};
use serde_json::Value;

use super::{Operation, Write};
use crate::authz::node::references::{self, items, text};

const CSI: &str = "storage.k8s.io";

impl Write<'_> {
    pub(super) async fn check_token(&self) -> ApiResult<()> {
        if self.request.subresource != "token" || self.request.operation != Operation::Create {
            return Ok(());
        }
        let spec = &self.object["spec"];
        let bound = &spec["boundObjectRef"];
        let name = text(bound, "/name").filter(|_| bound["apiVersion"] == "v1" && bound["kind"] == "Pod");
        let Some(name) = name else { return self.refuse("node requested token not bound to a pod") };
        let Some(uid) = text(bound, "/uid") else {
            return self.refuse("node requested token with a pod binding without a uid");
        };
        // A bound pod keeps its node and its volumes, so the cache is as good as the store once it shows that.
        let pod = match self.lister.get("", "pods", &self.request.namespace, name) {
            Some(pod) if uid == meta::uid(&pod) && self.is_here(&pod) => pod,
            _ => self.stored("pods", &self.request.namespace, name).await?,
        };
        if uid != meta::uid(&pod) {
            return self.refuse(&format!(
                "the UID in the bound object reference ({uid}) does not match the UID in record. The object might have \
                 been deleted and then recreated"
            ));
        }
        if !self.is_here(&pod) {
            return self.refuse("node requested token bound to a pod scheduled on a different node");
        }
        let audiences: Vec<&str> = items(spec, "/audiences").filter_map(Value::as_str).collect();
        let audience = match audiences[..] {
            [] => "",
            [audience] => audience,
            _ => return self.refuse("node may only request 0 or 1 audiences"),
        };
        let verb = "request-serviceaccounts-token-audience";
        if self.asks_for(&pod, audience) || self.may(verb, audience, &self.request.name).await {
            return Ok(());
        }
        let user = &self.request.user.name;
        self.refuse(&format!("{user} is not authorized to request tokens for audience {audience:?}"))
    }

    /// True if the pod, or the driver of one of its volumes, asks for tokens of this audience.
    fn asks_for(&self, pod: &Value, audience: &str) -> bool {
        let is_asked = |asked: &Value| text(asked, "/audience").unwrap_or_default() == audience;
        let mut tokens = references::projected(pod).filter_map(|source| source.get("serviceAccountToken"));
        let driver_asks = |volume: &Value| {
            let driver = self.driver_of(pod, volume).and_then(|name| self.lister.get(CSI, "csidrivers", "", &name));
            driver.is_some_and(|driver| items(&driver, "/spec/tokenRequests").any(is_asked))
        };
        tokens.any(|token| !token.is_null() && is_asked(token)) || items(pod, "/spec/volumes").any(driver_asks)
    }

    /// The driver that mounts a volume: named by it, or found through its claim.
    fn driver_of(&self, pod: &Value, volume: &Value) -> Option<String> {
        if let Some(driver) = text(volume, "/csi/driver") {
            return Some(driver.to_owned());
        }
        let claim = references::claim_of_volume(pod, volume)?;
        let claim = self.lister.get("", "persistentvolumeclaims", &self.request.namespace, &claim)?;
        let volume = self.lister.get("", "persistentvolumes", "", text(&claim, "/spec/volumeName")?)?;
        text(&volume, "/spec/csi/driver").map(str::to_owned)
    }
}
