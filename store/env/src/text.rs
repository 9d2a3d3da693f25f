//! The one reader for files that people edit. It accepts what editors save, and warns of what word processors insert.

use std::{io, path::Path};

use crate::Disk;

/// Later lines of a file are not reported.
const DOUBTS_MAX: usize = 5;
const CURLY_QUOTES: [char; 6] = ['“', '”', '„', '‘', '’', '«'];

/// The text of a file. Logs its [`doubts`]. Blocks.
///
/// # Errors
/// If it cannot be read or decoded. The error does not name the file.
pub fn read(disk: &dyn Disk, path: &Path) -> io::Result<String> {
    of_file(path, &disk.read(path)?)
}

/// As [`read`], for content that was read already.
///
/// # Errors
/// As [`decode`].
pub fn of_file(path: &Path, bytes: &[u8]) -> io::Result<String> {
    let text = decode(bytes).map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why))?;
    for doubt in doubts(&text) {
        tracing::warn!("{}: {doubt}", path.display());
    }
    Ok(text)
}

/// Decodes UTF-8 with or without a byte order mark, and UTF-16 with one, as Windows saves it.
///
/// # Errors
/// For any other encoding.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        let (units, odd) = rest.as_chunks();
        char::decode_utf16(units.iter().copied().map(unit))
            .collect::<Result<String, _>>()
            .ok()
            .filter(|_| odd.is_empty())
    };
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        _ => str::from_utf8(bytes).ok().map(|text| text.trim_start_matches('\u{feff}').to_owned()),
    };
    // UTF-16 without a mark is often valid UTF-8, with zeros.
    text.filter(|text| !text.contains('\0')).ok_or_else(|| "save the file as UTF-8".to_owned())
}

/// The lines that probably do not mean what they look like. None is quoted, because it may be a secret.
pub fn doubts(text: &str) -> Vec<String> {
    // JSON and INI files may be indented with tabs.
    let needs_spaces = !text.trim_start().starts_with(['{', '[']);
    let doubt = |(line, number): (&str, usize)| {
        let line = line.split(" #").next().filter(|line| !line.trim_start().starts_with('#'))?;
        let is_at_start = |(at, _)| line[..at].trim_end().chars().last().is_none_or(|before| ":=,-[{".contains(before));
        let what = if line.match_indices(CURLY_QUOTES).any(is_at_start) {
            "a curly quote, which counts as part of the value: use \""
        } else if line.contains('\u{a0}') {
            "a no-break space: use an ordinary space"
        } else if needs_spaces && line.starts_with('\t') && !line.trim().is_empty() {
            "a tab: indent with spaces"
        } else {
            return None;
        };
        Some(format!("line {number} has {what}"))
    };
    text.lines().zip(1..).filter_map(doubt).take(DOUBTS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prose_and_comments_raise_no_doubt() {
        assert_eq!(doubts("# “a”\u{a0}\nnote: it’s “fine” # “b”\n\t\n"), [""; 0]);
        assert_eq!(doubts("{\n\t\"a\": 1}"), [""; 0]);
        assert_eq!(doubts("a: b\nc: [“d”]")[0], "line 2 has a curly quote, which counts as part of the value: use \"");
        assert_eq!(doubts(&"a:\u{a0}b\n".repeat(DOUBTS_MAX + 1)).len(), DOUBTS_MAX);
    }
}
