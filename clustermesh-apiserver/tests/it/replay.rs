//! Runs Cilium's own test scripts for its API server against ours: objects are added, changed and deleted, and the
//! store must then have the expected keys, byte for byte.
//!
//! The scripts come with the Go module that `tests/interop` pins. No part of them is copied here.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use clustermesh_apiserver::export::{Manifests, SourceConfig};
use model::ClusterId;

use crate::bench::{Bench, config};

/// This script needs a Kubernetes API server: it tests a missing resource definition.
const LEFT_OUT: &str = "serviceexports-crd-upgrade.txtar";

/// A script with its files.
struct Script {
    flags: Vec<String>,
    commands: Vec<Vec<String>>,
    files: BTreeMap<String, String>,
}

/// A script that is running.
struct Play {
    bench: Bench,
    directory: PathBuf,
    files: BTreeMap<String, String>,
    /// Lists that the script writes to files. They are read again whenever the file is used.
    lists: BTreeMap<String, Vec<String>>,
}

fn scripts() -> Option<PathBuf> {
    let module = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/interop/cilium-kvstore");
    let words = ["list", "-mod=readonly", "-m", "-f", "{{.Dir}}", "github.com/cilium/cilium"];
    let found = Command::new("go").args(words).current_dir(module).output().ok();
    let found = found.and_then(|output| String::from_utf8(output.stdout).ok()).unwrap_or_default();
    let folder = Path::new(found.trim()).join("clustermesh-apiserver/clustermesh/testdata");
    (!found.trim().is_empty() && folder.exists()).then_some(folder)
}

/// Splits a line into words. Words may be in single quotes.
fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    for (index, part) in line.split('\'').enumerate() {
        match index % 2 {
            0 => words.extend(part.split_whitespace().map(str::to_owned)),
            _ => words.push(part.to_owned()),
        }
    }
    words
}

/// Removes the blanks between the parts of JSON, and keeps their order.
fn compact(json: &str) -> String {
    let (mut text, mut quoted, mut escaped) = (String::new(), false, false);
    for c in json.chars() {
        if quoted || !c.is_whitespace() {
            text.push(c);
        }
        quoted ^= c == '"' && !escaped;
        escaped = c == '\\' && !escaped;
    }
    text
}

// === impl Script ===

impl Script {
    fn parse(text: &str) -> Self {
        let mut script = Self { flags: Vec::new(), commands: Vec::new(), files: BTreeMap::new() };
        let mut file = None;
        for line in text.lines() {
            if let Some(name) = line.strip_prefix("-- ").and_then(|line| line.strip_suffix(" --")) {
                file = Some(name.to_owned());
                script.files.insert(name.to_owned(), String::new());
            } else if let Some(name) = &file {
                script.files.get_mut(name).unwrap().push_str(&format!("{line}\n"));
            } else if let Some(flags) = line.strip_prefix("#! ") {
                script.flags = words(flags);
            } else if !line.starts_with('#') && !line.trim().is_empty() {
                script.commands.push(words(line));
            }
        }
        script
    }

    fn flag(&self, name: &str) -> Option<&str> {
        let flag = self.flags.iter().find_map(|flag| flag.strip_prefix("--")?.strip_prefix(name))?;
        Some(flag.trim_start_matches('='))
    }
}

// === impl Play ===

impl Play {
    async fn start(script: &Script, folder: &Path) -> Self {
        let directory = folder.join("manifests");
        std::fs::create_dir(&directory).unwrap();
        let manifests = Manifests {
            directory: directory.clone(),
            global_by_default: script.flag("clustermesh-default-global-namespace") != Some("false"),
            service_exports: script.flag("clustermesh-enable-mcs-api").is_some(),
            copies: None,
            legacy_services: script.flag("clustermesh-service-v2") != Some("only-endpointslice"),
        };
        let mut config = config(SourceConfig::Manifests(manifests), folder);
        config.own.name = script.flag("cluster-name").unwrap().parse().unwrap();
        config.own.id = ClusterId::try_new(script.flag("cluster-id").unwrap().parse().unwrap()).unwrap();
        let (files, lists) = (script.files.clone(), BTreeMap::new());
        Self { bench: Bench::start(config).await.ready().await, directory, files, lists }
    }

