//! Ordered index of all keys: a B+ tree of key IDs. Each inner node knows the number of live keys in each child, so
//! counts and pages cost O(log n).
//!
//! Leaves store key IDs; [`Keys`] has their names. Inner nodes have separators of their own.

mod inner;

use self::inner::{Child, Inner, separator};
use super::keys::{KeyId, Keys, SHARING_KEYS};

const WIDTH: usize = 64;

#[derive(Debug)]
enum Node {
    Leaf(Vec<KeyId>),
    Inner(Box<Inner>),
}

#[derive(Debug)]
pub(crate) struct Index {
    nodes: Vec<Node>,
    free: Vec<u32>,
    root: u32,
}

// === impl Index ===

impl Index {
    pub(crate) fn new() -> Self {
        Self { nodes: vec![Node::Leaf(Vec::new())], free: Vec::new(), root: 0 }
    }

    /// Builds the index from sorted keys.
    pub(crate) fn bulk(keys: &Keys, sorted: &[KeyId]) -> Self {
        let mut index = Self { nodes: Vec::new(), free: Vec::new(), root: 0 };
        let mut level: Vec<Child> = Vec::new();
        // Nodes are filled to three quarters, so that the next inserts do not split every leaf.
        let mut last = None;
        for chunk in sorted.chunks(WIDTH * 3 / 4) {
            let node = index.nodes.len() as u32;
            index.nodes.push(Node::Leaf(chunk.to_vec()));
            let separator = last.map(|last| separator(keys.name(last), keys.name(chunk[0]))).unwrap_or_default();
            level.push(Child { node, separator, live: live(keys, chunk) });
            last = chunk.last().copied();
        }
        if level.is_empty() {
            return Self::new();
        }
        while level.len() > 1 {
            let mut below = std::mem::take(&mut level).into_iter().peekable();
            while below.peek().is_some() {
                level.push(index.add_inner(below.by_ref().take(WIDTH * 3 / 4).collect()));
            }
        }
        index.root = level[0].node;
        index
    }

    /// If the key is missing, the error may be a relative for [`Keys::insert`].
    pub(crate) fn find(&self, keys: &Keys, key: &[u8]) -> Result<KeyId, Option<KeyId>> {
        let mut node = self.root;
        loop {
            match &self.nodes[node as usize] {
                Node::Leaf(held) => {
                    let relative =
                        |at: usize| held.get(at.checked_sub(SHARING_KEYS).unwrap_or(at + SHARING_KEYS)).copied();
                    return held.binary_search_by(keys.compare_with(key)).map(|at| held[at]).map_err(relative);
                }
                Node::Inner(inner) => node = inner.children()[inner.place_of(key)].node,
            }
        }
    }

    /// Inserts a key that is not in the index.
    pub(crate) fn insert(&mut self, keys: &Keys, id: KeyId, key: &[u8]) {
        if let Some(split) = self.insert_in(keys, self.root, id, key) {
            let lower = Child { node: self.root, separator: Box::default(), live: self.live(keys) as u32 };
            self.root = self.add_inner(vec![lower, split]).node;
        }
    }

    /// Removes a key. Its ID must still have its name.
    pub(crate) fn remove(&mut self, keys: &Keys, id: KeyId) {
        self.remove_in(keys, self.root, &keys.name(id).joined(), u32::from(keys.is_live(id)));
        while let Node::Inner(inner) = &self.nodes[self.root as usize] {
            let children = inner.children();
            match children.len() {
                0 => {
                    self.nodes[self.root as usize] = Node::Leaf(Vec::new());
                }
                1 => {
                    let only = children[0].node;
                    self.free.push(self.root);
                    self.root = only;
                }
                _ => break,
            }
        }
    }

    /// Updates the counts after a key was created or deleted.
    pub(crate) fn recount(&mut self, key: &[u8], lives: bool) {
        let mut node = self.root;
        while let Node::Inner(inner) = &mut self.nodes[node as usize] {
            let at = inner.place_of(key);
            let live = inner.live_mut(at);
            *live = if lives { *live + 1 } else { *live - 1 };
            node = inner.children()[at].node;
        }
    }

    /// Number of live keys before this one.
    pub(crate) fn rank(&self, keys: &Keys, key: &[u8]) -> u64 {
        let mut node = self.root;
        let mut before = 0;
        loop {
            match &self.nodes[node as usize] {
                Node::Leaf(held) => {
                    let at = place_in(held, keys, key);
                    return before + u64::from(live(keys, &held[..at]));
                }
                Node::Inner(inner) => {
                    let at = inner.place_of(key);
                    before += inner.children()[..at].iter().map(|child| u64::from(child.live)).sum::<u64>();
                    node = inner.children()[at].node;
                }
            }
        }
    }

    /// Number of live keys.
    pub(crate) fn live(&self, keys: &Keys) -> u64 {
        u64::from(match &self.nodes[self.root as usize] {
            Node::Leaf(held) => live(keys, held),
            Node::Inner(inner) => inner.live(),
        })
    }

