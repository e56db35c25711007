//! Distributes the keys of a bucket over pages, knowing only their lengths. The layout must be complete before writing
//! starts, because the first pages of a file refer to the last ones.

use super::{ELEMENT, HEADER, PAGE};

/// Minimum number of children of a branch page, except the last of its level. bbolt treats a branch with a single child
/// as an error.
const CHILDREN: usize = 4;

/// A page, with overflow pages if its keys need more space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Node {
    pub(super) keys: u32,
    pub(super) pages: u32,
}

/// The pages of a bucket: leaves, then branches, the root last.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Layout {
    pub(super) levels: Vec<Vec<Node>>,
}

// === impl Node ===

impl Node {
    fn new(keys: usize, bytes: usize) -> Self {
        Self { keys: keys as u32, pages: bytes.div_ceil(PAGE) as u32 }
    }
}

// === impl Layout ===

impl Layout {
    /// Computes the layout for sorted keys, given the lengths of each key and value.
    pub(crate) fn of(lengths: impl IntoIterator<Item = (usize, usize)>) -> Self {
        let (mut leaves, mut firsts) = (Vec::new(), Vec::new());
        let (mut keys, mut bytes) = (0, HEADER);
        for (key, value) in lengths {
            let more = ELEMENT + key + value;
            if keys > 0 && bytes + more > PAGE {
                leaves.push(Node::new(keys, bytes));
                (keys, bytes) = (0, HEADER);
            }
            if keys == 0 {
                firsts.push(key as u32);
            }
            (keys, bytes) = (keys + 1, bytes + more);
        }
        // An empty bucket has one page, too.
        leaves.push(Node::new(keys, bytes));
        let mut levels = vec![leaves];
        while firsts.len() > 1 {
            let (branches, above) = branches(&firsts);
            levels.push(branches);
            firsts = above;
        }
        Self { levels }
    }

    pub(crate) fn pages(&self) -> u64 {
        self.levels.iter().flatten().map(|node| u64::from(node.pages)).sum()
    }

    /// Offset in pages from the bucket's first page to its root.
    pub(super) fn root(&self) -> u64 {
        let root = self.levels.last().and_then(|level| level.last());
        self.pages() - root.map_or(0, |root| u64::from(root.pages))
    }
}

/// Distributes children over branch pages, given the lengths of their first keys. Also returns these lengths for the
/// level above.
fn branches(children: &[u32]) -> (Vec<Node>, Vec<u32>) {
    let (mut starts, mut bytes) = (vec![0], HEADER);
    for (at, key) in children.iter().enumerate() {
        let more = ELEMENT + *key as usize;
        if at - starts[starts.len() - 1] >= CHILDREN && bytes + more > PAGE {
            starts.push(at);
            bytes = HEADER;
        }
        bytes += more;
    }
    if let Some(last) = starts.last_mut()
        && *last > 0
        && *last + 1 == children.len()
    {
        *last -= 1;
    }
    let ends = starts.iter().skip(1).copied().chain([children.len()]);
    let nodes = starts.iter().zip(ends).map(|(start, end)| {
        let keys: usize = children[*start..end].iter().map(|key| *key as usize).sum();
        Node::new(end - start, HEADER + (end - start) * ELEMENT + keys)
    });
    (nodes.collect(), starts.iter().map(|start| children[*start]).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn an_empty_bucket_has_a_page_and_a_large_value_several() {
        assert_eq!(Layout::of([]).levels, [[Node { keys: 0, pages: 1 }]]);
        let large = Layout::of([(17, 10_000)]);
        assert_eq!((large.pages(), large.root()), (3, 0));
    }

    proptest! {
        #[test]
        fn all_keys_have_a_place_and_no_branch_has_one_child(
            lengths in proptest::collection::vec((1usize..900, 0usize..9_000), 0..600),
        ) {
            let layout = Layout::of(lengths.iter().copied());
            let mut below = lengths.len() as u32;
            for (height, level) in layout.levels.iter().enumerate() {
                prop_assert_eq!(level.iter().map(|node| node.keys).sum::<u32>(), below);
                prop_assert!(height == 0 || level.iter().all(|node| node.keys > 1));
                below = level.len() as u32;
            }
            prop_assert_eq!(below, 1);
        }
    }
}
