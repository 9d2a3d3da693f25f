//! Authentication: tokens, passwords and certificates say which user calls. The state machine decides what a user may
//! do.

mod authenticator;
mod credentials;
mod jwt;
mod jwt_key;
mod passwords;
mod simple_token;
mod token_options;
pub(crate) mod tokens;

pub(crate) use authenticator::Authenticator;
pub(crate) use credentials::Credentials;
