//! `causeway-next`: the same program with another layout of the conntrack map, and a clock whose speed can be changed.
//! For tests.

fn main() -> std::process::ExitCode {
    causeway::main()
}
