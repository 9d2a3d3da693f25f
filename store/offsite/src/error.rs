use keelstone_backup::BackupError;

use crate::KeyError;

/// Why a backup could not be uploaded, downloaded or tried.
#[derive(Debug, thiserror::Error)]
pub enum OffsiteError {
    /// The server gave no answer, or refused.
    #[error("{0}")]
    Request(String),
    #[error("the bucket {0} does not exist: create it, or correct the URL")]
    NoBucket(String),
    #[error("the object {0} is missing")]
    Missing(String),
    #[error("the object {object}: {cause}")]
    Sealed { object: String, cause: KeyError },
    /// The request cannot be carried out with the settings or the data at hand.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Backup(#[from] BackupError),
}

impl OffsiteError {
    pub(crate) fn refused(what: impl ToString) -> Self {
        Self::Refused(what.to_string())
    }

    /// Whether the network or this machine's disk has failed, and not a copy in the bucket.
    pub(crate) fn says_nothing_of_the_copy(&self) -> bool {
        matches!(self, Self::Request(_) | Self::Backup(BackupError::Io(_) | BackupError::File { .. }))
    }

    /// The object that is lost or damaged, if that is the cause.
    pub(crate) fn lost_object(&self) -> Option<&str> {
        match self {
            Self::Missing(object) | Self::Sealed { object, .. } => Some(object),
            _ => None,
        }
    }
}
