//! Blocks of headers, compressed as one stream in each direction for as long as the connection lasts.

use flate2::{Compress, Compression, Decompress, FlushCompress, FlushDecompress};

use super::{SpdyError, dictionary::dictionary};
use crate::constants::SPDY_HEADER_BYTES_MAX;

/// Names in lower case, with their values.
pub type Headers = Vec<(String, String)>;

const BROKEN: SpdyError = SpdyError("headers that cannot be read");

pub struct Compressor(Compress);

impl Default for Compressor {
    fn default() -> Self {
        let mut compress = Compress::new(Compression::default(), true);
        compress.set_dictionary(&dictionary()).expect("a fresh compressor takes a dictionary");
        Self(compress)
    }
}

impl Compressor {
    /// Our own headers are a few short ones.
    pub fn compress(&mut self, headers: &Headers) -> Vec<u8> {
        let mut block = Vec::new();
        let number = |n: usize, block: &mut Vec<u8>| block.extend_from_slice(&(n as u32).to_be_bytes());
        number(headers.len(), &mut block);
        for text in headers.iter().flat_map(|(name, value)| [name, value]) {
            number(text.len(), &mut block);
            block.extend_from_slice(text.as_bytes());
        }
        // More than enough for data that cannot be made smaller, so that one call takes all.
        let mut out = Vec::with_capacity(2 * block.len() + 128);
        self.0.compress_vec(&block, &mut out, FlushCompress::Sync).expect("there is always something to compress");
        out
    }
}

pub struct Decompressor(Decompress);

impl Default for Decompressor {
    fn default() -> Self {
        Self(Decompress::new(true))
    }
}

impl Decompressor {
    pub fn decompress(&mut self, compressed: &[u8]) -> Result<Headers, SpdyError> {
        let mut out = Vec::with_capacity(SPDY_HEADER_BYTES_MAX);
        let mut rest = compressed;
        while !rest.is_empty() {
            let before = self.0.total_in();
            match self.0.decompress_vec(rest, &mut out, FlushDecompress::Sync) {
                Err(error) if error.needs_dictionary().is_some() => {
                    self.0.set_dictionary(&dictionary()).map_err(|_| BROKEN)?;
                }
                Err(_) => return Err(BROKEN),
                Ok(_) if self.0.total_in() == before => return Err(SpdyError("too many headers")),
                Ok(_) => {}
            }
            let taken = usize::try_from(self.0.total_in() - before).unwrap_or(rest.len());
            rest = &rest[taken.min(rest.len())..];
        }
        parse(&out).ok_or(BROKEN)
    }
}

fn parse(mut block: &[u8]) -> Option<Headers> {
    let count = number(&mut block)?;
    // Not reserved at once: the number is the other side's.
    let mut headers = Vec::new();
    for _ in 0..count {
        headers.push((text(&mut block)?, text(&mut block)?));
    }
    Some(headers)
}

fn number(block: &mut &[u8]) -> Option<usize> {
    let (number, rest) = block.split_first_chunk::<4>()?;
    *block = rest;
    usize::try_from(u32::from_be_bytes(*number)).ok()
}

fn text(block: &mut &[u8]) -> Option<String> {
    let length = number(block)?;
    let (text, rest) = block.split_at_checked(length)?;
    *block = rest;
    Some(String::from_utf8_lossy(text).into_owned())
}
