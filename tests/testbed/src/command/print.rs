//! What the demo prints.

use std::io::Write;

/// Prints a line. A reader that has gone (`| head`) ends no demo in the middle.
pub(crate) fn print_line(line: &str) {
    writeln!(std::io::stdout(), "{line}").ok();
}
