//! Reads passwords from the terminal, without showing them, or from standard input.

use std::io::{self, BufRead, IsTerminal, Write};

use anyhow::{Context, Result, bail};
use nix::sys::termios::{self, LocalFlags, SetArg};

/// The user for the requests.
#[derive(clap::Args)]
pub(crate) struct Login {
    /// User to authenticate as: NAME or NAME:PASSWORD
    #[arg(
        long = "user",
        id = "login",
        global = true,
        value_name = "NAME[:PASSWORD]",
        env = "CAUSEWAY_KVSTORE_USER",
        hide_env_values = true
    )]
    user: Option<String>,
    /// Password of the user
    #[arg(
        long = "password",
        id = "login_password",
        global = true,
        env = "CAUSEWAY_KVSTORE_PASSWORD",
        hide_env_values = true
    )]
    password: Option<String>,
}

/// How to read a new password.
#[derive(clap::Args)]
pub(crate) struct Input {
    /// Ask for the password on the terminal; if false, read it as a line from standard input
    #[arg(long, default_value_t = true, num_args = 0..=1, require_equals = true, default_missing_value = "true", action = clap::ArgAction::Set)]
    interactive: bool,
}

// === impl Login ===

impl Login {
    /// Name and password; `None` without `--user`.
    pub(crate) fn user(&self) -> Result<Option<(String, String)>> {
        let Some(user) = &self.user else {
            if self.password.is_some() {
                bail!("--password needs --user");
            }
            return Ok(None);
        };
        Ok(Some(match (user.split_once(':'), &self.password) {
            (_, Some(password)) => (user.clone(), password.clone()),
            (Some((name, password)), None) => (name.to_owned(), password.to_owned()),
            (None, None) => (user.clone(), ask(&format!("Password of {user}: "))?),
        }))
    }
}

// === impl Input ===

impl Input {
    /// Reads a new password. On a terminal it must be typed twice, because it is not shown.
    pub(crate) fn new_password(&self, name: &str) -> Result<String> {
        if !self.interactive {
            return line();
        }
        let password = ask(&format!("Password of {name}: "))?;
        if ask("Type it again to confirm: ")? != password {
            bail!("the passwords do not match");
        }
        Ok(password)
    }
}

/// Reads a line from standard input.
fn line() -> Result<String> {
    let mut line = String::new();
    io::stdin().lock().read_line(&mut line).context("read a password from the standard input")?;
    Ok(password(&line).to_owned())
}

/// The line without its end, and without the byte order mark that programs on Windows add.
fn password(line: &str) -> &str {
    runtime::without_mark(line).unwrap_or(line).trim_end_matches(['\r', '\n'])
}

/// Reads a password from the terminal, which does not show what is typed.
fn ask(prompt: &str) -> Result<String> {
    let stdin = io::stdin();
    if !stdin.is_terminal() {
        bail!(
            "a password is needed, and the standard input is no terminal: give it with --interactive=false or as an \
             option"
        );
    }
    let mut out = io::stderr();
    write!(out, "{prompt}").and_then(|()| out.flush()).context("ask for a password")?;
    let shown = termios::tcgetattr(&stdin).context("ask for a password")?;
    let mut hidden = shown.clone();
    hidden.local_flags.remove(LocalFlags::ECHO);
    termios::tcsetattr(&stdin, SetArg::TCSANOW, &hidden).context("hide a password")?;
    let typed = line();
    termios::tcsetattr(&stdin, SetArg::TCSANOW, &shown).context("show what is typed again")?;
    writeln!(out).context("ask for a password")?;
    typed
}

#[cfg(test)]
mod tests {
    use super::password;

    #[test]
    fn a_password_ends_with_its_line_and_begins_behind_a_mark() {
        assert_eq!(password("\u{feff}pass word \r\n"), "pass word ");
        assert_eq!(password("secret"), "secret");
    }
}
