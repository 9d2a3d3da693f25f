use std::{
    error::Error,
    io::{self, Write},
};

use keelstone_lifecycle::pki::PkiError;

/// Why a command ended, in one line.
#[derive(Debug)]
pub enum Failure {
    /// The command line asks for something impossible: exit code 2.
    Usage(String),
    /// The command was tried and failed: exit code 1.
    Failed(String),
}

impl<E: Error + 'static> From<E> for Failure {
    fn from(error: E) -> Self {
        let mut text = error.to_string();
        let mut source = error.source();
        while let Some(cause) = source {
            // Most errors name their cause themselves.
            let said = cause.to_string();
            if !text.contains(&said) {
                text = format!("{text}: {said}");
            }
            source = cause.source();
        }
        if is_usage(&error) { Self::Usage(text) } else { Self::Failed(text) }
    }
}

/// Asks the user whether to go on.
pub fn confirm() -> Result<(), Failure> {
    print!("Type yes to continue: ");
    io::stdout().flush()?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    println!();
    match answer.trim() {
        "yes" => Ok(()),
        _ => Err(Failure::Usage("nothing was changed; pass --yes to skip the confirmation".into())),
    }
}

fn is_usage(error: &(dyn Error + 'static)) -> bool {
    matches!(error.downcast_ref(), Some(keelstone_lifecycle::Error::Usage(_)))
        || matches!(error.downcast_ref(), Some(keelstone_local::Error::Usage(_)))
        || matches!(error.downcast_ref(), Some(PkiError::Io { .. }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_told_once() {
        let cause = keelstone_store_server::StoreError::Config("the log is corrupt".into());
        let failure = Failure::from(keelstone_master::MasterError::Store(cause));
        assert!(matches!(failure, Failure::Failed(text) if text == "the store: the log is corrupt"));
    }
}
