//! Lists of indexes as jobs write them: `1,3-5,7`.

/// The intervals of `text`, which ascend and lie below `completions`.
///
/// # Errors
/// Kubernetes' text for what is wrong.
pub fn parse(text: &str, completions: i64) -> Result<Vec<(i64, i64)>, String> {
    let mut intervals: Vec<(i64, i64)> = Vec::new();
    for part in text.split(',').filter(|_| !text.is_empty()) {
        let interval = interval(part, completions)?;
        if let Some((_, last)) = intervals.last().filter(|(_, last)| *last >= interval.0) {
            return Err(format!("non-increasing order, previous: {last}, current: {}", interval.0));
        }
        intervals.push(interval);
    }
    Ok(intervals)
}

/// The number of indexes.
pub fn count(intervals: &[(i64, i64)]) -> i64 {
    intervals.iter().map(|(first, last)| last - first + 1).sum()
}

/// The lowest index that is in both lists.
pub fn first_common(one: &[(i64, i64)], other: &[(i64, i64)]) -> Option<i64> {
    one.iter().find_map(|(first, last)| {
        let (start, _) = other.get(other.partition_point(|(_, end)| end < first))?;
        (start <= last).then_some(*start.max(first))
    })
}

fn interval(text: &str, completions: i64) -> Result<(i64, i64), String> {
    let parts: Vec<&str> = text.split('-').collect();
    let index = |part: &str| {
        let index: i64 = part.parse().map_err(|_| format!("cannot convert string to integer for index: \"{part}\""))?;
        if index >= completions { Err(format!("too large index: \"{part}\"")) } else { Ok(index) }
    };
    match parts[..] {
        [one] => index(one).map(|index| (index, index)),
        [first, last] => {
            let (first, last) = (index(first)?, index(last)?);
            match first < last {
                true => Ok((first, last)),
                false => Err(format!("non-increasing order, previous: {first}, current: {last}")),
            }
        }
        _ => Err(format!(
            "the fragment \"{text}\" violates the requirement that an index interval can have at most two parts \
             separated by '-'"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals() {
        assert_eq!(parse("1,3-5,7", 8).map(|intervals| count(&intervals)), Ok(5));
        assert_eq!(parse("", 0), Ok(vec![]));
        for wrong in ["8", "3,3", "5-3", "1-2-3", "x", "1,"] {
            assert!(parse(wrong, 8).is_err(), "{wrong}");
        }
    }
}
