//! Protection against slow readers, which must not fill the server's memory: a large response is sent in
//! chunks, so that it is known how long it is held, and the connection ends if that is too long.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::Response;
use http_body_util::BodyExt;
use hyper::body::{Body as _, Frame, SizeHint};
use keelstone_env::Env;
use tokio::{
    sync::{Notify, oneshot},
    time::timeout,
};

use crate::{
    body::{Body, BoxError},
    constants::{ANSWER_PIECE_BYTES, REQUEST_TIMEOUT},
};

/// A body that is passed on in pieces. What it holds is dropped with it.
struct Pieces<T> {
    whole: Body,
    rest: Bytes,
    _held: T,
}

/// The same answer, which drops `held` once its last piece is taken.
pub fn holding(answer: Response<Body>, held: impl Send + Unpin + 'static) -> Response<Body> {
    answer.map(|whole| Pieces { whole, rest: Bytes::new(), _held: held }.boxed_unsync())
}

/// The size of an answer, if it is a large one.
pub fn large(answer: &Response<Body>) -> Option<usize> {
    let size = answer.body().size_hint().exact().and_then(|size| usize::try_from(size).ok());
    size.filter(|size| *size > ANSWER_PIECE_BYTES)
}

/// The same answer; tells `late` if it is large and not read in time.
pub fn in_time(env: &Env, answer: Response<Body>, late: &Arc<Notify>) -> Response<Body> {
    if large(&answer).is_none() {
        return answer;
    }
    let (unread, read) = oneshot::channel::<()>();
    let late = late.clone();
    env.spawn(async move {
        // Dropping the other end is what ends the wait.
        if timeout(REQUEST_TIMEOUT, read).await.is_err() {
            late.notify_one();
        }
    });
    holding(answer, unread)
}

impl<T: Unpin> hyper::body::Body for Pieces<T> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.whole).poll_frame(context)).map(|frame| frame.map(Frame::into_data)) {
                Some(Ok(Ok(data))) => self.rest = data,
                Some(Ok(Err(trailers))) => return Poll::Ready(Some(Ok(trailers))),
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => return Poll::Ready(None),
            }
        }
        let piece = self.rest.len().min(ANSWER_PIECE_BYTES);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(piece)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.whole.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let (mut size, rest) = (self.whole.size_hint(), self.rest.len() as u64);
        if let Some(upper) = size.upper() {
            size.set_upper(upper + rest);
        }
        size.set_lower(size.lower() + rest);
        size
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::body::full;

    #[tokio::test]
    async fn a_large_answer_comes_whole_and_in_pieces() {
        assert_eq!(large(&Response::new(full(vec![b'x'; ANSWER_PIECE_BYTES]))), None);
        let size = 2 * ANSWER_PIECE_BYTES + 1;
        let answer = Response::new(full(vec![b'x'; size]));
        assert_eq!(large(&answer), Some(size));
        let (held, dropped) = oneshot::channel::<()>();
        let mut body = holding(answer, held).into_body();
        let mut left = size;
        for piece in [ANSWER_PIECE_BYTES, ANSWER_PIECE_BYTES, 1] {
            assert_eq!((body.size_hint().exact(), body.is_end_stream()), (Some(left as u64), false));
            assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap().len(), piece);
            left -= piece;
        }
        assert!(body.is_end_stream() && body.frame().await.is_none());
        drop(body);
        assert!(dropped.await.is_err());
    }
}
