//! The licences of everything that is linked into our binaries, as one text.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::{metadata, repo, web};

/// Where packages and images have the licences.
const FOLDER: &str = "usr/share/doc/causeway";

/// Files whose names begin with one of these have the terms of a crate, or of C code in it.
const NAMES: [&str; 6] = ["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE", "UNLICENSE"];

/// The C library and the compiler's runtime: the plugin has them linked in, and the image has their files.
const SYSTEM: [(&str, &str); 4] = [
    ("GNU C Library", "/usr/share/doc/libc6/copyright"),
    ("GNU C Library", "/usr/share/common-licenses/LGPL-2.1"),
    ("GCC runtime library", "/usr/share/doc/libgcc-s1/copyright"),
    ("GCC runtime library", "/usr/share/common-licenses/GPL-3"),
];

/// Writes our licence and those of others below this root directory.
pub(crate) fn write(root: &Path) -> Result<()> {
    let folder = root.join(FOLDER);
    fs::create_dir_all(&folder).with_context(|| format!("make {}", folder.display()))?;
    for (from, name) in [("LICENSE", "LICENSE"), ("deploy/debian/copyright", "copyright")] {
        fs::copy(repo::root().join(from), folder.join(name)).with_context(|| format!("copy {from}"))?;
    }
    fs::write(folder.join("THIRD-PARTY"), third_party()?).context("write the licences of others")
}

/// A line for each crate, and then each text once, with those that have it.
fn third_party() -> Result<String> {
    let tree = ["tree", "--locked", "--edges=normal,no-proc-macro", "--prefix=none", "--format={p}"];
    let tree = repo::output(repo::cargo().args(tree).args(["--package=causeway", "--package=causeway-cni"]))?;
    let linked: BTreeSet<&str> = tree.lines().map(|line| line.trim_end_matches(" (*)")).collect();
    let mut notices = "Causeway contains Rust's standard library (MIT OR Apache-2.0) and these crates:\n\n".to_owned();
    let mut files: Vec<(String, PathBuf)> = SYSTEM.map(|(name, file)| (name.to_owned(), file.into())).into();
    files.push(("Hubble's web page".to_owned(), repo::root().join(web::FOLDER).join("built/licences.txt")));
    for package in metadata::read()?["packages"].as_array().into_iter().flatten() {
        let text = |field: &str| package[field].as_str().unwrap_or_default();
        let name = format!("{} v{}", text("name"), text("version"));
        // Our own crates are listed with their paths, so they do not match.
        if let Some(folder) = Path::new(text("manifest_path")).parent().filter(|_| linked.contains(name.as_str())) {
            let authors = package["authors"].as_array().into_iter().flatten().filter_map(|author| author.as_str());
            let authors: String = authors.map(|author| format!(", {author}")).collect();
            notices += &format!("{name}: {}; {}{authors}\n", text("license"), text("repository"));
            files.extend(repo::files(folder)?.into_iter().filter(|file| is_licence(file)).map(|it| (name.clone(), it)));
        }
    }
    let mut texts: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (name, file) in files {
        let bytes = fs::read(&file).with_context(|| format!("read the licence {}", file.display()))?;
        texts.entry(String::from_utf8_lossy(&bytes).trim().to_owned()).or_default().insert(name);
    }
    for (text, names) in texts {
        notices += &format!("\n{:=<80}\n{}\n\n{text}\n", "", Vec::from_iter(names).join(", "));
    }
    Ok(notices)
}

fn is_licence(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy().to_uppercase();
    NAMES.iter().any(|start| name.starts_with(start)) && !name.ends_with(".RS")
}

#[cfg(test)]
mod tests {
    #[test]
    fn what_is_linked_is_named_with_its_text_and_what_tests_use_is_not() {
        let text = super::third_party().unwrap();
        for wanted in ["\ntokio v1.", "Tokio Contributors", "Jason Evans", "GNU LESSER GENERAL PUBLIC LICENSE"] {
            assert!(text.contains(wanted), "{wanted}");
        }
        assert!(text.contains("\npreact v") && text.contains("\n@dagrejs/dagre v"));
        assert!(!text.contains("proptest v"));
    }
}
