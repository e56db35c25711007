//! Damages the manifests of the manual at random, and reads them as YAML, as JSON and as policy tests. No text may panic a
//! reader or keep it busy, and a message names a line that the text has.
//!
//! `CAUSEWAY_FUZZ_SECS` sets the time of the long run, and `CAUSEWAY_FUZZ_SEED` its first seed.
#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]

use std::panic::catch_unwind;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

/// The CPU time of one text. Usual ones take a thousandth of it.
const SLOW: Duration = Duration::from_secs(5);

#[rustfmt::skip]
const MARKS: &[&str] = &[
    "{", "}", "[", "]", ":", ": ", "- ", ",", "&a ", "*a", "&b [*a, *a]", "*b", "<<: ", "<<: *a\n", "? ", "|", ">-", "|+9",
    "\"", "'", "\\", "\\u", "%", "%YAML 1.2\n", "!!str ", "!", "\n---\n", "\n...\n", "--- ", "\t", "\n", "\r", " ", "#",
    "\u{a0}", "\u{0}", "\u{85}", "\u{2028}", "\u{feff}", "é", "null", "0x", "1e999", "-1", "65536", "/", "*", ".",
    "kind: List\nitems:\n", "{\"kind\": \"List\", \"items\": [",
];

#[derive(Debug, Clone, Copy)]
enum Reader {
    Yaml,
    Json,
    /// Valid JSON with values in the wrong places, for the readers of the kinds.
    Objects,
    PolicyTest,
}

const READERS: [Reader; 4] = [Reader::Yaml, Reader::Json, Reader::Objects, Reader::PolicyTest];

struct Samples {
    texts: Vec<String>,
    objects: Vec<Value>,
}

#[test]
fn damaged_manifests_are_read_or_refused() {
    let samples = Samples::new();
    READERS.iter().for_each(|reader| (0..100).for_each(|seed| samples.check(*reader, seed)));
}

#[test]
#[ignore = "needs --long: each reader is fuzzed for half a minute"]
fn damaged_manifests_are_read_or_refused_at_length() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let (time, first) = (Duration::from_secs(number("CAUSEWAY_FUZZ_SECS", 30)), number("CAUSEWAY_FUZZ_SEED", 100));
    let samples = &Samples::new();
    std::thread::scope(|scope| {
        for reader in READERS {
            scope.spawn(move || {
                let start = std::time::Instant::now();
                let seeds = (first..).take_while(|_| start.elapsed() < time);
                let count = seeds.map(|seed| samples.check(reader, seed)).count();
                println!("{reader:?}: {count} texts in {:.0?} of CPU", cpu_time());
            });
        }
    });
}

fn cpu_time() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).unwrap().into()
}

fn read(text: &str) -> k8s::Reading {
    k8s::read(&"f".into(), &k8s::Text { text: text.to_owned(), is_whole: true })
}

impl Samples {
    fn new() -> Self {
        let manual = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs")).unwrap();
        let mut texts = vec![include_str!("shop.yaml").to_owned(), include_str!("kinds.yaml").to_owned()];
        for page in manual.flat_map(|entry| std::fs::read_to_string(entry.unwrap().path())) {
            let blocks = page.split("```yaml\n").skip(1).filter_map(|rest| rest.split("```").next());
            texts.extend(blocks.filter(|block| block.contains("kind: ")).map(str::to_owned));
        }
        texts.sort();
        let objects = texts.iter().flat_map(|text| read(text).documents).map(|document| document.value).collect();
        Self { texts, objects }
    }

    fn check(&self, reader: Reader, seed: u64) {
        let (text, start) = (self.text(reader, &mut StdRng::seed_from_u64(seed)), cpu_time());
        let outcome = catch_unwind(|| {
            let files = [("f".into(), Ok(read(&text)))];
            let (reading, lines) = (files[0].1.as_ref().unwrap(), 1..=2 + text.matches(['\n', '\r']).count() as u32);
            assert!(reading.unreadable.iter().all(|part| lines.contains(&part.line)));
            assert!(reading.documents.iter().all(|document| lines.contains(&document.line_of("spec.ports[0]"))));
            match reader {
                Reader::PolicyTest => drop(policy_check::run_tests(&files)),
                _ => drop(policy_check::validate(&files, &k8s::ParseOptions::new("east"))),
            }
        });
        assert!(outcome.is_ok() && cpu_time() - start < SLOW, "{reader:?}, seed {seed}: {text:?}");
    }

    fn text(&self, reader: Reader, dice: &mut StdRng) -> String {
        let object = |dice: &mut StdRng| self.objects.choose(dice).unwrap().clone();
        match reader {
            Reader::Yaml => damage(self.texts.choose(dice).unwrap().clone(), dice),
            Reader::Json if dice.random() => damage(format!("{}\n{:#}", object(dice), object(dice)), dice),
            Reader::Json => {
                damage(format!("{:#}", json!({"kind": "List", "items": [object(dice), object(dice)]})), dice)
            }
            Reader::Objects => (0..3).map(|_| self.mix(object(dice), dice).to_string()).collect(),
            Reader::PolicyTest => {
                let documents = read(include_str!("shop.yaml")).documents.into_iter().map(|document| document.value);
                let mixed = |value| if dice.random_ratio(1, 3) { self.mix(value, dice) } else { value };
                documents.map(mixed).map(|value| value.to_string()).collect()
            }
        }
    }

    /// Replaces one part of an object: by a part of another, by an extreme, or by a damaged copy.
    fn mix(&self, mut object: Value, dice: &mut StdRng) -> Value {
        let mut other = self.objects.choose(dice).unwrap().clone();
        let extremes =
            [json!(null), json!([]), json!({}), json!(""), json!(0), json!(-1), json!(65_535), json!(u64::MAX)];
        let part = part_of(&mut object, dice);
        *part = match (dice.random_range(0..4), &*part) {
            (0, _) => extremes.choose(dice).unwrap().clone(),
            (1 | 2, Value::String(text)) => damage(text.clone(), dice).into(),
            (1, Value::Array(items)) => [&items[..]; 20].concat().into(),
            _ => part_of(&mut other, dice).take(),
        };
        object
    }
}

fn part_of<'a>(value: &'a mut Value, dice: &mut StdRng) -> &'a mut Value {
    let count = value.as_array().map(Vec::len).or(value.as_object().map(|fields| fields.len())).unwrap_or(0);
    if count == 0 || dice.random_ratio(1, 8) {
        return value;
    }
    let at = dice.random_range(0..count);
    // Most of what is read is below `spec`.
    let key = value.as_object().map(|fields| match fields.contains_key("spec") && dice.random() {
        true => "spec".to_owned(),
        false => fields.keys().nth(at).unwrap().clone(),
    });
    part_of(if let Some(key) = key { &mut value[key] } else { &mut value[at] }, dice)
}

fn damage(mut text: String, dice: &mut StdRng) -> String {
    for _ in 0..dice.random_range(1..=4) {
        let start = text.floor_char_boundary(dice.random_range(0..=text.len()));
        let end = text.floor_char_boundary(start + dice.random_range(0..40));
        let mark = *MARKS.choose(dice).unwrap();
        match dice.random_range(0..12) {
            0 => text.truncate(start),
            1 | 2 => text.replace_range(start..end, ""),
            3 => text.insert_str(start, &text[start..end].repeat(dice.random_range(1..40))),
            4 => text.insert_str(start, &mark.repeat(dice.random_range(1..300))),
            5 | 6 => text.replace_range(start..end, mark),
            _ => text.insert_str(start, mark),
        }
    }
    text
}
