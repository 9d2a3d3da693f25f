//! The result of a command, on standard output.

use std::io::{self, ErrorKind, Write};

/// A reader that has exited, as `head` does, is not an error.
pub fn print(text: impl AsRef<[u8]>) -> io::Result<()> {
    match io::stdout().write_all(text.as_ref()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        written => written,
    }
}
