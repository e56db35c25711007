//! Times in the notations of Go, in flags and in output.

use std::time::Duration;

use hubble_flows::time;
use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::TimeZone;

/// How times are printed; always in UTC.
#[derive(Clone, Copy, clap::ValueEnum)]
#[value(rename_all = "verbatim")]
pub(crate) enum Format {
    StampMilli,
    YearMonthDay,
    YearMonthDayHour,
    YearMonthDayHourMinute,
    #[value(name = "RFC3339")]
    Rfc3339,
    #[value(name = "RFC3339Milli")]
    Rfc3339Milli,
    #[value(name = "RFC3339Micro")]
    Rfc3339Micro,
    #[value(name = "RFC3339Nano")]
    Rfc3339Nano,
    #[value(name = "RFC1123Z")]
    Rfc1123Z,
}

impl Format {
    pub(crate) fn show(self, at: Option<prost_types::Timestamp>) -> String {
        let Some(at) = at.and_then(|at| Timestamp::new(at.seconds, at.nanos).ok()) else { return "N/A".to_owned() };
        let cut =
            |unit: i32| Timestamp::new(at.as_second(), at.subsec_nanosecond() / unit * unit).unwrap_or(at).to_string();
        let pattern = match self {
            Self::StampMilli => "%b %e %H:%M:%S%.3f",
            Self::YearMonthDay => "%Y-%m-%d",
            Self::YearMonthDayHour => "%Y-%m-%dT%HZ",
            Self::YearMonthDayHourMinute => "%Y-%m-%dT%H:%MZ",
            Self::Rfc1123Z => "%a, %d %b %Y %H:%M:%S +0000",
            Self::Rfc3339 => return cut(1_000_000_000),
            Self::Rfc3339Milli => return cut(1_000_000),
            Self::Rfc3339Micro => return cut(1000),
            Self::Rfc3339Nano => return cut(1),
        };
        at.strftime(pattern).to_string()
    }
}

/// Reads `--since` and `--until`: how long ago, a time with its offset, or a day in UTC.
pub(crate) fn parse(text: &str) -> Result<prost_types::Timestamp, String> {
    if let Some(ago) = runtime::duration(text) {
        return Ok(time::stamp(time::now().saturating_sub(ago.as_nanos().try_into().unwrap_or(i64::MAX))));
    }
    let day = || Date::strptime("%Y-%m-%d", text).ok()?.to_zoned_datetime(TimeZone::UTC).ok();
    let zoned = || day().or_else(|| jiff::fmt::rfc2822::parse(text).ok()).map(|zoned| zoned.timestamp());
    let at = text.parse::<Timestamp>().ok().or_else(zoned).filter(|at| *at >= Timestamp::UNIX_EPOCH);
    let at = at.ok_or("write how long ago, as in 90m or 6h, or a time such as 2026-01-02 or 2026-01-02T15:04:05Z")?;
    Ok(prost_types::Timestamp { seconds: at.as_second(), nanos: at.subsec_nanosecond() })
}

/// `1h2m3.5s`, or `12.5ms`.
pub(crate) fn duration(time: Duration) -> String {
    let (seconds, nanos) = (time.as_secs(), time.subsec_nanos());
    let rest = Duration::new(seconds % 60, nanos);
    match (seconds / 3600, seconds / 60 % 60) {
        _ if time.is_zero() => "0s".to_owned(),
        (0, 0) => format!("{rest:?}"),
        (hours, minutes) => {
            let fraction = format!(".{nanos:09}");
            let hours = if hours > 0 { format!("{hours}h") } else { String::new() };
            format!("{hours}{minutes}m{}{}s", rest.as_secs(), fraction.trim_end_matches('0').trim_end_matches('.'))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_in_every_notation_that_is_printed() {
        let at = parse("2026-01-02T03:04:05.120000789+01:00").ok();
        for (format, text, is_read_as) in [
            (Format::YearMonthDay, "2026-01-02", "2026-01-02T00:00:00Z"),
            (Format::YearMonthDayHour, "2026-01-02T02Z", "2026-01-02T02:00:00Z"),
            (Format::YearMonthDayHourMinute, "2026-01-02T02:04Z", "2026-01-02T02:04:00Z"),
            (Format::Rfc3339Micro, "2026-01-02T02:04:05.12Z", "2026-01-02T02:04:05.12Z"),
            (Format::Rfc1123Z, "Fri, 02 Jan 2026 02:04:05 +0000", "2026-01-02T02:04:05Z"),
        ] {
            assert_eq!(format.show(at), text);
            assert_eq!(Format::Rfc3339Nano.show(parse(text).ok()), is_read_as);
        }
        assert_eq!(Format::StampMilli.show(at), "Jan  2 02:04:05.120");
        assert!(parse("2026-01-02T03:04:05").is_err() && parse("yesterday").is_err());
    }

    #[test]
    fn durations_are_written_as_in_go() {
        let texts = [0, 1_500, 12_500_000, 3_500_000_000, 60_000_000_000, 3_600_001_000_000]
            .map(Duration::from_nanos)
            .map(duration);
        assert_eq!(texts, ["0s", "1.5µs", "12.5ms", "3.5s", "1m0s", "1h0m0.001s"]);
    }
}
