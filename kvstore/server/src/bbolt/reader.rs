//! Opens a database and reads its buckets.

use std::{fs::File, os::unix::fs::FileExt, path::PathBuf};

use super::{
    BUCKET, IS_BUCKET, LEAF,
    error::BoltError,
    meta::{MOST, Meta, PAGE_SIZES},
    numbers::u64_at,
    page::{Header, Item},
    walk::{Database, show_leaf},
};

/// A bucket of the database, by its name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Bucket {
    pub(crate) name: Vec<u8>,
    /// The root page, or the whole bucket if it is small (an inline bucket).
    value: Vec<u8>,
    /// The page that contains the value.
    page: u64,
}

// === impl Database ===

impl Database {
    /// Opens a database of `len` bytes. The file may contain other data after it.
    ///
    /// # Errors
    /// When neither meta page is valid.
    pub(crate) fn open(file: File, path: PathBuf, len: u64) -> Result<Self, BoltError> {
        let read = |at: u64| {
            let mut start = vec![0; MOST.min(len.saturating_sub(at) as usize)];
            file.read_exact_at(&mut start, at).map_err(BoltError::io(&path))?;
            Ok(Meta::decode(&start))
        };
        let first = read(0)?;
        let second = match &first {
            Ok(meta) => read(u64::from(meta.page_size))?.ok(),
            // Without the first meta page the page size is unknown, and found as bbolt does it.
            Err(_) => {
                let sizes = std::iter::successors(Some(*PAGE_SIZES.start()), |size| size.checked_mul(2));
                let mut found = None;
                for size in sizes.take_while(|size| PAGE_SIZES.contains(size) && u64::from(*size) < len) {
                    found = found.or(read(u64::from(size))?.ok().filter(|meta| meta.page_size == size));
                }
                found
            }
        };
        let damaged = |rule: String| BoltError::Damaged { path: path.clone(), page: 0, rule };
        let meta = match (first, second) {
            (Ok(first), Some(second)) if second.transaction > first.transaction => second,
            (Ok(first), _) => first,
            (Err(_), Some(second)) => second,
            (Err(rule), None) => return Err(damaged(rule)),
        };
        let there = len / u64::from(meta.page_size);
        if meta.end > there {
            return Err(damaged(format!(
                "the database has {} pages, and the file {there}: it was cut short",
                meta.end
            )));
        }
        let seen = vec![0; (meta.end / 64 + 1) as usize];
        Ok(Self { file, path, meta, seen })
    }

    /// Length of the database in bytes.
    pub(crate) fn len(&self) -> u64 {
        self.meta.end * u64::from(self.meta.page_size)
    }

    /// All buckets, sorted by name. Call it only once, because each page can be read only once.
    ///
    /// # Errors
    /// When the file is damaged.
    pub(crate) fn buckets(&mut self) -> Result<Vec<Bucket>, BoltError> {
        let mut buckets = Vec::new();
        self.walk((0, self.meta.root), &mut |page, item| {
            if item.flags & IS_BUCKET == 0 || item.value.len() < BUCKET {
                return Err(format!("{} is no bucket", item.key.escape_ascii()));
            }
            buckets.push(Bucket { name: item.key.to_vec(), value: item.value.to_vec(), page });
            Ok(())
        })?;
        Ok(buckets)
    }

    /// Passes each key and value of a bucket to `show`, in order. Call it only once per bucket. An error of `show` is
    /// reported as damage of that page.
    ///
    /// # Errors
    /// When the file is damaged.
    pub(crate) fn each(
        &mut self,
        bucket: &Bucket,
        mut show: impl FnMut(&[u8], &[u8]) -> Result<(), String>,
    ) -> Result<(), BoltError> {
        let mut show = |_, item: Item| {
            if item.flags & IS_BUCKET != 0 {
                return Err(format!("{} is a bucket within a bucket", item.key.escape_ascii()));
            }
            show(item.key, item.value)
        };
        match u64_at(&bucket.value, 0) {
            // An inline bucket: its value contains its only page.
            Some(0) | None => {
                let inner = bucket.value.get(BUCKET..).unwrap_or_default();
                let shown = match Header::decode(inner) {
                    Some(header) if header.kind == LEAF => {
                        show_leaf(inner, header, bucket.page, &mut Vec::new(), &mut show)
                    }
                    _ => Err(format!("{} is no bucket", bucket.name.escape_ascii())),
                };
                shown.map_err(|rule| self.damaged(bucket.page, rule))
            }
            Some(root) => self.walk((bucket.page, root), &mut show),
        }
    }
}
