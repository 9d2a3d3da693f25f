//! Certificates and the requests for them: what they say, whether a request is signed with its own key, and the
//! authority that grants it. No clock and no files; a signature alone may draw from the operating system's entropy.

mod alt_names;
mod authority;
mod certificate;
mod constants;
mod key;
mod new_key;
mod p256_key;
mod request;
mod sec1;

pub use alt_names::AltNames;
pub use authority::{Authority, AuthorityError, Terms, public_key_pem};
pub use certificate::{Certificate, CertificateError, certificates, certificates_lossy};
pub use constants::USAGES;
pub use key::{KeyKind, PublicKey};
pub use new_key::NewKey;
pub use p256_key::P256Key;
pub use request::{Request, RequestError};
pub use sec1::to_sec1;
