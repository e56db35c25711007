//! Changes the environment of this process.

/// Rewrites `NO_PROXY` in the form that the Kubernetes client can parse. It refuses lists that kubectl takes, such as one
/// with a comma at its end. Must be called before any thread is started.
#[expect(unsafe_code, reason = "the client reads the variable itself, and has no way to be given its value")]
#[expect(clippy::disallowed_methods, reason = "there is no other thread yet")]
pub(crate) fn tidy_no_proxy() {
    for name in ["NO_PROXY", "no_proxy"] {
        let Ok(given) = std::env::var(name) else { continue };
        let entries = given.split([',', ' ']).filter(|entry| !entry.is_empty());
        let entries = entries.map(|entry| entry.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(entry));
        let entries: Vec<&str> = entries.collect();
        let tidy = if entries.contains(&"*") { "*".to_owned() } else { entries.join(",") };
        if tidy != given {
            // SAFETY: `main` calls this first, so no other thread reads the environment.
            unsafe { std::env::set_var(name, tidy) };
        }
    }
}
