//! The agents' flags for `cargo xtask test --fast-paths`.

/// The flags of all fast paths that can work beside the `given` ones.
pub fn all(given: &[String]) -> Vec<String> {
    let has = |start: &str| given.iter().any(|flag| flag.starts_with(start));
    let is_clear = !has("--enable-wireguard") && !has("--enable-ipsec");
    let needs_device = has("--underlay-protocol=ipv6") || has("--enable-ipv6-big-tcp");
    let flags = [
        ("--enable-bpf-encapsulation", is_clear && !has("--routing-mode=native") && !needs_device),
        ("--enable-host-legacy-routing=false", is_clear && has("--kube-proxy-replacement")),
        // The default is the whole machine's cgroup.
        ("--bpf-lb-sock", has("--cgroup-root")),
    ];
    flags.into_iter().filter(|(flag, works)| *works && !has(flag)).map(|(flag, _)| flag.to_owned()).collect()
}

/// Those that the environment asks for.
pub(crate) fn wanted(given: &[String]) -> Vec<String> {
    match std::env::var("CAUSEWAY_TEST_FAST_PATHS").as_deref() {
        Ok("all") => all(given),
        Ok("none") => vec!["--bpf-flow-cache-max=0".to_owned()],
        _ => Vec::new(),
    }
}
