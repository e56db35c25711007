//! Secondary indexes: find rows by keys other than the primary key.

use std::hash::{DefaultHasher, Hash, Hasher};

/// One secondary index of a table.
pub struct Index<R: 'static> {
    /// Its name, which queries use.
    pub name: &'static str,
    /// Adds every key of a row in this index.
    pub keys: fn(&R, &mut AddKey<'_>),
}

/// Called with each key of a row.
pub type AddKey<'a> = dyn FnMut(IndexKey<'_>) + 'a;

/// A key in a secondary index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IndexKey<'a> {
    /// A number.
    Number(u64),
    /// Text.
    Text(&'a str),
}

/// An index entry: the key's number or hash, and the revision of the row, by which the row is looked up.
///
/// It does not point to the row. A write copies whole nodes, and copying such pointers would touch the reference counts
/// of rows all over the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Entry {
    pub(crate) key: u64,
    pub(crate) revision: u64,
}

// === impl IndexKey ===

impl IndexKey<'_> {
    /// The number, or a hash of the text. Different keys can have the same value, so the caller must check the rows
    /// found.
    pub(crate) fn digest(self) -> u64 {
        match self {
            Self::Number(number) => number,
            Self::Text(text) => {
                let mut hasher = DefaultHasher::new();
                text.hash(&mut hasher);
                hasher.finish()
            }
        }
    }
}

impl From<u32> for IndexKey<'_> {
    fn from(number: u32) -> Self {
        Self::Number(number.into())
    }
}

impl<'a> From<&'a str> for IndexKey<'a> {
    fn from(text: &'a str) -> Self {
        Self::Text(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Row, table};

    /// A house, indexed by its name or else by its number.
    #[derive(Debug, Clone, PartialEq)]
    struct House(u64, Option<&'static str>);

    impl Row for House {
        type Key = u64;
        const TABLE: &'static str = "houses";
        const COLUMNS: &'static [&'static str] = &["Number"];
        const INDEXES: &'static [Index<Self>] = &[Index {
            name: "sign",
            keys: |house, add| add(house.1.map_or(IndexKey::Number(house.0), IndexKey::Text)),
        }];

        fn key(&self) -> u64 {
            self.0
        }

        fn cells(&self) -> Vec<String> {
            vec![self.0.to_string()]
        }
    }

    #[test]
    fn what_has_the_hash_of_a_text_does_not_stand_under_it() {
        let (writer, reader) = table();
        let hash = IndexKey::Text("mill").digest();
        writer.upsert(House(1, Some("mill")));
        writer.upsert(House(hash, None));
        let found = |key: IndexKey<'_>| reader.snapshot().by("sign", key).map(|house| house.0).collect::<Vec<_>>();
        assert_eq!(found("mill".into()), [1]);
        assert_eq!(found(IndexKey::Number(hash)), [hash]);
    }
}
