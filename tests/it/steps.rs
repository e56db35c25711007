//! Named steps that share one running scene, such as a mesh, because its start costs more than most of them.
//!
//! A *step* needs nothing of the other steps. If it fails, the scene is started anew, so that what it has left behind fails no
//! other. A *stage* is a step that the later ones build on: it runs whenever one of them does.
//!
//! `cargo xtask test TEST --step NAME` runs one step, and `--steps-alone` gives each a scene of its own.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use anyhow::{Result, anyhow};

type Body<'a, S> = Box<dyn Fn(&mut S) -> Result<()> + 'a>;

#[must_use = "nothing happens until `run`"]
pub(crate) struct Steps<'a, S> {
    start: Box<dyn Fn() -> Result<S> + 'a>,
    steps: Vec<Step<'a, S>>,
    /// Prints what may explain a failure, such as logs.
    explain: fn(&S),
}

struct Step<'a, S> {
    name: &'a str,
    kind: Kind,
    body: Body<'a, S>,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Step,
    Stage,
    /// A step that only `--long` runs.
    Long,
    /// A step after which the scene is of no use.
    Destructive,
}

/// What the command line has chosen.
#[derive(Default)]
struct Choice {
    only: Option<String>,
    is_long: bool,
    is_each_alone: bool,
}

impl<'a, S> Steps<'a, S> {
    pub(crate) fn on(start: impl Fn() -> Result<S> + 'a) -> Self {
        Self { start: Box::new(start), steps: Vec::new(), explain: |_| {} }
    }

    pub(crate) fn step(self, name: &'a str, body: impl Fn(&S) -> Result<()> + 'a) -> Self {
        self.step_mut(name, move |scene| body(scene))
    }

    /// A step that starts or ends processes of the scene.
    pub(crate) fn step_mut(self, name: &'a str, body: impl Fn(&mut S) -> Result<()> + 'a) -> Self {
        self.add(name, Kind::Step, Box::new(body))
    }

    /// A step that CI leaves out. The line above the call says why, as for every place that `--long` changes.
    pub(crate) fn long_step(self, name: &'a str, body: impl Fn(&mut S) -> Result<()> + 'a) -> Self {
        self.add(name, Kind::Long, Box::new(body))
    }

    /// A step that does not leave the scene as it found it. The next one gets a new scene, so this is cheapest at the end.
    pub(crate) fn destructive_step(self, name: &'a str, body: impl Fn(&mut S) -> Result<()> + 'a) -> Self {
        self.add(name, Kind::Destructive, Box::new(body))
    }

    pub(crate) fn stage(self, name: &'a str, body: impl Fn(&S) -> Result<()> + 'a) -> Self {
        self.stage_mut(name, move |scene| body(scene))
    }

    pub(crate) fn stage_mut(self, name: &'a str, body: impl Fn(&mut S) -> Result<()> + 'a) -> Self {
        self.add(name, Kind::Stage, Box::new(body))
    }

    pub(crate) fn explained_by(self, explain: fn(&S)) -> Self {
        Self { explain, ..self }
    }

    fn add(mut self, name: &'a str, kind: Kind, body: Body<'a, S>) -> Self {
        assert!(self.steps.iter().all(|step| step.name != name), "two steps are named {name:?}");
        self.steps.push(Step { name, kind, body });
        self
    }

    /// Panics if a step fails, after the others have run.
    pub(crate) fn run(self) {
        let test = std::thread::current().name().unwrap_or("TEST").to_owned();
        let Some(_machine) = crate::lock_machine(&test) else { return };
        let choice = Choice {
            only: std::env::var("CAUSEWAY_TEST_STEP").ok(),
            // --long: the steps that are marked as long.
            is_long: crate::is_long(),
            is_each_alone: std::env::var_os("CAUSEWAY_TEST_STEPS_ALONE").is_some(),
        };
        let failures = self.run_chosen(&choice, |name, outcome| println!("step {name} ... {outcome}"));
        let variable = |name: &str| std::env::var(name).ok();
        let report = |(name, error): &(&str, anyhow::Error)| {
            format!("{}\n  {error:#}", command_for(&test, name, choice.is_long, variable))
        };
        assert!(failures.is_empty(), "{}", failures.iter().map(report).collect::<Vec<_>>().join("\n"));
    }

    fn run_chosen(&self, choice: &Choice, mut say: impl FnMut(&str, &str)) -> Vec<(&'a str, anyhow::Error)> {
        let mut failures = Vec::new();
        let mut scene = None;
        let mut is_stuck = false;
        for (index, step) in self.steps.iter().enumerate() {
            if choice.only.as_ref().is_some_and(|name| name != step.name) {
                say(step.name, "not chosen");
                continue;
            }
            if step.kind == Kind::Long && !choice.is_long && !choice.is_each_alone && choice.only.is_none() {
                say(step.name, "ignored, needs --long");
                continue;
            }
            if is_stuck {
                say(step.name, "not run: what it builds on has failed");
                continue;
            }
            let began = Instant::now();
            let ready = scene.take().map_or_else(|| self.scene_for(index), Ok);
            is_stuck = ready.is_err();
            match ready.and_then(|ready| self.take(step, ready)) {
                Ok(used) => {
                    say(step.name, &format!("ok, {:.1} s", began.elapsed().as_secs_f64()));
                    let is_kept = match step.kind {
                        Kind::Stage => true,
                        Kind::Step | Kind::Long => !choice.is_each_alone,
                        Kind::Destructive => false,
                    };
                    scene = is_kept.then_some(used);
                }
                Err(error) => {
                    // The test may die or hang before it reports its failures.
                    say(step.name, &format!("FAILED\n  {error:#}"));
                    is_stuck |= step.kind == Kind::Stage;
                    failures.push((step.name, error));
                }
            }
        }
        failures
    }

