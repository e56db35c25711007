//! Writes files into a tar archive, without their secrets.

use std::io::Write;

use anyhow::Result;

use super::redact::Redactor;

/// Size limit for a single file. Of a larger one the archive has the end.
const LARGEST: usize = 16 << 20;

pub(super) struct Archive<W: Write> {
    tar: tar::Builder<W>,
    /// The folder that has all files.
    name: String,
    seconds: u64,
    pub(super) redactor: Redactor,
}

// === impl Archive ===

impl<W: Write> Archive<W> {
    pub(super) fn new(to: W, name: String, seconds: u64) -> Self {
        Self { tar: tar::Builder::new(to), name, seconds, redactor: Redactor::default() }
    }

    /// A secret that one of the files shows is removed from all of them, and from later ones.
    pub(super) fn add(&mut self, files: &[(String, Vec<u8>)]) -> Result<()> {
        let text =
            |content: &[u8]| String::from_utf8_lossy(&content[content.len().saturating_sub(LARGEST)..]).into_owned();
        for (_, content) in files {
            self.redactor.learn(&text(content));
        }
        for (file, content) in files {
            self.add_redacted(file, self.redactor.redact(&text(content)).as_bytes())?;
        }
        Ok(())
    }

    /// Adds a file of another archive.
    pub(super) fn add_redacted(&mut self, file: &str, content: &[u8]) -> Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(self.seconds);
        header.set_cksum();
        Ok(self.tar.append_data(&mut header, format!("{}/{file}", self.name), content)?)
    }

    pub(super) fn finish(self) -> Result<W> {
        Ok(self.tar.into_inner()?)
    }
}
