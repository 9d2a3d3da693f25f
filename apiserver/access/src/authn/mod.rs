//! Authentication: client certificates, tokens of service accounts and of other issuers, static and bootstrap tokens,
//! tokens that a webhook knows, anonymous, impersonation.

mod authenticator;
mod bootstrap_token;
mod certificate;
mod claims;
mod impersonation;
mod impersonation_modes;
mod jwt;
mod key;
mod secret_token;
mod service_account;
mod static_tokens;
mod token_key;
pub mod token_use;
mod webhook;

pub use authenticator::{Authenticator, AuthnConfig};
pub use bootstrap_token::BootstrapToken;
pub use certificate::CertificateDetails;
pub use claims::{Audience, BoundObject, Claims, KubernetesClaims};
pub use impersonation::{impersonated_user, impersonation_checks};
pub use impersonation_modes::Impersonation;
pub use jwt::{Anonymous, AuthenticationConfig, Issuers, Publisher};
pub use secret_token::{resigned_secret_token, secret_token};
pub use service_account::{TokenIssuer, TokenRequestInput};
pub use static_tokens::StaticTokens;
pub use token_key::{TokenError, TokenKeys};
pub use webhook::TokenWebhook;

/// A value of a Secret; empty if there is none, or if it is no text.
fn secret_text(secret: &serde_json::Value, key: &str) -> String {
    use base64::{Engine, engine::general_purpose::STANDARD};
    let bytes = STANDARD.decode(secret["data"][key].as_str().unwrap_or_default()).unwrap_or_default();
    String::from_utf8(bytes).unwrap_or_default()
}