    /// A new scene, after the stages that come before a step.
    fn scene_for(&self, index: usize) -> Result<S> {
        let scene = (self.start)().map_err(|error| error.context("start the scene"))?;
        let mut stages = self.steps[..index].iter().filter(|step| step.kind == Kind::Stage);
        stages.try_fold(scene, |scene, stage| {
            self.take(stage, scene).map_err(|error| error.context(stage.name.to_owned()))
        })
    }

    /// Returns the scene only if the step has passed.
    fn take(&self, step: &Step<'a, S>, mut scene: S) -> Result<S> {
        let outcome = catch_unwind(AssertUnwindSafe(|| (step.body)(&mut scene)));
        let result = outcome.unwrap_or_else(|_| Err(anyhow!("it panicked, with the message above")));
        if result.is_err() {
            (self.explain)(&scene);
        }
        result.map(|()| scene)
    }
}

/// The command that runs a step alone, with the options that have set the variables of this run.
fn command_for(test: &str, step: &str, is_long: bool, variable: impl Fn(&str) -> Option<String>) -> String {
    let mut command = format!("cargo xtask test {test} --step '{}'", step.replace('\'', r"'\''"));
    for (name, option, default) in [
        ("CAUSEWAY_TEST_STORE", "--store", "embedded"),
        ("CAUSEWAY_TEST_STORE_MEMBERS", "--store-members", "1"),
        ("CAUSEWAY_TEST_FAST_PATHS", "--fast-paths", ""),
    ] {
        if let Some(value) = variable(name).filter(|value| value != default) {
            command += &format!(" {option}={value}");
        }
    }
    if is_long {
        command += " --long";
    }
    command
}

mod tests {
    use std::cell::RefCell;

    use anyhow::{Context, ensure};

    use super::*;

    /// Each scene is the list of the steps that have run on it. Returns what every step found, and those that failed.
    fn found_by_steps(failing: &str, choice: &Choice) -> (Vec<String>, Vec<String>) {
        let found = RefCell::new(Vec::new());
        let body = |name: &'static str| {
            let found = &found;
            move |scene: &mut String| {
                scene.push_str(name);
                found.borrow_mut().push(scene.clone());
                ensure!(name != failing);
                Ok(())
            }
        };
        let steps = Steps::on(|| Ok(String::new()))
            .stage_mut("A", body("A"))
            .step_mut("b", body("b"))
            .add("c", Kind::Long, Box::new(body("c")))
            .step_mut("d", body("d"));
        let failed = steps.run_chosen(choice, |_, _| {}).into_iter().map(|(name, _)| name.to_owned()).collect();
        (found.take(), failed)
    }

    #[test]
    fn steps_share_a_scene_until_one_fails_and_can_run_alone() {
        let check = |failing: &str, choice: Choice, expected: &[&str]| {
            let (found, failed) = found_by_steps(failing, &choice);
            assert_eq!(found, expected);
            assert_eq!(failed.concat(), failing);
        };
        check("", Choice::default(), &["A", "Ab", "Abd"]);
        check("", Choice { is_long: true, ..Choice::default() }, &["A", "Ab", "Abc", "Abcd"]);
        check("b", Choice::default(), &["A", "Ab", "A", "Ad"]);
        check("A", Choice::default(), &["A"]);
        check("", Choice { only: Some("c".to_owned()), ..Choice::default() }, &["A", "Ac"]);
        check("", Choice { only: Some("other".to_owned()), ..Choice::default() }, &[]);
        check("", Choice { is_each_alone: true, ..Choice::default() }, &["A", "Ab", "A", "Ac", "A", "Ad"]);
    }

    #[test]
    fn the_step_after_a_destructive_one_gets_a_new_scene() {
        let steps = Steps::on(|| Ok(Some("a store")))
            .destructive_step("lose it", |store| store.take().map(drop).context("there is no store"))
            .step("read it", |store| store.map(drop).context("there is no store"));
        assert!(steps.run_chosen(&Choice::default(), |_, _| {}).is_empty());
    }

    #[test]
    fn the_command_for_a_failed_step_repeats_it_as_it_ran() {
        let variable = |name: &str| match name {
            "CAUSEWAY_TEST_STORE" => Some("etcd".to_owned()),
            "CAUSEWAY_TEST_STORE_MEMBERS" => Some("1".to_owned()),
            _ => None,
        };
        assert_eq!(
            command_for("traffic::a", "a rule's listener", true, variable),
            r"cargo xtask test traffic::a --step 'a rule'\''s listener' --store=etcd --long"
        );
    }
}
