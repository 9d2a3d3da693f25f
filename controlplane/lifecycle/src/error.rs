use keelstone_client::ClientError;
use serde::{Deserialize, Serialize};

use crate::pki::PkiError;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Asking again is of no use.
    #[error("{0}")]
    Refused(String),
    /// Another master, or a later attempt, may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The request does not fit this machine. The join service never answers with this: 0.2.0 could not read it.
    #[error("{0}")]
    Usage(String),
}

pub(crate) fn refuse<T>(why: impl Into<String>) -> Result<T, Error> {
    Err(Error::Refused(why.into()))
}

impl Error {
    /// A refusal with the text of an error and of its cause.
    pub fn of(error: impl std::error::Error) -> Self {
        let (text, cause) = (error.to_string(), error.source().map(ToString::to_string));
        Self::Refused(
            cause.filter(|cause| !text.contains(cause)).map_or(text.clone(), |cause| format!("{text}: {cause}")),
        )
    }
}

impl From<PkiError> for Error {
    fn from(error: PkiError) -> Self {
        Self::of(error)
    }
}

impl From<rcgen::Error> for Error {
    fn from(error: rcgen::Error) -> Self {
        PkiError::from(error).into()
    }
}

impl From<ClientError> for Error {
    fn from(error: ClientError) -> Self {
        Self::Unavailable(error.to_string())
    }
}
