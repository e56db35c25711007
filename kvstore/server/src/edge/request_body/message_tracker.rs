//! Follows the boundaries of messages within the data of a request.

use crate::edge::grpc_encoding::PREFIX;

/// Position within the messages of a request. Each message has a prefix: one byte for compression and four for the
/// length.
#[derive(Debug, Default)]
pub(super) struct MessageTracker {
    head: [u8; PREFIX],
    /// Bytes of the prefix received so far.
    head_bytes: usize,
    missing: usize,
    /// Length of the current or the last message.
    pub(super) length: usize,
    pub(super) whole: usize,
}

// === impl MessageTracker ===

impl MessageTracker {
    pub(super) fn follow(&mut self, mut data: &[u8]) {
        loop {
            let passes = self.missing.min(data.len());
            (self.missing, data) = (self.missing - passes, &data[passes..]);
            if passes > 0 && self.missing == 0 {
                self.whole += 1;
            }
            let some = (PREFIX - self.head_bytes).min(data.len());
            if self.missing > 0 || some == 0 {
                return;
            }
            self.head[self.head_bytes..self.head_bytes + some].copy_from_slice(&data[..some]);
            (self.head_bytes, data) = (self.head_bytes + some, &data[some..]);
            if self.head_bytes == PREFIX {
                let [_, length @ ..] = self.head;
                self.length = u32::from_be_bytes(length) as usize;
                (self.head_bytes, self.missing) = (0, self.length);
                // An empty message is complete with its prefix.
                self.whole += usize::from(self.length == 0);
            }
        }
    }

    pub(super) fn is_between(&self) -> bool {
        self.head_bytes == 0 && self.missing == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_followed_however_they_are_cut() {
        let sent = [[0, 0, 0, 0, 3, 1, 2, 3].as_slice(), &[0, 0, 0, 0, 0], &[0, 0, 0, 1, 0], &[7; 256]].concat();
        for piece in [1, 2, 5, 8, 13, 300] {
            let mut message = MessageTracker::default();
            for piece in sent.chunks(piece) {
                message.follow(piece);
            }
            assert!(message.is_between() && message.whole == 3 && message.length == 256, "{piece}: {message:?}");
            message.follow(&[0, 0, 1, 0, 0, 9]);
            assert!(!message.is_between() && message.whole == 3 && message.missing == (1 << 16) - 1);
        }
    }
}
