use keelstone_env::Env;
use keelstone_pki::{Authority, AuthorityError, Request, Terms};

use crate::constants::{CERTIFICATE_BACKDATED_S, CERTIFICATE_S_MAX, CERTIFICATE_S_MIN, CERTIFICATE_SHORT_S};

/// Signs a request for as long as it asks for, within bounds.
///
/// # Errors
/// The authority's; it also signs nothing once its own time is over.
pub fn sign(
    env: &Env,
    authority: &Authority,
    request: &Request,
    usages: &[String],
    asked_s: Option<i32>,
) -> Result<String, AuthorityError> {
    let (not_before_unix_s, not_after_unix_s) =
        validity(env.unix_time_s(), authority.not_after_unix_s(), asked_s.map(i64::from))
            .ok_or(AuthorityError::Time)?;
    let random = env.random();
    let terms = Terms {
        usages: &usages.iter().map(String::as_str).collect::<Vec<_>>(),
        serial: (u128::from(random.next_u64()) << 64) | u128::from(random.next_u64()),
        not_before_unix_s,
        not_after_unix_s,
    };
    authority.sign(request, &terms)
}

/// Begin and end of a certificate. It begins a little in the past, for clocks that are behind.
fn validity(now: i64, authority_ends: i64, asked_s: Option<i64>) -> Option<(i64, i64)> {
    let life = asked_s.unwrap_or(CERTIFICATE_S_MAX).clamp(CERTIFICATE_S_MIN, CERTIFICATE_S_MAX);
    let end = if life < CERTIFICATE_SHORT_S { now + life } else { now + life - CERTIFICATE_BACKDATED_S };
    (now < authority_ends).then(|| (now - CERTIFICATE_BACKDATED_S, end.min(authority_ends)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_ends_with_its_authority() {
        let (now, year) = (1_800_000_000, CERTIFICATE_S_MAX);
        let begin = now - CERTIFICATE_BACKDATED_S;
        for (authority_ends, asked, end) in [
            (i64::MAX, None, begin + year),
            (i64::MAX, Some(year + 1), begin + year),
            (i64::MAX, Some(CERTIFICATE_SHORT_S), begin + CERTIFICATE_SHORT_S),
            (i64::MAX, Some(CERTIFICATE_SHORT_S - 1), now + CERTIFICATE_SHORT_S - 1),
            (i64::MAX, Some(1), now + CERTIFICATE_S_MIN),
            (now + 1, None, now + 1),
        ] {
            assert_eq!(validity(now, authority_ends, asked), Some((begin, end)), "{asked:?}");
        }
        assert_eq!(validity(now, now, None), None);
    }
}
