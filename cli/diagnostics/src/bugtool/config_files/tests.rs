use super::*;

/// What is shown of a text, and what was learned from it.
fn see(kind: Kind, name: &str, text: &str) -> (String, Vec<String>) {
    let mut learned = Vec::new();
    let shown = shown(kind, Path::new(name), text, &mut |secret| learned.push(secret.to_owned()));
    (shown, learned)
}

#[test]
fn a_client_file_is_shown_without_its_password_however_that_is_written() {
    for password in [
        "password: hunter2x",
        "password: |\n  hunter2x",
        "password: >-\n  hunter2x",
        "\"pass\\u0077ord\": \"hunter2x\"",
        "password:\n    hunter2x",
        "? password\n: hunter2x",
        "password: !!str hunter2x",
        "secret: &a hunter2x\npassword: *a",
    ] {
        let text = format!("endpoints: [\"http://10.0.0.1:2379\"]\nusername: root\n{password}\n");
        let (shown, learned) = see(Kind::Client, "west", &text);
        assert!(!shown.contains("hunter") && shown.contains("password: REDACTED"), "{password}: {shown}");
        assert!(shown.contains("username: root") && shown.contains("10.0.0.1"), "{shown}");
        assert!(learned.contains(&"hunter2x".to_owned()), "{password}: {learned:?}");
    }
    let (shown, _) = see(Kind::Client, "west", "{\"endpoints\": [\"http://root:hunter/2@h:1\"], \"note\": \"hunter\"}");
    assert!(!shown.contains("hunter") && shown.contains("REDACTED@h:1"), "{shown}");
}

#[test]
fn what_is_not_understood_stays_out() {
    for (kind, name, text) in [
        (Kind::Client, "west", "endpoints: [http://a:1\npassword: hunter"),
        (Kind::Client, "ca.key", "-----BEGIN PRIVATE KEY-----\nhunter\n"),
        (Kind::Manifest, "a.yaml", "kind: Secret\ndata: {x: hunter\n"),
        (Kind::Option, "grafana-admin", "hunter"),
        (Kind::Other, "values.yaml", "a: [\npassword: hunter"),
        (Kind::Other, "values.json", "{\"password\": \"hunter\""),
    ] {
        let (shown, _) = see(kind, name, text);
        assert!(!shown.contains("hunter") && shown.contains("left out"), "{name}: {shown}");
    }
    assert_eq!(see(Kind::Option, "enable-policy", "always").0, "always");
    assert_eq!(see(Kind::Client, "west.cidrs", "10.2.0.0/16 # pods\n").0, "10.2.0.0/16\n");
}

#[test]
fn other_files_are_cleaned_by_what_their_fields_are_called() {
    let text = "db:\n  password: |\n    hunter2x\n  port: 1\nenv: [{name: API_TOKEN, value: hunter2x}]\n\
                inner: |\n  token: >\n    hunter2x\n  level: 3\n";
    let (shown, learned) = see(Kind::Other, "values", text);
    assert!(!shown.contains("hunter") && shown.contains("port: 1") && shown.contains("level: 3"), "{shown}");
    assert!(learned.iter().all(|secret| secret == "hunter2x") && learned.len() == 3, "{learned:?}");
    let secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: a}\ndata: {x: hunter}\n";
    assert!(!see(Kind::Other, "any", secret).0.contains("hunter"));
    let log = "time=1 level=info msg=\"it works\"\ntime=2 level=info msg=\"still\"\n";
    assert_eq!(see(Kind::Other, "agent.log", log).0, log);
}
