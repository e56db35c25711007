//! Counts what anchors and aliases stand for, before anything is copied.

use std::collections::HashMap;

use granit_parser::{Event, Parser};

use super::Error;

/// Limit of nesting. Objects of Kubernetes are less deep, and dropping a value needs stack for each level.
pub const MAX_DEPTH: usize = 128;

/// Limit of the copies in one file, which is as much as the largest file may have written out.
const MAX_BYTES: usize = 16 << 20;

/// What a value counts besides its text. Empty values take memory, too.
const SCALAR_BYTES: usize = 16;
const COLLECTION_BYTES: usize = 64;

/// The copies that the documents of one file have asked for so far. A reader copies a value once for its anchor, and
/// once for each alias.
#[derive(Debug, Default)]
pub struct Aliases {
    bytes: usize,
}

/// A value with its aliases written out.
#[derive(Clone, Copy, Default)]
struct Size {
    bytes: usize,
    depth: usize,
}

impl Aliases {
    /// Adds the copies of a text. A text that is refused adds nothing, because it is not read.
    ///
    /// # Errors
    ///
    /// When it is no YAML, is nested too deeply, or takes the file beyond its limit.
    pub fn count(&mut self, text: &str) -> Result<(), Error> {
        let (mut copied, mut anchors, mut open) = (self.bytes, HashMap::new(), Vec::<(usize, Size)>::new());
        for next in Parser::new_from_str(text) {
            let (event, span) = next?;
            let refused =
                |why| Error { line: span.start.line(), column: span.start.col() + 1, why, is_of_parser: false };
            let too_deep = || Err(refused(format!("more than {MAX_DEPTH} levels are nested here")));
            let (anchor, size) = match event {
                Event::SequenceStart { .. } | Event::MappingStart { .. } if open.len() >= MAX_DEPTH => {
                    return too_deep();
                }
                Event::SequenceStart { anchor_id: anchor, .. } | Event::MappingStart { anchor_id: anchor, .. } => {
                    open.push((anchor, Size { bytes: COLLECTION_BYTES, depth: 1 }));
                    continue;
                }
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } => open.pop().unwrap_or_default(),
                Event::Scalar { value: text, anchor_id: anchor, .. } => {
                    (anchor, Size { bytes: SCALAR_BYTES + text.len(), depth: 0 })
                }
                Event::Alias { anchor_id: anchor, .. } => {
                    let size: Size = anchors.get(&anchor).copied().unwrap_or_default();
                    copied += size.bytes;
                    (0, size)
                }
                _ => continue,
            };
            if anchor != 0 {
                anchors.insert(anchor, size);
                copied += size.bytes;
            }
            if copied > MAX_BYTES {
                let limit = MAX_BYTES >> 20;
                return Err(refused(format!(
                    "the anchors and aliases of this file up to here stand for more than {limit} MiB: use fewer, or split the file"
                )));
            }
            if open.len() + size.depth > MAX_DEPTH {
                return too_deep();
            }
            if let Some((_, parent)) = open.last_mut() {
                *parent = Size { bytes: parent.bytes + size.bytes, depth: parent.depth.max(size.depth + 1) };
            }
        }
        self.bytes = copied;
        Ok(())
    }
}
