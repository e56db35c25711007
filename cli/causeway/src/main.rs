//! `causeway`.

fn main() -> std::process::ExitCode {
    causeway::main()
}
