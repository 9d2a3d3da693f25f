//! Compresses large responses and streamed lists for the clients that accept gzip.
//!
//! Each piece of a body is compressed on its own and ends at a byte boundary, so that the pieces form one gzip stream.
//! The client can decode all that it has received, and a response that waits for its client holds no compressor.

use std::io::{self, Write};

use bytes::Bytes;
use flate2::{Compression, Crc, write::DeflateEncoder};
use futures::{StreamExt, stream};
use http::{HeaderMap, HeaderValue, Response, header};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Body as _, Frame};
use keelstone_env::Env;

use crate::{
    body::{Body, BoxError},
    constants::{GZIP_ABOVE_BYTES, GZIP_PIECE_BYTES_MIN, GZIP_SAMPLE_BYTES, GZIP_SAMPLE_PERCENT_MAX},
};

/// RFC 1952: deflate, without a name or a time.
const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];
/// RFC 1951: an empty uncompressed block that ends the stream.
const LAST_BLOCK: [u8; 5] = [1, 0, 0, 0xff, 0xff];

/// Marks the response to a watch that begins with a list, whose size is not known in advance.
#[derive(Clone)]
pub struct StreamedList;

pub fn is_accepted(request: &HeaderMap) -> bool {
    let lists = request.get_all(header::ACCEPT_ENCODING).iter().filter_map(|list| list.to_str().ok());
    lists.flat_map(|list| list.split(',')).any(|coding| coding.trim() == "gzip")
}

/// The response in gzip if it is large or a [`StreamedList`]; otherwise as it is.
pub fn compress(env: &Env, mut response: Response<Body>) -> Response<Body> {
    let is_large = response.body().size_hint().exact().is_some_and(|bytes| bytes > GZIP_ABOVE_BYTES as u64);
    let is_streamed_list = response.extensions().get::<StreamedList>().is_some();
    // Only a response that is passed on from another server has these headers by now.
    let has = |name| response.headers().contains_key(name);
    if !(is_large || is_streamed_list) || has(header::CONTENT_LENGTH) || has(header::CONTENT_ENCODING) {
        return response;
    }
    response.headers_mut().insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    response.headers_mut().append(header::VARY, HeaderValue::from_static("Accept-Encoding"));
    response.map(|body| encode(env.clone(), body))
}

fn encode(env: Env, body: Body) -> Body {
    let rest = stream::try_unfold(Some((env, body.into_data_stream(), Crc::new())), |state| async move {
        let Some((env, mut pieces, mut crc)) = state else { return Ok::<_, BoxError>(None) };
        let Some(piece) = pieces.next().await.transpose()? else {
            let trailer = [&LAST_BLOCK[..], &crc.sum().to_le_bytes(), &crc.amount().to_le_bytes()].concat();
            return Ok(Some((trailer, None)));
        };
        crc.update(&piece);
        let blocks = match piece.len() < GZIP_PIECE_BYTES_MIN {
            true => store(&piece),
            false => env.offload(move || deflate(&piece)).await?,
        };
        Ok(Some((blocks, Some((env, pieces, crc)))))
    });
    let all = stream::iter([Ok(HEADER.to_vec())]).chain(rest);
    StreamBody::new(all.map(|bytes| bytes.map(|bytes| Frame::data(Bytes::from(bytes))))).boxed_unsync()
}

/// Blocks of which none is the last one, at level 1 as in kube-apiserver. Data that barely shrinks, such as keys and
/// Helm releases, takes the most time to compress, so a sample decides whether to try.
fn deflate(piece: &[u8]) -> io::Result<Vec<u8>> {
    let (sample, rest) = piece.split_at(piece.len().min(GZIP_SAMPLE_BYTES));
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(sample)?;
    encoder.flush()?;
    if encoder.get_ref().len() * 100 > sample.len() * GZIP_SAMPLE_PERCENT_MAX {
        return Ok(store(piece));
    }
    encoder.write_all(rest)?;
    encoder.flush()?;
    Ok(std::mem::take(encoder.get_mut()))
}

