use std::{
    future::Future,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, combinators::UnsyncBoxBody};
use hyper::body::{Frame, Incoming, SizeHint};
use tokio::time::{Instant, Sleep, sleep};

use crate::{constants::BODY_IDLE_MAX, passing::Passing};

pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A body of a request or an answer.
pub type Body = UnsyncBoxBody<Bytes, BoxError>;

pub fn of(text: impl Into<Bytes>) -> Body {
    Full::new(text.into()).map_err(|never| match never {}).boxed_unsync()
}

/// Passes a body on as it comes, and notes when. It fails when nothing has come for [`BODY_IDLE_MAX`].
pub fn streamed(body: Incoming, passing: Passing) -> Body {
    if hyper::body::Body::is_end_stream(&body) {
        return of(Bytes::new());
    }
    Streamed { body, passing, idle: Box::pin(sleep(BODY_IDLE_MAX)) }.boxed_unsync()
}

struct Streamed {
    body: Incoming,
    passing: Passing,
    idle: Pin<Box<Sleep>>,
}

impl hyper::body::Body for Streamed {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = self.get_mut();
        if let Poll::Ready(frame) = Pin::new(&mut this.body).poll_frame(context) {
            this.passing.note();
            this.idle.as_mut().reset(Instant::now() + BODY_IDLE_MAX);
            return Poll::Ready(frame.map(|frame| frame.map_err(Into::into)));
        }
        this.idle.as_mut().poll(context).map(|()| Some(Err("timed out waiting for data".into())))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
