//! The body of a list. Its objects are copied out of the watch cache piece by piece while the client reads, so that a list
//! never is in memory a second time.

use std::{
    pin::Pin,
    task::{Context, Poll},
    vec::IntoIter,
};

use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use keelstone_machinery::{codec::parts, status::ApiResult};
use keelstone_storage::{StoredObject, TypeFields};
use serde_json::Value;

use crate::{body::BoxError, constants::ANSWER_PIECE_BYTES};

pub struct ListBody {
    head: Vec<u8>,
    /// The objects that are left, each with the bytes that it adds.
    items: IntoIter<(usize, StoredObject)>,
    encoding: ItemEncoding,
    tail: &'static [u8],
    bytes_left: usize,
}

enum ItemEncoding {
    Json(TypeFields),
    Protobuf,
}

impl ListBody {
    /// `head` is the list up to its first item.
    pub fn json(head: String, objects: Vec<StoredObject>, type_fields: TypeFields) -> Self {
        let count = objects.len();
        let with_comma =
            |(object, n): (StoredObject, _)| (object.json_len(type_fields) + usize::from(n < count), object);
        let items = objects.into_iter().zip(1..).map(with_comma).collect();
        Self::new(head.into(), items, ItemEncoding::Json(type_fields), b"]}")
    }

    /// `list` is the list without its items.
    ///
    /// # Errors
    /// 406 if the kind has no protobuf form.
    pub fn protobuf(list: &Value, objects: Vec<StoredObject>) -> ApiResult<Self> {
        let sized = |object: StoredObject| Ok((parts::item_len(object.protobuf()?)?, object));
        let items: Vec<_> = objects.into_iter().map(sized).collect::<ApiResult<_>>()?;
        let (head, tail) = parts::around_items(list, items.iter().map(|(bytes, _)| bytes).sum())?;
        Ok(Self::new(head, items, ItemEncoding::Protobuf, tail))
    }

    fn new(head: Vec<u8>, mut items: Vec<(usize, StoredObject)>, encoding: ItemEncoding, tail: &'static [u8]) -> Self {
        // Converted and deleted objects come with their trees, which the bounds on unread answers do not count.
        items.iter_mut().for_each(|(_, object)| *object = object.encoded());
        let bytes_left = head.len() + items.iter().map(|(bytes, _)| bytes).sum::<usize>() + tail.len();
        Self { head, items: items.into_iter(), encoding, tail, bytes_left }
    }

    /// The whole list at once.
    pub fn into_bytes(mut self) -> ApiResult<Bytes> {
        self.next_piece(self.bytes_left)
    }

    /// The next items that fit in `bytes_max`; at least one.
    fn next_piece(&mut self, bytes_max: usize) -> ApiResult<Bytes> {
        let mut piece = Vec::with_capacity(bytes_max.min(self.bytes_left));
        piece.append(&mut self.head);
        while let Some((_, object)) = self.items.next() {
            let next_bytes = self.items.as_slice().first().map(|(bytes, _)| *bytes);
            match self.encoding {
                ItemEncoding::Json(type_fields) => {
                    object.write_json(type_fields, &mut piece);
                    piece.extend(next_bytes.map(|_| b','));
                }
                ItemEncoding::Protobuf => parts::put_item(&mut piece, object.protobuf()?)?,
            }
            if next_bytes.is_some_and(|bytes| piece.len() + bytes + self.tail.len() > bytes_max) {
                break;
            }
        }
        if self.items.len() == 0 {
            piece.extend_from_slice(self.tail);
        }
        self.bytes_left -= piece.len();
        Ok(piece.into())
    }
}

impl hyper::body::Body for ListBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        Poll::Ready((self.bytes_left > 0).then(|| Ok(Frame::data(self.next_piece(ANSWER_PIECE_BYTES)?))))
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
    use http_body_util::BodyExt;
    use hyper::body::Body as _;
    use keelstone_machinery::codec;
    use serde_json::json;

    use super::*;

    /// The whole body, and the number of its pieces.
    async fn read(mut body: ListBody) -> (Vec<u8>, usize) {
        let (announced, mut pieces) = (body.size_hint().exact(), Vec::new());
        while let Some(frame) = body.frame().await {
            pieces.push(frame.unwrap().into_data().unwrap());
        }
        assert_eq!(announced, Some(pieces.concat().len() as u64));
        (pieces.concat(), pieces.len())
    }

    #[test]
    fn an_unread_list_keeps_no_trees() {
        let object = StoredObject::new("a", 1, json!({}));
        let tree = std::sync::Arc::downgrade(&object.tree());
        let _unread = ListBody::json(String::new(), vec![object], TypeFields::Kept);
        assert!(tree.upgrade().is_none());
    }

    #[tokio::test]
    async fn objects_of_any_size_come_whole_and_in_bounded_pieces() {
        let half = ANSWER_PIECE_BYTES / 2;
        for (sizes, pieces) in [(&[][..], 1), (&[1], 1), (&[0, half, 200], 1), (&[half, half, 4 * half, 1], 4)] {
            let map = |size| json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"a": "x".repeat(size)}});
            let objects = Vec::from_iter(sizes.iter().map(|size| StoredObject::new("a", 1, map(*size))));
            let items = Value::from_iter(objects.iter().map(|object| object.value().clone()));
            let body = ListBody::json(r#"{"items":["#.into(), objects.clone(), TypeFields::Kept);
            assert!(read(body).await == (json!({"items": items}).to_string().into(), pieces), "{sizes:?}");

            let mut list = json!({"apiVersion": "v1", "kind": "ConfigMapList", "metadata": {}});
            let body = ListBody::protobuf(&list, objects).unwrap();
            list["items"] = items;
            assert!(read(body).await == (codec::encode_protobuf(&list).unwrap(), pieces), "{sizes:?}");
        }
    }
}