    /// Keys from this one on, in order, including deleted ones.
    pub(crate) fn from<'a>(&'a self, keys: &'a Keys, key: &[u8]) -> impl Iterator<Item = KeyId> + use<'a> {
        // Path to the next key: each node, and the position to continue at.
        let mut way = Vec::new();
        let mut node = self.root;
        loop {
            match &self.nodes[node as usize] {
                Node::Leaf(held) => {
                    way.push((node, place_in(held, keys, key)));
                    break;
                }
                Node::Inner(inner) => {
                    let at = inner.place_of(key);
                    way.push((node, at + 1));
                    node = inner.children()[at].node;
                }
            }
        }
        std::iter::from_fn(move || {
            loop {
                let (node, at) = way.last_mut()?;
                let below = match &self.nodes[*node as usize] {
                    Node::Leaf(held) => match held.get(*at) {
                        Some(id) => {
                            *at += 1;
                            return Some(*id);
                        }
                        None => None,
                    },
                    Node::Inner(inner) => inner.children().get(*at).map(|child| child.node),
                };
                match below {
                    Some(below) => {
                        *at += 1;
                        way.push((below, 0));
                    }
                    None => {
                        way.pop();
                    }
                }
            }
        })
    }

    /// Returns the upper part if the node was split.
    fn insert_in(&mut self, keys: &Keys, node: u32, id: KeyId, key: &[u8]) -> Option<Child> {
        let (at, next) = match &mut self.nodes[node as usize] {
            Node::Leaf(held) => {
                let at = place_in(held, keys, key);
                held.insert(at, id);
                // Keys that come in order would leave every leaf half empty.
                let kept = if at == WIDTH - 1 { WIDTH * 7 / 8 } else { WIDTH / 2 };
                let upper = (held.len() >= WIDTH).then(|| held.split_off(kept))?;
                let separator = separator(keys.name(held[kept - 1]), keys.name(upper[0]));
                let live = live(keys, &upper);
                return Some(Child { node: self.add(Node::Leaf(upper)), separator, live });
            }
            Node::Inner(inner) => {
                let at = inner.place_of(key);
                *inner.live_mut(at) += u32::from(keys.is_live(id));
                (at, inner.children()[at].node)
            }
        };
        let split = self.insert_in(keys, next, id, key)?;
        let upper = self.inner(node).edit(|children| {
            children[at].live -= split.live;
            children.insert(at + 1, split);
            (children.len() > WIDTH).then(|| children.split_off(WIDTH / 2))
        })?;
        Some(self.add_inner(upper))
    }

    fn remove_in(&mut self, keys: &Keys, node: u32, key: &[u8], lived: u32) {
        let (at, next) = match &mut self.nodes[node as usize] {
            Node::Leaf(held) => {
                if let Ok(at) = held.binary_search_by(keys.compare_with(key)) {
                    held.remove(at);
                }
                return;
            }
            Node::Inner(inner) => {
                let at = inner.place_of(key);
                *inner.live_mut(at) -= lived;
                (at, inner.children()[at].node)
            }
        };
        self.remove_in(keys, next, key, lived);
        if self.width(next) == 0 {
            self.free.push(next);
            self.inner(node).edit(|children| children.remove(at));
        }
        self.merge(node, at);
    }

    /// Merges a node with its right neighbour if both fit into half a node.
    fn merge(&mut self, node: u32, at: usize) {
        let children = self.inner(node).children();
        if at + 1 >= children.len() {
            return;
        }
        let (left, right) = (children[at].node, children[at + 1].node);
        if self.width(left) + self.width(right) > WIDTH / 2 {
            return;
        }
        let right = self.inner(node).edit(|children| children.remove(at + 1));
        let taken = std::mem::replace(&mut self.nodes[right.node as usize], Node::Leaf(Vec::new()));
        match (&mut self.nodes[left as usize], taken) {
            (Node::Leaf(keys), Node::Leaf(more)) => keys.extend(more),
            (Node::Inner(inner), Node::Inner(more)) => {
                let mut more = more.into_children();
                more[0].separator = right.separator;
                inner.edit(|children| children.extend(more));
            }
            _ => unreachable!("siblings are of one kind"),
        }
        self.free.push(right.node);
        *self.inner(node).live_mut(at) += right.live;
    }

    fn width(&self, node: u32) -> usize {
        match &self.nodes[node as usize] {
            Node::Leaf(keys) => keys.len(),
            Node::Inner(inner) => inner.children().len(),
        }
    }

    fn inner(&mut self, node: u32) -> &mut Inner {
        match &mut self.nodes[node as usize] {
            Node::Inner(inner) => inner,
            Node::Leaf(_) => unreachable!("only an inner node has children"),
        }
    }

    fn add_inner(&mut self, children: Vec<Child>) -> Child {
        let separator = children[0].separator.clone();
        let inner = Inner::new(children);
        let live = inner.live();
        Child { node: self.add(Node::Inner(Box::new(inner))), separator, live }
    }

    fn add(&mut self, node: Node) -> u32 {
        if let Some(number) = self.free.pop() {
            self.nodes[number as usize] = node;
            return number;
        }
        self.nodes.push(node);
        self.nodes.len() as u32 - 1
    }
}

/// The number of smaller keys in a leaf.
fn place_in(held: &[KeyId], keys: &Keys, key: &[u8]) -> usize {
    held.binary_search_by(keys.compare_with(key)).unwrap_or_else(|at| at)
}

fn live(keys: &Keys, held: &[KeyId]) -> u32 {
    held.iter().filter(|id| keys.is_live(**id)).count() as u32
}
