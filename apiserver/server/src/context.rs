use std::sync::Arc;

use http::{HeaderMap, HeaderValue, Method, header};
use keelstone_access::User;
use keelstone_machinery::{constants::FIELD_MANAGER_BYTES_MAX, status::ApiResult};
use keelstone_registry::{ResourceStore, WriteRequest};

use crate::{
    audit::Trail,
    backend::Upgrade,
    connections::Connection,
    metrics::Labels,
    negotiate::{Encoding, Form, Negotiated, negotiate},
    options,
    perturb::Perturbed,
    query::Query,
    request_info::RequestInfo,
    respond::Style,
};

/// One request without its body.
pub struct Context {
    pub info: RequestInfo,
    pub labels: Labels,
    /// The requested resource's store, if the resource is a stored one.
    pub store: Option<Arc<ResourceStore>>,
    pub query: Query,
    /// The query as the client has written it.
    pub raw_query: Option<String>,
    pub method: Method,
    pub headers: HeaderMap,
    /// The connection on which the request has come; `None` for parts of this process.
    pub connection: Option<Arc<Connection>>,
    /// Set if the client asks for an HTTP upgrade (WebSocket or SPDY).
    pub upgrade: Option<Upgrade>,
    pub user: User,
    /// The user may read pods only in the [`crate::network_view`].
    pub has_network_view: bool,
    /// The wall clock when the request came, seconds since 1970.
    pub now_unix_s: i64,
    /// Set if a plan of perturbation names the user.
    pub perturbed: Option<Perturbed>,
    /// The request's audit trail, if there is an audit log.
    pub trail: Option<Arc<Trail>>,
}

impl Context {
    /// A header as text; empty if it is not there or not text.
    pub fn header(&self, name: header::HeaderName) -> &str {
        text_of(&self.headers, name)
    }

    /// Indented JSON for people: `?pretty`, or a browser or curl.
    pub fn pretty(&self) -> bool {
        match self.query.find("pretty") {
            Some(_) => self.query.flag("pretty"),
            None => {
                let agent = self.header(header::USER_AGENT);
                ["curl", "Wget", "Mozilla/5.0"].iter().any(|a| agent.starts_with(a))
            }
        }
    }

    /// Content negotiation: the form of the response; `tables` if the handler can make Tables and partial objects.
    ///
    /// # Errors
    /// 406.
    pub fn negotiate(&self, tables: bool) -> ApiResult<(Style, Form)> {
        let Negotiated { encoding, form } = negotiate(&self.accept(), tables)?;
        Ok((Style { encoding, pretty: self.pretty() }, form))
    }

    /// All Accept headers as one.
    pub fn accept(&self) -> String {
        let accept: Vec<&str> = self.headers.get_all(header::ACCEPT).iter().filter_map(|v| v.to_str().ok()).collect();
        accept.join(",")
    }

    /// How errors are written, whatever the Accept header says.
    pub fn error_style(&self) -> Style {
        let encoding = self.negotiate(true).map_or(Encoding::Json, |(style, _)| style.encoding);
        Style { encoding, pretty: self.pretty() }
    }

    /// The parameters of a write that the registry needs.
    ///
    /// # Errors
    /// 422 for invalid options.
    pub fn write_request(&self) -> ApiResult<WriteRequest> {
        options::check(self)?;
        let manager = match self.query.get("fieldManager") {
            "" => manager_of(self.headers.get(header::USER_AGENT).map_or(&[], HeaderValue::as_bytes)),
            manager => manager.to_owned(),
        };
        Ok(WriteRequest {
            user: self.user.to_user_info(),
            manager,
            dry_run: options::is_dry_run(&self.query),
            subresource: self.info.subresource.clone(),
        })
    }
}

/// A header as text; empty if it is not there or not text.
pub fn text_of(headers: &HeaderMap, name: header::HeaderName) -> &str {
    headers.get(name).and_then(|v| v.to_str().ok()).unwrap_or_default()
}

/// The field manager of a request that names none: the product in its User-Agent.
fn manager_of(agent: &[u8]) -> String {
    let agent = String::from_utf8_lossy(agent).replace(char::is_control, "");
    let name = agent.split('/').next().filter(|name| !name.is_empty()).unwrap_or("unknown");
    name.char_indices().take_while(|(at, c)| at + c.len_utf8() <= FIELD_MANAGER_BYTES_MAX).map(|(_, c)| c).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_agent_is_cut_between_characters() {
        let longest = "é".repeat(FIELD_MANAGER_BYTES_MAX / 2);
        assert_eq!(manager_of(format!("{longest}/1").as_bytes()), longest);
        assert_eq!(manager_of(format!("a{longest}").as_bytes()).len(), FIELD_MANAGER_BYTES_MAX - 1);
    }
}
