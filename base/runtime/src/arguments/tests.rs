use std::net::{Ipv4Addr, SocketAddr};

use clap::{Arg, Command, value_parser};

use super::*;

/// Options of another program: we support only the value grey for `colour`, but any value for `depth`. `width` has no effect.
fn foreign(name: &str, value: &str) -> Option<Foreign> {
    match (name, value) {
        ("colour", "grey" | "false") | ("depth", _) => Some(Foreign::Idle),
        ("colour", _) => Some(Foreign::Lacking("there are no colours")),
        ("width", _) => Some(Foreign::Ignored),
        _ => None,
    }
}

fn known(command: &Command) -> Known<'_> {
    Known { command, others: &[], foreign: &foreign }
}

#[test]
fn flag_beats_environment_beats_file_and_unknown_files_are_named() {
    let folder = std::env::temp_dir().join(format!("causeway-arguments-{}", std::process::id()));
    std::fs::create_dir_all(&folder).unwrap();
    for (name, value) in [("one", "file\n"), ("two", "file"), ("three", "file"), ("other", "x"), ("..data", "x")] {
        std::fs::write(folder.join(name), value).unwrap();
    }
    let option = |name: &'static str| Arg::new(name).long(name);
    let command = Command::new("x").args([option("one"), option("two"), option("three"), option("config-dir")]);
    let given = ["--one=flag".into(), "--config-dir".into(), folder.clone().into_os_string()];
    let environment = |name: &str| match name {
        "CILIUM_TWO" => Some("environment".to_owned()),
        "CAUSEWAY_ONE" => Some("environment".to_owned()),
        _ => None,
    };
    let none = std::iter::empty;
    let gathered = gather(known(&command), &given, environment, none()).unwrap();
    assert_eq!(gathered.arguments[..2], ["--two=environment", "--three=file"]);
    assert_eq!(gathered.arguments[2..], given);
    assert_eq!(gathered.unknown, ["other"]);
    assert_eq!(gathered.origins["two"], "$CILIUM_TWO");
    assert_eq!(gathered.origins["three"], format!("{}/three", folder.display()));
    let names = ["CAUSEWAY_THREEE", "CAUSEWAY_FOLDER", "HOME"].map(str::to_owned);
    let error = gather(known(&command), &given, environment, names.into_iter()).unwrap_err().to_string();
    assert!(error.ends_with("in the environment: did you mean CAUSEWAY_THREE?"), "{error}");
    for slip in ["thre", "Three", "config_dir"] {
        std::fs::write(folder.join(slip), "x").unwrap();
        let error = gather(known(&command), &given, environment, none()).unwrap_err().to_string();
        assert!(error.contains(slip) && error.contains("did you mean"), "{error}");
        std::fs::remove_file(folder.join(slip)).unwrap();
    }
    std::fs::remove_dir_all(folder).unwrap();
}

#[test]
fn a_later_file_wins_and_keys_of_other_processes_are_passed_over() {
    let folder = std::env::temp_dir().join(format!("causeway-config-{}", std::process::id()));
    std::fs::create_dir_all(folder.join("dir")).unwrap();
    let write = |name: &str, text: &str| std::fs::write(folder.join(name), text).unwrap();
    write("cluster.yaml", "one: cluster\ntwo: cluster\nthree: cluster\npool: 10.0.0.0/8\nquick: yes\nsure: Yes\n");
    write("agent.yaml", "two: agent\n");
    write("dir/three", "dir");
    let option = |name: &'static str| Arg::new(name).long(name);
    let command = Command::new("x").args([
        option("one"),
        option("two"),
        option("three"),
        option("quick").action(ArgAction::SetTrue),
        option("sure").value_parser(clap::value_parser!(bool)),
        option("config-dir"),
        option("config").action(ArgAction::Append),
    ]);
    let file = |name: &str| folder.join(name).into_os_string();
    let given = ["--config".into(), file("cluster.yaml"), "--config".into(), file("agent.yaml")];
    let given = [&given[..], &["--config-dir".into(), file("dir"), "--one=flag".into()]].concat();
    let others = ["pool".to_owned()];
    let known = Known { others: &others, ..known(&command) };
    let gather = || gather(known, &given, |_| None, std::iter::empty());
    let gathered = gather().unwrap();
    assert_eq!(gathered.arguments[..4], ["--two=agent", "--three=dir", "--quick", "--sure=true"]);
    assert_eq!(gathered.origins["two"], format!("{}:1", folder.join("agent.yaml").display()));
    for (text, part) in [
        ("a: 1\ntow: 2\n", "unknown option \"a\" in "),
        ("# x\ntow: 2\n", "agent.yaml:2: did you mean two?"),
        ("Pool: 2\n", "agent.yaml:1: did you mean pool?"),
        ("config-dir: /x\n", "agent.yaml:1: config-dir cannot be set in a configuration file"),
        ("quick: maybe\n", "agent.yaml:1: quick is true or false, not \"maybe\""),
    ] {
        write("agent.yaml", text);
        let error = gather().unwrap_err().to_string();
        assert!(error.contains(part), "{text}: {error}");
    }
    std::fs::remove_dir_all(folder).unwrap();
}

