//! Writes a database as a stream: buckets sorted by name, each with its keys in order.

use std::{
    collections::VecDeque,
    io::{self, Write},
    vec,
};

use super::{
    BRANCH, BUCKET, FREE_PAGES, HEADER, IS_BUCKET, LEAF, Layout, PAGE,
    layout::Node,
    meta::Meta,
    page::{Filling, Header, Item},
};

/// Pages before the first bucket: two meta pages and the free list.
const BEFORE: u64 = 3;
/// Transaction IDs of the meta pages, as in a new bbolt file: an even and an odd one.
const TRANSACTIONS: [u64; 2] = [0, 1];

#[derive(Debug)]
pub(crate) struct Writer<W> {
    to: W,
    buckets: VecDeque<Tree>,
}

/// A bucket that is being written.
#[derive(Debug)]
struct Tree {
    next_page: u64,
    leaves: vec::IntoIter<Node>,
    branches: vec::IntoIter<Vec<Node>>,
    filling: Option<Filling>,
    /// Pages without a parent so far, with their first keys.
    loose: Vec<(Vec<u8>, u64)>,
}

/// Length of a database with these buckets, in bytes.
pub(crate) fn database_len(buckets: &[(&str, Layout)]) -> u64 {
    (BEFORE + names(buckets).pages() + buckets.iter().map(|(_, layout)| layout.pages()).sum::<u64>()) * PAGE as u64
}

fn names(buckets: &[(&str, Layout)]) -> Layout {
    Layout::of(buckets.iter().map(|(name, _)| (name.len(), BUCKET)))
}

// === impl Writer ===

impl<W: Write> Writer<W> {
    /// Starts a database with these buckets.
    pub(crate) fn new(mut to: W, buckets: Vec<(&str, Layout)>) -> io::Result<Self> {
        let (names, end) = (names(&buckets), database_len(&buckets) / PAGE as u64);
        let root = BEFORE + names.root();
        for transaction in TRANSACTIONS {
            let meta = Meta { page_size: PAGE as u32, root, free_pages: BEFORE - 1, end, transaction }.encode();
            to.write_all(&meta)?;
            to.write_all(&[0; PAGE][meta.len()..])?;
        }
        to.write_all(&Header { id: BEFORE - 1, kind: FREE_PAGES, count: 0, overflow: 0 }.encode())?;
        to.write_all(&[0; PAGE][HEADER..])?;

        let mut next_page = BEFORE + names.pages();
        let mut top = Tree::new(BEFORE, names);
        let mut trees = VecDeque::new();
        for (name, layout) in buckets {
            let mut value = [0; BUCKET];
            value[..8].copy_from_slice(&(next_page + layout.root()).to_le_bytes());
            top.add(&mut to, Item { flags: IS_BUCKET, key: name.as_bytes(), value: &value })?;
            let pages = layout.pages();
            trees.push_back(Tree::new(next_page, layout));
            next_page += pages;
        }
        top.finish(&mut to)?;
        Ok(Self { to, buckets: trees })
    }

    /// Writes the next key, of the first bucket that is not complete.
    pub(crate) fn put(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        while self.buckets.front().is_some_and(Tree::is_full) {
            self.finish_bucket()?;
        }
        let bucket = self.buckets.front_mut().ok_or_else(|| io::Error::other("more keys come than were planned"))?;
        bucket.add(&mut self.to, Item { flags: 0, key, value })
    }

    /// Writes the remaining pages, and returns the output.
    pub(crate) fn finish(mut self) -> io::Result<W> {
        while !self.buckets.is_empty() {
            self.finish_bucket()?;
        }
        Ok(self.to)
    }

    fn finish_bucket(&mut self) -> io::Result<()> {
        self.buckets.pop_front().map_or(Ok(()), |bucket| bucket.finish(&mut self.to))
    }
}

// === impl Tree ===

impl Tree {
    fn new(next_page: u64, layout: Layout) -> Self {
        let mut levels = layout.levels.into_iter();
        let leaves = levels.next().unwrap_or_default().into_iter();
        Self { next_page, leaves, branches: levels, filling: None, loose: Vec::new() }
    }

    /// Whether the bucket has all of its keys.
    fn is_full(&self) -> bool {
        self.filling.is_none() && self.leaves.as_slice().iter().all(|leaf| leaf.keys == 0)
    }

    fn add(&mut self, to: &mut impl Write, item: Item) -> io::Result<()> {
        let mut leaf = match self.filling.take() {
            Some(leaf) => leaf,
            None => {
                let planned = self.leaves.next().filter(|leaf| leaf.keys > 0);
                let planned = planned.ok_or_else(|| io::Error::other("a bucket has more keys than were planned"))?;
                Filling::new(self.next_page, LEAF, planned)
            }
        };
        leaf.add_item(item);
        if leaf.is_full() {
            return self.write(to, leaf);
        }
        self.filling = Some(leaf);
        Ok(())
    }

    fn finish(mut self, to: &mut impl Write) -> io::Result<()> {
        if let Some(leaf) = self.leaves.next() {
            // Correct for an empty bucket. If keys of another bucket are missing, writing the page fails.
            self.write(to, Filling::new(self.next_page, LEAF, leaf))?;
        }
        if let Some(leaf) = self.filling.take() {
            self.write(to, leaf)?;
        }
        for level in std::mem::take(&mut self.branches) {
            let mut children = std::mem::take(&mut self.loose).into_iter();
            for node in level {
                let mut branch = Filling::new(self.next_page, BRANCH, node);
                children.by_ref().take(node.keys as usize).for_each(|(key, id)| branch.add_child(&key, id));
                self.write(to, branch)?;
            }
        }
        Ok(())
    }

    fn write(&mut self, to: &mut impl Write, page: Filling) -> io::Result<()> {
        let (id, pages) = (page.id, page.pages());
        self.loose.push((page.write(to)?, id));
        self.next_page += pages;
        Ok(())
    }
}
