//! Starts and stops systemd units by `systemctl enable --now UNIT...`. If that fails, `systemctl cat UNIT` shows
//! whether the unit exists.

use std::io::ErrorKind;
use std::process::{Command, Output};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Result, bail};

use crate::Layout;

/// Units of a server, in the order of their dependencies.
const SERVER: [&str; 4] = ["causeway-store", "causeway-join", "causeway-operator", "causeway-agent"];

/// Units of the other hosts.
pub const OTHER_HOSTS: [&str; 1] = ["causeway-agent"];

/// Result of starting units.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Started {
    /// The units run, or systemd keeps trying.
    Yes,
    /// There is no systemd, or it does not know the units.
    NotInstalled,
}

/// The units that run if this host is a server.
pub fn of_server(layout: &Layout) -> &'static [&'static str] {
    &SERVER[usize::from(layout.has_own_etcd())..]
}

/// Starts units now and at each boot.
///
/// # Errors
///
/// When systemd has the units and cannot start them.
pub fn enable(units: &[&str]) -> Result<Started> {
    let names: Vec<String> = units.iter().map(|unit| format!("{unit}.service")).collect();
    let Some(done) = systemctl(&["enable", "--now"], &names)? else { return Ok(Started::NotInstalled) };
    if done.status.success() {
        return Ok(Started::Yes);
    }
    for name in &names {
        if !is_known(name)? {
            return Ok(Started::NotInstalled);
        }
    }
    let said = String::from_utf8_lossy(&done.stderr);
    let units = units.join(" -u ");
    bail!("systemctl does not start the units: {}; `journalctl -u {units}` has their logs", said.trim())
}

/// Stops a unit, now and for later boots. A unit that systemd does not have needs no stopping.
///
/// # Errors
///
/// When systemd has the unit and cannot stop it.
pub fn disable(unit: &str) -> Result<()> {
    let name = format!("{unit}.service");
    let Some(done) = systemctl(&["disable", "--now"], std::slice::from_ref(&name))? else { return Ok(()) };
    if done.status.success() || !is_known(&name)? {
        return Ok(());
    }
    bail!("systemctl does not stop {unit}: {}", String::from_utf8_lossy(&done.stderr).trim())
}

/// Restarts those of the units that run, so that they read their options again. [`enable`] reports what does not start.
///
/// # Errors
///
/// When `systemctl` cannot be run.
pub fn restart(units: &[&str]) -> Result<()> {
    let names: Vec<String> = units.iter().map(|unit| format!("{unit}.service")).collect();
    systemctl(&["try-restart"], &names).map(drop)
}

/// The last error with which the unit's process has ended since then, or else its last warning, from the journal.
pub fn last_error(unit: &str, since: SystemTime) -> Option<String> {
    let since = format!("--since=@{}", since.duration_since(UNIX_EPOCH).ok()?.as_secs());
    let words = [&format!("--unit={unit}.service"), &since, "--lines=50", "--output=cat", "--no-pager"];
    let log = Command::new("journalctl").args(words).output().ok()?.stdout;
    let log = String::from_utf8_lossy(&log);
    let warning = |line: &str| {
        Some(
            line.split_once(" level=warn").or_else(|| line.split_once(" level=error"))?.1.split_once(' ')?.1.to_owned(),
        )
    };
    let error = log.lines().rev().find_map(|line| line.strip_prefix("error: "));
    error.map(str::to_owned).or_else(|| log.lines().rev().find_map(warning))
}

/// Whether systemd starts the unit at each boot.
pub(crate) fn is_enabled(unit: &str) -> Result<bool> {
    let shown = systemctl(&["is-enabled"], &[format!("{unit}.service")])?;
    Ok(shown.is_some_and(|shown| shown.status.success()))
}

/// Whether the unit or a drop-in may give its process options that the usual files lack.
pub(crate) fn sets_options(unit: &str) -> Result<bool> {
    let Some(shown) = systemctl(&["cat"], &[format!("{unit}.service")])? else { return Ok(false) };
    let text = String::from_utf8_lossy(&shown.stdout);
    let mut lines = text.lines().filter(|line| !line.trim_start().starts_with(['#', ';']));
    Ok(lines.any(|line| {
        ["CAUSEWAY_", "EnvironmentFile", "--lib-dir", "--config-dir"].iter().any(|sign| line.contains(sign))
    }))
}

fn is_known(name: &String) -> Result<bool> {
    let shown = systemctl(&["cat"], std::slice::from_ref(name))?;
    Ok(shown.is_some_and(|shown| shown.status.success()))
}

/// Runs `systemctl`; `None` if it is not installed.
fn systemctl(words: &[&str], units: &[String]) -> Result<Option<Output>> {
    match Command::new("systemctl").args(words).args(units).env("LC_ALL", "C").output() {
        Ok(output) => Ok(Some(output)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => bail!("systemctl cannot be run: {error}"),
    }
}