/// One option for each type of value.
fn kinds() -> Command {
    let option = |name: &'static str| Arg::new(name).long(name);
    Command::new("x").args_override_self(true).args([
        option("switch").action(ArgAction::SetTrue),
        option("sure").value_parser(value_parser!(bool)).num_args(0..=1).default_value("true"),
        option("number").value_parser(value_parser!(u32)).default_value("1"),
        option("text").default_value("x"),
        option("address").value_parser(value_parser!(Ipv4Addr)),
        option("listen").value_parser(value_parser!(SocketAddr)),
        option("ranges").value_delimiter(',').action(ArgAction::Append),
        option("pairs").value_name("KEY=VALUE,..."),
        option("names").value_name("NAME,..."),
        option("config-dir"),
    ])
}

fn words(command: &str) -> Vec<OsString> {
    command.split('|').filter(|word| !word.is_empty()).map(OsString::from).collect()
}

#[test]
fn values_are_read_in_every_form_on_the_command_line() {
    let command = kinds();
    let check = |given: &str, expected: &str| {
        let gathered = gather(known(&command), &words(given), |_| None, std::iter::empty()).unwrap();
        assert_eq!(gathered.arguments, words(expected), "{given}");
        command.clone().try_get_matches_from([words("x"), gathered.arguments].concat()).unwrap();
    };
    check("--switch=T|--sure=0|--number|0x10", "--switch|--sure=false|--number=16");
    check("--switch=false|--sure", "--sure");
    check("--sure|FALSE|--number=7", "--sure=false|--number=7");
    check("--text=0x10|--text=|--address=auto|--listen=|--text=auto", "--text=0x10|--text=auto");
    check("--ranges=a b|--ranges|c,d|--ranges=", "--ranges=a,b|--ranges|c,d");
    check("--pairs=a=1|--text|y|--pairs|{\"b\": \"2\"}|--pairs=a=3", "--pairs=a=1,,b=2,,a=3|--text|y");
    check("--names=a b|--names=c", "--names=a,b,c");
    check("--colour=false|--depth|7|--depth|--text=y", "--text=y");
}

#[test]
fn what_another_program_has_and_we_have_not_is_named() {
    let command = kinds();
    let refused =
        |given: &str| gather(known(&command), &words(given), |_| None, std::iter::empty()).unwrap_err().to_string();
    assert_eq!(refused("--colour"), "--colour: there are no colours");
    assert_eq!(refused("--colour|red"), "--colour: there are no colours");
    let folder = std::env::temp_dir().join(format!("causeway-foreign-{}", std::process::id()));
    std::fs::create_dir_all(&folder).unwrap();
    let files: [(&str, &[u8]); 7] = [
        ("colour", b"red"),
        ("depth", b"7"),
        ("number", b"\xef\xbb\xbf0x10\r\n"),
        ("names", b"a\r\nb\r\n"),
        ("listen", b""),
        ("sure", b"F"),
        ("frob", b"1"),
    ];
    for (name, value) in files {
        std::fs::write(folder.join(name), value).unwrap();
    }
    let given = ["--config-dir".into(), folder.clone().into_os_string()];
    let gathered = gather(known(&command), &given, |_| None, std::iter::empty()).unwrap();
    assert_eq!(gathered.arguments[..3], words("--sure=false|--number=16|--names=a,b"));
    assert_eq!(gathered.lacking, [format!("{}/colour is \"red\": there are no colours", folder.display())]);
    assert_eq!(gathered.unknown, ["frob"]);
    std::fs::remove_dir_all(folder).unwrap();
}

#[test]
fn options_without_effect_are_named_wherever_they_are_set() {
    let command = kinds();
    let variables = ["CILIUM_WIDTH", "CILIUM_COLOUR", "CILIUM_DEPTH"];
    let environment = |name: &str| variables.contains(&name).then(|| "7".to_owned());
    let gathered = gather(known(&command), &[], environment, variables.map(str::to_owned).into_iter()).unwrap();
    assert_eq!(gathered.ignored, ["width"]);
    assert_eq!(gathered.lacking, ["$CILIUM_COLOUR is \"7\": there are no colours"]);
    let gathered = gather(known(&command), &words("--width=7|--depth=7"), |_| None, std::iter::empty()).unwrap();
    assert_eq!((gathered.ignored, gathered.arguments), (vec!["width".to_owned()], Vec::new()));
}
