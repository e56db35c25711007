//! Logs to standard error, one line per event, as logfmt or JSON. Each line has the process's ids.
//!
//! A line that repeats within [`repeats::QUIET`] is counted instead of printed. Logged text may come from outside, so
//! control characters are escaped and passwords in URLs are hidden.

mod line;
mod passwords;
mod repeats;

use std::fmt;

use parking_lot::Mutex;
use tracing::{Event, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use self::line::Line;
use self::repeats::Repeats;

pub use passwords::{replace_passwords, without_passwords};

/// How a process logs.
#[derive(Debug, Clone, clap::Args)]
pub struct LogOptions {
    /// Format of log lines
    #[arg(long = "log-format", value_enum, default_value = "text", env = "CAUSEWAY_LOG_FORMAT")]
    pub format: LogFormat,
    /// What is logged: a level, or directives such as `info,kvstore=debug`
    #[arg(long = "log-level", default_value = "info", env = "CAUSEWAY_LOG_LEVEL")]
    pub level: String,
    /// Format and level in Cilium's form: format=text|json, level=LEVEL; overrides --log-format and --log-level
    #[arg(long = "log-opt", value_name = "KEY=VALUE", value_delimiter = ',')]
    pub options: Vec<String>,
    /// The same as --log-level=debug
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub debug: bool,
}

/// The form of a log line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum LogFormat {
    /// `time=... level=info msg="..." subsys=agent ...`
    Text,
    /// An object a line.
    Json,
}

/// Why logging could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// `--log-level` is invalid.
    #[error("--log-level {level:?}: {why}; try info, debug or info,kvstore=debug")]
    Level {
        /// The value given.
        level: String,
        /// The parser's error.
        why: tracing_subscriber::filter::ParseError,
    },
    /// `--log-opt` has an unsupported key or value.
    #[error("--log-opt {0:?} is none of format=text, format=json, level=LEVEL")]
    Option(String),
    /// A logger is already installed.
    #[error("install the logger: {0}")]
    Install(Box<dyn std::error::Error + Send + Sync>),
}

/// Installs the process's logger; `ids` appear on every line.
///
/// # Errors
///
/// When an option is invalid, or a logger is already installed.
pub fn init(options: &LogOptions, ids: &[(&'static str, String)]) -> Result<(), LogError> {
    let (format, level) = options.resolve()?;
    let filter = EnvFilter::try_new(&level).map_err(|why| LogError::Level { level, why })?;
    let format = Format { format, ids: ids.to_vec(), repeats: Mutex::default() };
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .event_format(format)
        .try_init()
        .map_err(LogError::Install)
}

impl LogOptions {
    fn resolve(&self) -> Result<(LogFormat, String), LogError> {
        let (mut format, mut level) = (self.format, self.level.clone());
        for option in &self.options {
            match option.split_once('=') {
                Some(("format", "text" | "text-ts")) => format = LogFormat::Text,
                Some(("format", "json" | "json-ts")) => format = LogFormat::Json,
                Some(("level", value)) => level = value.to_owned(),
                // `syslog.*` configures output to syslog, which we do not have. Accepted, but ignored.
                Some((key, _)) if key.starts_with("syslog.") => {}
                _ => return Err(LogError::Option(option.clone())),
            }
        }
        let level = if self.debug { "debug" } else { plain_level(&level) };
        Ok((format, level.to_owned()))
    }
}

/// Maps the level names of other loggers (such as `warning` or `fatal`) to ours. As a filter directive, such a name
/// would be taken for a module, and nothing would be logged. Other text is returned unchanged.
fn plain_level(text: &str) -> &str {
    let names = [("debug", "debug"), ("info", "info"), ("warn", "warn"), ("warning", "warn"), ("error", "error")];
    let above = [("fatal", "error"), ("panic", "error")];
    let known = names.iter().chain(&above).find(|(name, _)| text.trim().eq_ignore_ascii_case(name));
    known.map_or(text, |(_, level)| level)
}

struct Format {
    format: LogFormat,
    ids: Vec<(&'static str, String)>,
    repeats: Mutex<Repeats>,
}

impl<S, N> FormatEvent<S, N> for Format
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, _: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let mut line = Line::of(event);
        line.ids(&self.ids);
        let text = line.render(self.format);
        let Some(before) = self.repeats.lock().admit(std::time::Instant::now(), &text) else { return Ok(()) };
        let mut time = String::new();
        SystemTime.format_time(&mut Writer::new(&mut time))?;
        match self.format {
            LogFormat::Text => {
                write!(writer, "time={time} {text}")?;
                if before > 0 {
                    write!(writer, " repeated={before}")?;
                }
                writeln!(writer)
            }
            LogFormat::Json => {
                let repeated = if before > 0 { format!(",\"repeated\":{before}") } else { String::new() };
                writeln!(writer, "{{\"time\":\"{time}\",{text}{repeated}}}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cilium_s_options_go_before_ours_and_unknown_ones_are_named() {
        let options = |words: &[&str]| LogOptions {
            format: LogFormat::Text,
            level: "info".to_owned(),
            options: words.iter().map(|word| (*word).to_owned()).collect(),
            debug: false,
        };
        let resolve = |words: &[&str]| options(words).resolve().unwrap();
        assert_eq!(resolve(&["format=json", "level=debug"]), (LogFormat::Json, "debug".to_owned()));
        assert_eq!(resolve(&[]), (LogFormat::Text, "info".to_owned()));
        let level = |words: &[&str]| options(words).resolve().unwrap().1;
        assert_eq!(level(&["level=WARNING", "syslog.tag=x"]), "warn");
        assert_eq!(level(&["level=fatal"]), "error");
        assert_eq!(level(&["level=info,kvstore=debug"]), "info,kvstore=debug");
        assert_eq!(LogOptions { debug: true, ..options(&["level=info"]) }.resolve().unwrap().1, "debug");
        assert!(options(&["format=xml"]).resolve().unwrap_err().to_string().contains("format=xml"));
    }
}
