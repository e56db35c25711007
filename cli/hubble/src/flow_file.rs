//! Reads flows from JSON lines, as `observe -o json` and exporters write them.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use hubble_flows::json::{self, Unknown};
use hubble_flows::pb::export_event::Content;
use hubble_flows::pb::{ExportEvent, Flow};

/// A flow has a few KB.
const MAX_LINE: u64 = 1 << 20;
/// Lines that cannot be read and are named one by one.
const MAX_WARNINGS: u64 = 10;

/// Calls `each` for every flow of a file. Warns if the file says that flows are missing.
///
/// # Errors
/// If the file cannot be read, or has lines but no event; and those of `each`.
pub fn read_flows(path: &Path, mut each: impl FnMut(&Flow) -> Result<()>) -> Result<()> {
    let mut lost = 0_u64;
    read(path, |event| {
        match event.content {
            Some(Content::Flow(flow)) => each(&flow)?,
            Some(Content::LostEvents(events)) => lost = lost.saturating_add(events.num_events_lost),
            _ => {}
        }
        Ok(true)
    })?;
    if lost > 0 {
        eprintln!("warning: {}: {lost} flows were lost while it was recorded", path.display());
    }
    Ok(())
}

/// Calls `each` for every event of a file, or of the standard input for `-`, until it returns false. A line that cannot be read is
/// skipped with a warning: a log has other lines too, and its last one may be cut.
pub(crate) fn read(path: &Path, mut each: impl FnMut(ExportEvent) -> Result<bool>) -> Result<()> {
    let (name, mut input) = (path.display(), open(path).with_context(|| format!("read {}", path.display()))?);
    let (mut line, mut events, mut skipped) = (Vec::new(), 0_u64, 0);
    for number in 1_u64.. {
        line.clear();
        let len = input.by_ref().take(MAX_LINE).read_until(b'\n', &mut line).with_context(|| format!("read {name}"))?;
        ensure!(
            (len as u64) < MAX_LINE,
            "{name}:{number}: the line has more than {MAX_LINE} bytes: each flow needs its own"
        );
        let text = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&line).trim_ascii();
        match parse(text) {
            _ if len == 0 => break,
            _ if text.is_empty() => {}
            Ok(event) => {
                events += 1;
                if !each(event)? {
                    break;
                }
            }
            Err(why) => {
                skipped += 1;
                if skipped <= MAX_WARNINGS {
                    eprintln!("warning: {name}:{number}: skipped: {}", runtime::printable(&why));
                }
            }
        }
    }
    match (events, skipped) {
        (0, 1..) => bail!("{name} has no flows: it needs one a line, as `causeway hubble observe -o json` prints them"),
        (_, skipped) if skipped > MAX_WARNINGS => eprintln!("warning: {name}: {skipped} lines were skipped in all"),
        _ => {}
    }
    Ok(())
}

fn open(path: &Path) -> io::Result<Box<dyn BufRead>> {
    let mut input = BufReader::new(File::open(if path == Path::new("-") { Path::new("/dev/stdin") } else { path })?);
    match input.fill_buf()? {
        [0x1f, 0x8b, ..] => Err(io::Error::other("it is compressed: pipe it through zcat, and give - as the file")),
        // PowerShell redirects output as UTF-16.
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [b'{', 0, ..] | [0, b'{', ..] => {
            let mut bytes = Vec::new();
            input.read_to_end(&mut bytes)?;
            Ok(Box::new(io::Cursor::new(runtime::text_of(bytes)?)))
        }
        _ => Ok(Box::new(input)),
    }
}

fn parse(line: &[u8]) -> Result<ExportEvent, String> {
    let mut deserializer = serde_json::Deserializer::from_slice(line);
    let event: ExportEvent = json::read(&mut deserializer, Unknown::Skip).map_err(|error| error.to_string())?;
    deserializer.end().map_err(|error| error.to_string())?;
    if event.content.is_some() { Ok(event) } else { Err("it has no field flow".to_owned()) }
}
