//! Durations in Go's format.

use std::time::Duration;

/// Parses one that is not zero.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    match runtime::duration(text) {
        Some(Duration::ZERO) => Err(format!("{text:?} must be greater than zero")),
        Some(time) => Ok(time),
        None if text.parse::<f64>().is_ok() => Err(format!("{text:?} needs a unit: ms, s, m or h, as in 10m")),
        None => Err(format!("{text:?} is not a duration such as 10m, 1h30m or 500ms")),
    }
}

pub(super) fn duration_or_zero(text: &str) -> Result<Duration, String> {
    runtime::duration(text).map_or_else(|| duration(text), Ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_as_go_writes_them() {
        assert_eq!(duration("1.5h"), Ok(Duration::from_secs(5400)));
        assert_eq!(duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(duration("600000000000ns"), Ok(Duration::from_secs(600)));
        for wrong in ["", "0s", "5", "m", "1d", "-1m", "99999999999999999999s"] {
            assert!(duration(wrong).is_err(), "{wrong:?}");
        }
    }
}
