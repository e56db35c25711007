//! Snapshots of a table on disk, with checksums. An agent starts from them when its store is down.
//!
//! ```text
//! "CWSNAP1\n"  name-length u32  name  record-count u64  { length u32  crc32c u32  bytes }*  crc32c-of-all u32
//! ```
//! Numbers are little-endian. A file with any error is rejected as a whole: loading half of a snapshot would look like
//! a mass delete.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

const MAGIC: &[u8; 8] = b"CWSNAP1\n";

/// Why a snapshot could not be used.
#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    /// The file could not be read.
    #[error("read snapshot {}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The file could not be written.
    #[error("write snapshot {}", path.display())]
    Write {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The file's content is invalid.
    #[error("snapshot {} is damaged ({rule}): remove the file, it is rebuilt from the store", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The check that failed.
        rule: &'static str,
    },
}

/// Saves the records of a table. A crash leaves either the old or the new snapshot.
///
/// # Errors
///
/// [`DiskError::Write`]. The old snapshot is then unchanged, unless only the last sync failed.
pub fn save(path: &Path, table: &str, records: impl IntoIterator<Item: AsRef<[u8]>>) -> Result<(), DiskError> {
    let error = |source| DiskError::Write { path: path.to_path_buf(), source };
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder).map_err(error)?;
    }
    atomic_file::write_with(path, atomic_file::PUBLIC, |file| write_all(file, table, records)).map_err(error)
}

/// Loads the records of a table's snapshot. Returns none if the file does not exist.
///
/// # Errors
///
/// [`DiskError::Read`] if the file exists but cannot be read. [`DiskError::Damaged`] if a checksum, a length or the
/// table's name is wrong.
pub fn load(path: &Path, table: &str) -> Result<Vec<Vec<u8>>, DiskError> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(source) => return Err(DiskError::Read { path: path.to_path_buf(), source }),
    };
    parse(&bytes, table).map_err(|rule| DiskError::Damaged { path: path.to_path_buf(), rule })
}

/// Holds one record at a time, so their count is filled in afterwards.
fn write_all(file: &File, table: &str, records: impl IntoIterator<Item: AsRef<[u8]>>) -> io::Result<()> {
    let length = |bytes: &[u8]| u32::try_from(bytes.len()).map_err(|_| io::Error::from(io::ErrorKind::FileTooLarge));
    let name_length = length(table.as_bytes())?.to_le_bytes();
    let head = |count: u64| [MAGIC, &name_length[..], table.as_bytes(), &count.to_le_bytes()].concat();
    let mut out = BufWriter::with_capacity(64 << 10, file);
    out.write_all(&head(0))?;
    let (mut count, mut size, mut sum) = (0, 0, 0);
    for record in records {
        let record = record.as_ref();
        for part in [&length(record)?.to_le_bytes(), &crc32c::crc32c(record).to_le_bytes(), record] {
            out.write_all(part)?;
            (size, sum) = (size + part.len(), crc32c::crc32c_append(sum, part));
        }
        count += 1;
    }
    out.write_all(&crc32c::crc32c_combine(crc32c::crc32c(&head(count)), sum, size).to_le_bytes())?;
    out.flush()?;
    file.write_all_at(&head(count), 0)
}

fn parse(bytes: &[u8], table: &str) -> Result<Vec<Vec<u8>>, &'static str> {
    let (body, sum) = bytes.split_last_chunk::<4>().ok_or("shorter than its checksum")?;
    if crc32c::crc32c(body) != u32::from_le_bytes(*sum) {
        return Err("checksum of the file");
    }
    let mut rest = body.strip_prefix(MAGIC).ok_or("magic number")?;
    let name_length = take_u32(&mut rest)?;
    if take(&mut rest, name_length)? != table.as_bytes() {
        return Err("name of the table");
    }
    let count = u64::from_le_bytes(take(&mut rest, 8)?.try_into().map_err(|_| "record count")?);
    let mut records = Vec::new();
    while !rest.is_empty() {
        let length = take_u32(&mut rest)?;
        let sum = take_u32(&mut rest)?;
        let record = take(&mut rest, length)?;
        if crc32c::crc32c(record) != sum {
            return Err("checksum of a record");
        }
        records.push(record.to_vec());
    }
    if records.len() as u64 != count {
        return Err("record count");
    }
    Ok(records)
}

fn take<'a>(rest: &mut &'a [u8], length: u32) -> Result<&'a [u8], &'static str> {
    let (head, tail) = rest.split_at_checked(length as usize).ok_or("length of a field")?;
    *rest = tail;
    Ok(head)
}

fn take_u32(rest: &mut &[u8]) -> Result<u32, &'static str> {
    Ok(u32::from_le_bytes(take(rest, 4)?.try_into().map_err(|_| "length of a field")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trip_and_every_flipped_bit_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("nodes.snap");
        assert!(load(&path, "nodes").unwrap().is_empty(), "an absent snapshot has no records");
        let records = vec![b"one".to_vec(), Vec::new(), b"three".to_vec()];
        save(&path, "nodes", &records).unwrap();
        assert_eq!(load(&path, "nodes").unwrap(), records);
        assert!(load(&path, "ips").is_err(), "another table's snapshot");
        let good = fs::read(&path).unwrap();
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(parse(&bad, "nodes").is_err(), "bit {bit}");
        }
        for end in 0..good.len() {
            assert!(parse(&good[..end], "nodes").is_err(), "cut at {end}");
        }
    }
}
