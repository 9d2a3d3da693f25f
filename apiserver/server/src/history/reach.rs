//! `GET /history`: how far back the history goes, and the revision of a time.

use keelstone_history::Reach;
use keelstone_machinery::{
    codec, meta,
    status::{ApiResult, ApiStatus},
};

use super::{Archive, rights};
use crate::{context::Context, state::State};

/// A moment as a parameter names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    Revision(i64),
    UnixMs(u64),
}

impl When {
    /// `None` if the parameter is absent. A duration counts back on this master's clock, which also dates the backup.
    ///
    /// # Errors
    /// 400.
    pub fn of(state: &State, context: &Context, parameter: &str) -> ApiResult<Option<Self>> {
        let Some(text) = context.query.find(parameter).filter(|text| !text.is_empty()) else { return Ok(None) };
        let revision = || text.parse().ok().map(Self::Revision);
        let ago = || {
            let ago_ms = u64::try_from(codec::parse_duration(text)? / 1_000_000).ok()?;
            Some(Self::UnixMs(state.env.unix_time_ms().saturating_sub(ago_ms)))
        };
        let time = || {
            let (unix_s, ns) = meta::parse_rfc3339(text)?;
            Some(Self::UnixMs(u64::try_from(unix_s).ok()? * 1000 + u64::from(ns / 1_000_000)))
        };
        revision().or_else(ago).or_else(time).map(Some).ok_or_else(|| {
            ApiStatus::bad_request(format!("{parameter}: {text:?} is not a revision, a duration or an RFC 3339 time"))
        })
    }
}

/// The archive's reach, with all writes that were acknowledged before this call unless the backup lags.
pub async fn current(state: &State, archive: &dyn Archive) -> ApiResult<(keelstone_history::Moment, i64)> {
    let access = state.cacher.access();
    archive.reach(access.revision(access.deadline()).await?).await
}

pub async fn answer(state: &State, context: &Context, archive: &dyn Archive, allowed_from: i64) -> ApiResult<Reach> {
    let (oldest, newest) = current(state, archive).await?;
    let mut reach = Reach::default();
    reach.oldest = if allowed_from > oldest.revision { archive.moment(allowed_from).await? } else { oldest };
    reach.newest = archive.moment(newest).await?;
    let revision = match When::of(state, context, "at")? {
        None => return Ok(reach),
        Some(When::Revision(revision)) => revision,
        Some(When::UnixMs(unix_ms)) => archive.revision_at(unix_ms).await?,
    };
    if revision < allowed_from {
        return Err(rights::before_creation(&context.info.namespace));
    }
    reach.at = Some(super::moment(archive, revision).await?);
    Ok(reach)
}
