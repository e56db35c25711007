//! Traverses the pages of a bucket. The file may be damaged or malicious: every number is checked before it is used, no
//! page is read twice, and only the current page and the path to it are in memory.

use std::{fs::File, os::unix::fs::FileExt, path::PathBuf, vec};

use super::{
    HEADER, LEAF,
    error::BoltError,
    meta::Meta,
    page::{Header, Item, child, is_of_keys, item},
};

/// Maximum depth: a tree with two children per branch that fits on a disk is never deeper.
const DEPTH: usize = 48;

/// A database that is being read.
#[derive(Debug)]
pub(crate) struct Database {
    pub(super) file: File,
    pub(super) path: PathBuf,
    pub(super) meta: Meta,
    /// A bitmap of the pages that were read.
    pub(super) seen: Vec<u64>,
}

/// Receives a page number and an element of the page. Returns what is wrong with the element, if anything.
pub(super) type Show<'a> = dyn FnMut(u64, Item) -> Result<(), String> + 'a;

// === impl Database ===

impl Database {
    /// Passes all elements below `root` to `show`. `teller` is the page that refers to the root.
    pub(super) fn walk(&mut self, (teller, root): (u64, u64), show: &mut Show) -> Result<(), BoltError> {
        let (mut way, mut last) = (vec![(teller, vec![root].into_iter())], Vec::new());
        while let Some((parent, children)) = way.last_mut() {
            let Some(id) = children.next() else {
                way.pop();
                continue;
            };
            let page = self.page(*parent, id)?;
            let header = Header::decode(&page).filter(|header| header.id == id && is_of_keys(header.kind));
            let shown = match header {
                None => Err("it is no page of keys, and one of keys leads to it".to_owned()),
                Some(header) if header.kind == LEAF => show_leaf(&page, header, id, &mut last, show),
                Some(_) if way.len() == DEPTH => Err(format!("it lies below {DEPTH} others")),
                Some(header) => children_of(&page, header).map(|children| way.push((id, children))),
            };
            shown.map_err(|rule| self.damaged(id, rule))?;
        }
        Ok(())
    }

    /// Reads a page with its overflow pages; fails if it was read before.
    fn page(&mut self, parent: u64, id: u64) -> Result<Vec<u8>, BoltError> {
        let size = u64::from(self.meta.page_size);
        if id < 2 || id >= self.meta.end {
            return Err(self.damaged(
                parent,
                format!("it leads to page {id}, and keys are behind page 1 and before {}", self.meta.end),
            ));
        }
        let mut page = vec![0; size as usize];
        self.file.read_exact_at(&mut page, id * size).map_err(BoltError::io(&self.path))?;
        let more = Header::decode(&page[..HEADER]).map_or(0, |header| u64::from(header.overflow));
        if more >= self.meta.end - id {
            return Err(self.damaged(parent, format!("it leads to page {id}, which would go on behind the end")));
        }
        for id in id..=id + more {
            let (word, bit) = (&mut self.seen[(id / 64) as usize], 1 << (id % 64));
            if *word & bit != 0 {
                return Err(self.damaged(parent, format!("it leads to page {id}, and so does another")));
            }
            *word |= bit;
        }
        if more > 0 {
            page.resize(((more + 1) * size) as usize, 0);
            let (at, rest) = ((id + 1) * size, size as usize);
            self.file.read_exact_at(&mut page[rest..], at).map_err(BoltError::io(&self.path))?;
        }
        Ok(page)
    }

    /// An error about a damaged page.
    pub(crate) fn damaged(&self, page: u64, rule: String) -> BoltError {
        BoltError::Damaged { path: self.path.clone(), page, rule }
    }
}

/// `last` is the key before the page's first.
pub(super) fn show_leaf(
    page: &[u8],
    header: Header,
    id: u64,
    last: &mut Vec<u8>,
    show: &mut Show,
) -> Result<(), String> {
    for number in 0..header.count {
        let item = item(page, number).ok_or_else(|| format!("element {number} lies outside of it"))?;
        // Keys are never empty, so the first key is greater than the initial empty `last`.
        if item.key <= last.as_slice() {
            return Err(format!("element {number} is not in order"));
        }
        last.clear();
        last.extend(item.key);
        show(id, item)?;
    }
    Ok(())
}

fn children_of(page: &[u8], header: Header) -> Result<vec::IntoIter<u64>, String> {
    let children: Option<Vec<u64>> = (0..header.count).map(|number| child(page, number)).collect();
    let children = children.filter(|children| !children.is_empty());
    children.map(Vec::into_iter).ok_or_else(|| "its elements lie outside of it, or there are none".to_owned())
}