    async fn run(&mut self, words: &[String]) {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        match words[..] {
            ["hive/start"] => {}
            ["k8s/add" | "k8s/update", ref files @ ..] => files.iter().for_each(|file| self.write(file)),
            ["k8s/delete", ref files @ ..] => {
                files.iter().for_each(|file| std::fs::remove_file(self.object(file)).unwrap());
            }
            ["kvstore/list", ref options @ .., file] => {
                let options = options.iter().map(|word| (*word).to_owned()).collect();
                self.lists.insert(file.to_owned(), options);
            }
            ["kvstore/update", key, file] => {
                let value = self.text(file).await.trim().to_owned();
                self.bench.root.put(key.to_owned().into(), value.into(), None).await.unwrap();
            }
            ["kvstore/delete", key] => drop(self.bench.root.delete(key.to_owned().into()).await.unwrap()),
            ["cp", from, to] => {
                let text = self.text(from).await;
                self.files.insert(to.to_owned(), text);
            }
            ["replace" | "sed", old, new, file] => {
                let text = self.text(file).await.replace(old, new);
                self.lists.remove(file);
                self.files.insert(file.to_owned(), text);
            }
            ["*", "cmp", found, wanted] => {
                let wanted = compact(&self.text(wanted).await);
                let equal = async || compact(&self.text(found).await) == wanted;
                self.bench.until(&format!("{found} is as it shall be"), equal).await;
            }
            ["*", "empty", found] => {
                self.bench.until(&format!("{found} is empty"), async || self.text(found).await.is_empty()).await;
            }
            ["*", "grep", "-q", line, found] => {
                let line = line.trim_matches(['^', '$']);
                let found = async || self.text(found).await.lines().any(|found| found == line);
                self.bench.until(line, found).await;
            }
            _ => panic!("nobody knows {words:?}"),
        }
    }

    /// The text of a file, or the current content of a list.
    async fn text(&self, file: &str) -> String {
        let Some(options) = self.lists.get(file) else { return self.files[file].clone() };
        let prefix = options.last().unwrap();
        let found = kvstore::list(&*self.bench.root, prefix.clone(), 0).await.unwrap().kvs;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let line = |kv: &kvstore::KeyValue| match options.iter().any(|option| option == "--values-only") {
            true => format!("{}\n", text(&kv.value)),
            false => format!("# {}\n{}\n", text(&kv.key), text(&kv.value)),
        };
        found.iter().map(line).collect()
    }

    /// The path of an object. It depends on the object, not on the script's file that contains it.
    fn object(&self, file: &str) -> PathBuf {
        let object: serde_json::Value = serde_saphyr::from_str(&self.files[file]).unwrap();
        let field = |pointer: &str| object.pointer(pointer).and_then(|value| value.as_str()).unwrap_or_default();
        self.directory.join(format!(
            "{}-{}-{}.yaml",
            field("/kind"),
            field("/metadata/namespace"),
            field("/metadata/name")
        ))
    }

    fn write(&self, file: &str) {
        let temporary = self.directory.join(".tmp");
        std::fs::write(&temporary, &self.files[file]).unwrap();
        std::fs::rename(temporary, self.object(file)).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ciliums_own_scripts_hold() {
    let Some(folder) = scripts() else {
        println!(
            "SKIP ciliums_own_scripts_hold: no Go, or its module of Cilium is not there (cargo xtask test --peers gets it, with Go)"
        );
        assert!(std::env::var_os("CI").is_none(), "in CI nothing may be skipped");
        return;
    };
    let mut played = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if !name.ends_with(".txtar") || name == LEFT_OUT {
            continue;
        }
        let script = Script::parse(&std::fs::read_to_string(&path).unwrap());
        let folder = tempfile::tempdir().unwrap();
        let mut play = Play::start(&script, folder.path()).await;
        for command in &script.commands {
            println!("{name}: {}", command.join(" "));
            play.run(command).await;
        }
        play.bench.stop().await;
        played.push(format!("{name} ({} commands)", script.commands.len()));
    }
    println!("played {}", played.join(", "));
    assert!(played.len() >= 8, "{played:?}");
}