/// Uncompressed blocks, and an empty one at which readers pass on what they have decoded.
fn store(bytes: &[u8]) -> Vec<u8> {
    let chunks = bytes.chunks(u16::MAX.into());
    let mut blocks = Vec::with_capacity(bytes.len() + (chunks.len() + 1) * LAST_BLOCK.len());
    for block in chunks.chain([&[][..]]) {
        let length = block.len() as u16;
        for part in [&[0][..], &length.to_le_bytes(), &(!length).to_le_bytes(), block] {
            blocks.extend_from_slice(part);
        }
    }
    blocks
}

#[cfg(test)]
mod tests {
    use flate2::write::GzDecoder;

    use super::*;
    use crate::body;

    #[test]
    fn gzip_must_be_named_without_a_weight() {
        let accepts =
            |list| is_accepted(&HeaderMap::from_iter([(header::ACCEPT_ENCODING, HeaderValue::from_static(list))]));
        assert_eq!(["gzip", "br, gzip", "gzip;q=0", "identity", ""].map(accepts), [true, true, false, false, false]);
    }

    #[test]
    fn small_and_foreign_responses_stay_as_they_are() {
        let coding = |bytes: usize, header: Option<(&str, &str)>| {
            let response = header.into_iter().fold(Response::builder(), |all, (name, value)| all.header(name, value));
            let response = compress(&Env::os(), response.body(body::full(vec![0; bytes])).unwrap());
            response.headers().get(header::CONTENT_ENCODING).map(|coding| coding.to_str().unwrap().to_owned())
        };
        assert_eq!(coding(GZIP_ABOVE_BYTES, None), None);
        assert_eq!(coding(GZIP_ABOVE_BYTES + 1, None).unwrap(), "gzip");
        assert_eq!(coding(200_000, Some(("content-length", "200000"))), None);
        assert_eq!(coding(200_000, Some(("content-encoding", "br"))).unwrap(), "br");
    }

    #[tokio::test]
    async fn each_piece_can_be_decoded_before_the_next_one_comes() {
        let env = Env::os();
        let (sender, pieces) = futures::channel::mpsc::unbounded();
        let mut encoded = encode(env.clone(), body::streaming(pieces)).into_data_stream();
        let mut decoder = GzDecoder::new(Vec::new());
        decoder.write_all(&encoded.next().await.unwrap().unwrap()).unwrap();
        let sizes = [1, GZIP_PIECE_BYTES_MIN, 0, GZIP_PIECE_BYTES_MIN - 1, 65_535, 65_536, 300_000];
        // Random text of 4 letters shrinks well, of 26 barely, and of 256 not at all.
        for (size, letters) in sizes.into_iter().flat_map(|size| [(size, 4), (size, 26), (size, 256)]) {
            let piece: Bytes = (0..size).map(|_| env.random().below(letters) as u8).collect();
            sender.unbounded_send(piece.clone()).unwrap();
            let blocks = encoded.next().await.unwrap().unwrap();
            assert_eq!(blocks.len() < size, letters == 4 && size >= GZIP_PIECE_BYTES_MIN, "{size} of {letters}");
            decoder.write_all(&blocks).unwrap();
            decoder.flush().unwrap();
            assert!(std::mem::take(decoder.get_mut()) == piece, "{size} bytes of {letters} letters");
        }
        drop(sender);
        decoder.write_all(&encoded.next().await.unwrap().unwrap()).unwrap();
        assert!(decoder.finish().unwrap().is_empty() && encoded.next().await.is_none());
    }

    #[tokio::test]
    async fn a_body_that_fails_gets_no_trailer() {
        let failing = StreamBody::new(stream::iter([Err::<Frame<Bytes>, BoxError>("lost".into())])).boxed_unsync();
        let pieces: Vec<_> = encode(Env::os(), failing).into_data_stream().collect().await;
        assert!(matches!(pieces[..], [Ok(_), Err(_)]));
    }
}
