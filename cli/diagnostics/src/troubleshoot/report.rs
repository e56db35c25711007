//! Prints steps with a mark for success or failure.

use api::Layer;
use cli_support::output::{Tone, paint, visible};
use serde::{Deserialize, Serialize};

use super::NO_LEADER;

/// What was found at one store.
#[derive(Serialize, Deserialize)]
pub struct Report {
    pub(crate) name: String,
    steps: Vec<Step>,
    /// The layer of the next step.
    #[serde(skip, default = "first_layer")]
    layer: Layer,
}

#[derive(Serialize, Deserialize)]
struct Step {
    layer: Layer,
    part: String,
    mark: Mark,
    text: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Mark {
    Good,
    Warning,
    Bad,
}

fn first_layer() -> Layer {
    Layer::ClientFile
}

// === impl Report ===

impl Report {
    pub(super) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), steps: Vec::new(), layer: first_layer() }
    }

    /// The next steps test this layer.
    pub(super) fn at(&mut self, layer: Layer) -> &mut Self {
        self.layer = layer;
        self
    }

    pub(super) fn good(&mut self, part: &str, text: impl Into<String>) {
        self.add(part, Mark::Good, text.into());
    }

    pub(super) fn warn(&mut self, part: &str, text: impl Into<String>) {
        self.add(part, Mark::Warning, text.into());
    }

    pub(super) fn bad(&mut self, part: &str, text: impl Into<String>) {
        self.add(part, Mark::Bad, text.into());
    }

    fn add(&mut self, part: &str, mark: Mark, text: String) {
        self.steps.push(Step { layer: self.layer, part: part.to_owned(), mark, text });
    }

    /// The first failure of a store that cannot be used; one of several addresses may fail without that.
    pub(super) fn fault(&self) -> Option<String> {
        let last = &self.steps.last()?.part;
        let failed = || self.steps.iter().filter(|step| step.mark == Mark::Bad);
        let unusable = failed().any(|step| step.part == *last);
        failed().next().filter(|_| unusable).map(|step| format!("{}: {}", step.part, step.text))
    }

    /// The step that explains why the store cannot be used, if it cannot.
    pub(crate) fn cause(&self) -> Option<(Layer, String)> {
        self.fault()?;
        let failed = || self.steps.iter().filter(|step| step.mark == Mark::Bad);
        // A store that answers is reached, whatever is wrong with another of its addresses.
        let answer = failed().next_back().filter(|step| step.layer > Layer::Store);
        let lacks_majority = || failed().find(|step| step.text.contains(NO_LEADER));
        answer.or_else(lacks_majority).or(failed().next()).map(Step::summary)
    }

    /// What is wrong although the store can be used: an address that fails, a certificate that expires soon.
    pub(crate) fn doubts(&self) -> impl Iterator<Item = (Layer, String)> {
        let is_doubt =
            |step: &&Step| step.mark == Mark::Bad || step.mark == Mark::Warning && step.text.contains("expires");
        self.steps.iter().filter(is_doubt).map(Step::summary)
    }

    pub(super) fn has_reached_a_store(&self) -> bool {
        self.steps.iter().any(|step| step.layer == Layer::Store && step.text.starts_with("etcd "))
    }

    pub(super) fn failed(&self) -> bool {
        self.steps.iter().any(|step| step.mark == Mark::Bad)
    }

    pub(super) fn text(&self) -> String {
        let mut text = format!("{}:\n", self.name);
        let mut part = "";
        for step in &self.steps {
            if step.part != part {
                part = &step.part;
                text += &format!("  {part}:\n");
            }
            let mark = match step.mark {
                Mark::Good => paint(Tone::Good, "✅"),
                Mark::Warning => paint(Tone::Doubtful, "⚠️ "),
                Mark::Bad => paint(Tone::Bad, "❌"),
            };
            text += &format!("    {mark} {}\n", visible(&step.text));
        }
        text
    }
}

// === impl Step ===

impl Step {
    fn summary(&self) -> (Layer, String) {
        (self.layer, format!("{}: {}", self.part, self.text))
    }
}
