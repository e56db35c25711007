//! Retries map operations that the kernel refuses for a moment only, at most for about a tenth of a second.
//!
//! Maps without preallocation allocate each element in a context that cannot wait for memory (`ENOMEM`), and two CPUs can
//! write to one bucket at a time (`EBUSY`): the kernel's own tests retry, too. A full hash (`E2BIG`) or trie (`ENOSPC`) is
//! not retried.

use std::{io, thread, time::Duration};

/// Retries without progress. With the pauses below they end after a tenth of a second; the caller's own retries follow.
const RETRIES: u32 = 25;
/// The shortest and the longest pause between two retries. The first retry comes at once.
const PAUSES: (Duration, Duration) = (Duration::from_micros(50), Duration::from_millis(8));

/// Counts the retries of one operation and pauses before each.
pub(super) struct Retries {
    left: u32,
    pause: Duration,
}

impl Retries {
    pub(super) fn new() -> Self {
        Self { left: RETRIES, pause: Duration::ZERO }
    }

    /// Whether to retry after this error. Pauses before it returns true.
    pub(super) fn allows(&mut self, error: &io::Error) -> bool {
        let is_temporary = matches!(error.raw_os_error(), Some(libc::ENOMEM | libc::EBUSY | libc::EAGAIN));
        if !is_temporary || self.left == 0 {
            return false;
        }
        self.left -= 1;
        thread::sleep(self.pause);
        self.pause = (self.pause * 2).clamp(PAUSES.0, PAUSES.1);
        true
    }
}

/// Repeats `work` until it succeeds, fails for another reason, or has used up its retries.
pub(super) fn retry<T>(mut work: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let mut retries = Retries::new();
    loop {
        match work() {
            Err(error) if retries.allows(&error) => {}
            result => return result,
        }
    }
}

/// As [`retry`], for a batch of `count` elements. `work` gets the index to begin at, and a failure says how many elements it did
/// before that. Progress renews the retries.
pub(super) fn retry_batch(
    count: usize,
    mut work: impl FnMut(usize) -> Result<(), (usize, io::Error)>,
) -> io::Result<()> {
    let (mut retries, mut done) = (Retries::new(), 0);
    loop {
        match work(done) {
            Ok(()) => return Ok(()),
            Err((further, error)) => {
                let further = progress(further, count - done);
                if further > 0 {
                    retries = Retries::new();
                }
                if !retries.allows(&error) {
                    return Err(error);
                }
                done += further;
            }
        }
    }
}

/// How many elements a failed batch did. Kernels that fail before the first one leave the number that was asked for.
pub(super) fn progress(said: usize, asked: usize) -> usize {
    if said < asked { said } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(number: i32) -> io::Error {
        io::Error::from_raw_os_error(number)
    }

    #[test]
    fn short_memory_is_tried_again_where_it_stopped_and_a_full_map_is_not() {
        let mut asked = Vec::new();
        let mut answers = [Err((2, libc::ENOMEM)), Err((3, libc::EBUSY)), Err((1, libc::ENOMEM)), Ok(())].into_iter();
        let result = retry_batch(5, |from| {
            asked.push(from);
            answers.next().unwrap().map_err(|(done, number)| (done, error(number)))
        });
        assert!(result.is_ok());
        // The second answer names all that was asked for: nothing was done.
        assert_eq!(asked, [0, 2, 2, 3]);
        for full in [libc::E2BIG, libc::ENOSPC] {
            let mut tries = 0;
            let result = retry_batch(5, |_| {
                tries += 1;
                Err((0, error(full)))
            });
            assert_eq!((result.unwrap_err().raw_os_error(), tries), (Some(full), 1));
        }
    }

    #[test]
    fn memory_that_stays_short_ends_in_its_own_error() {
        let mut tries = 0;
        let result = retry(|| -> io::Result<()> {
            tries += 1;
            Err(error(libc::ENOMEM))
        });
        assert_eq!((result.unwrap_err().raw_os_error(), tries), (Some(libc::ENOMEM), RETRIES + 1));
    }
}
