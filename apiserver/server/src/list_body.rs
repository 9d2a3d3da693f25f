//! An answer whose parts lie in the watch cache. They are joined piece by piece while the client reads, so that a list never
//! is in memory a second time.

use std::{
    collections::VecDeque,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Frame, SizeHint};

use crate::{
    body::{Body, BoxError},
    constants::ANSWER_PIECE_BYTES,
};

struct Parts {
    parts: VecDeque<Bytes>,
    bytes_left: usize,
}

pub fn body(parts: Vec<Bytes>) -> Body {
    Parts { bytes_left: parts.iter().map(Bytes::len).sum(), parts: parts.into() }.boxed_unsync()
}

impl Parts {
    fn next_piece(&mut self) -> Bytes {
        let size = self.bytes_left.min(ANSWER_PIECE_BYTES);
        let mut piece = Vec::with_capacity(size);
        while let Some(mut part) = self.parts.pop_front() {
            let room = size - piece.len();
            if part.len() > room {
                piece.extend_from_slice(&part.split_to(room));
                self.parts.push_front(part);
                break;
            }
            piece.extend_from_slice(&part);
        }
        debug_assert_eq!(piece.len(), size, "the parts have the bytes that are left");
        self.bytes_left -= size;
        piece.into()
    }
}

impl hyper::body::Body for Parts {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        Poll::Ready((self.bytes_left > 0).then(|| Ok(Frame::data(self.next_piece()))))
    }

    fn is_end_stream(&self) -> bool {
        self.bytes_left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.bytes_left as u64)
    }
}

#[cfg(test)]
mod tests {
    use hyper::body::Body as _;

    use super::*;

    #[tokio::test]
    async fn parts_of_any_size_come_in_full_pieces() {
        let sizes = [1, 0, ANSWER_PIECE_BYTES - 1, 3, 2 * ANSWER_PIECE_BYTES, 0];
        let parts: Vec<Bytes> = sizes.into_iter().zip(0_u8..).map(|(size, byte)| vec![byte; size].into()).collect();
        let (whole, mut body) = (parts.concat(), body(parts));
        assert_eq!(body.size_hint().exact(), Some(whole.len() as u64));
        for piece in whole.chunks(ANSWER_PIECE_BYTES) {
            assert!(body.frame().await.unwrap().unwrap().into_data().unwrap() == piece);
        }
        assert!(body.is_end_stream() && body.frame().await.is_none());
    }
}
