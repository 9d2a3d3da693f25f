use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

/// A count that is written as a number, or as a percentage of `of`, rounded up or down. Never negative.
pub fn share(value: &IntOrString, of: i32, up: bool) -> i32 {
    let share = match value {
        IntOrString::Int(number) => i64::from(*number),
        IntOrString::String(percent) => {
            let percent = percent.strip_suffix('%').and_then(|p| p.parse::<i64>().ok()).unwrap_or(0);
            let product = percent.saturating_mul(i64::from(of));
            if up { product.saturating_add(99).div_euclid(100) } else { product.div_euclid(100) }
        }
    };
    i32::try_from(share.max(0)).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentages_round_as_asked() {
        let percent = |text: &str| IntOrString::String(text.into());
        assert_eq!((share(&percent("25%"), 10, true), share(&percent("25%"), 10, false)), (3, 2));
        assert_eq!((share(&IntOrString::Int(4), 10, true), share(&IntOrString::Int(-4), 10, true)), (4, 0));
        assert_eq!(share(&percent("x"), 10, true), 0);
    }
}
