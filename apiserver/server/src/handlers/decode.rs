use http::header;
use keelstone_machinery::{
    codec,
    field::quoted,
    meta,
    schema::{self, Schema},
    status::{ApiResult, ApiStatus},
};
use serde_json::Value;

use super::{Call, owners};
use crate::{body::Body, context::Context, options};

/// How much of a body an error message quotes.
const SUMMARY_BYTES_MAX: usize = 30;

impl Call<'_> {
    /// The object that a create or an update sends, and the warnings about it.
    pub(super) async fn read_object(&self, body: Body) -> ApiResult<(Value, Vec<String>)> {
        let body = self.read_body(body).await?;
        let (mut sent, mut warnings) = object(self.context, &body, &self.store.resource().schema())?;
        warnings.extend(owners::dedup_sent(&mut sent));
        Ok((sent, warnings))
    }
}

/// Decodes a body, which must be of the given kind and fit its schema. Returns the object and the warnings of
/// field validation.
///
/// # Errors
/// 400, 413, 415; 400 for unknown fields where the request is strict.
pub(super) fn object(context: &Context, body: &[u8], schema: &Schema) -> ApiResult<(Value, Vec<String>)> {
    object_of(context, body, schema, None)
}

/// As [`object`], for a kind that older clients call by another apiVersion.
///
/// # Errors
/// As [`object`].
pub(super) fn object_of(
    context: &Context,
    body: &[u8],
    schema: &Schema,
    older: Option<&str>,
) -> ApiResult<(Value, Vec<String>)> {
    let (gvk, validation) = (schema.gvk(), options::field_validation(&context.query));
    let content_type = context.header(header::CONTENT_TYPE);
    if schema.is_custom() && codec::media_type(content_type) == codec::PROTOBUF {
        return Err(ApiStatus::unsupported_media_type(&[codec::JSON, codec::YAML]));
    }
    let unrecognized = |why: &str| {
        let (kind, summary) = (&gvk.kind, summary(body));
        ApiStatus::bad_request(format!(
            "the object provided is unrecognized (must be of type {kind}): {why} ({summary})"
        ))
    };
    let decoded = codec::decode(content_type, body, Some(gvk));
    let decoded = decoded.map_err(|error| if error.code == 400 { unrecognized(&error.message) } else { error })?;
    let mut object = decoded.object;
    if older == Some(meta::api_version(&object)) && meta::kind(&object) == gvk.kind {
        meta::set_gvk(&mut object, gvk);
    }
    codec::check_gvk(&object, gvk)?;
    let duplicates = outside_unknown_fields(decoded.duplicates, &object, schema);
    let warnings = schema.check_fields(&mut object, &duplicates, validation)?;
    // An empty or misplaced body must not replace an object.
    if context.info.verb == "update" && meta::name(&object).is_empty() {
        return Err(ApiStatus::bad_request(format!(
            "metadata.name must be provided: set it to {:?}",
            context.info.name
        )));
    }
    Ok((object, warnings))
}

/// Go skips an unknown field of a built-in kind without reading it, so it finds no duplicate there.
fn outside_unknown_fields(mut duplicates: Vec<String>, object: &Value, schema: &Schema) -> Vec<String> {
    if duplicates.is_empty() || schema.is_custom() {
        return duplicates;
    }
    for unknown in schema::prune_to_paths(schema.gvk(), &mut object.clone()).unwrap_or_default() {
        let message = format!("duplicate field {}", quoted(&unknown));
        let start = message.strip_suffix('"').unwrap_or_default();
        duplicates.retain(|one| !one.strip_prefix(start).is_some_and(|rest| rest.starts_with(['"', '.', '['])));
    }
    duplicates
}

/// The beginning of a body, for people: JSON as it is, all else in hexadecimal digits.
fn summary(body: &[u8]) -> String {
    if body.is_empty() {
        return "<empty>".into();
    }
    let shown = &body[..body.len().min(SUMMARY_BYTES_MAX)];
    let text = if body[0] == b'{' {
        String::from_utf8_lossy(shown).into_owned()
    } else {
        base16ct::lower::encode_string(shown)
    };
    if shown.len() < body.len() { text + " ..." } else { text }
}
