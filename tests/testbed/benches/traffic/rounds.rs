//! Measurements of several sides that take turns.

use anyhow::Result;
use serde_json::json;

#[derive(Clone, Copy)]
pub(crate) enum Aim {
    AtMost(f64),
    AtLeast(f64),
}

/// For each round, `N` figures of each side.
pub(crate) struct Rounds<const N: usize>(pub(crate) Vec<Vec<[f64; N]>>);

impl<const N: usize> Rounds<N> {
    /// Many short rounds, because the machine's speed changes within seconds. One more round warms up.
    pub(crate) fn take<S>(count: usize, sides: &[S], measure: impl Fn(&S) -> Result<[f64; N]>) -> Result<Self> {
        let mut rounds = vec![vec![[0.0; N]; sides.len()]; count + 1];
        for (number, round) in rounds.iter_mut().enumerate() {
            for side in (0..sides.len()).map(|side| (side + number) % sides.len()) {
                round[side] = measure(&sides[side])?;
            }
        }
        Ok(Self(rounds.split_off(1)))
    }

    /// Prints the median of a figure that is computed from each round, with its quartiles.
    pub(crate) fn print(&self, name: &str, unit: &str, aim: Option<Aim>, figure: impl Fn(&[[f64; N]]) -> f64) {
        let [low, value, high] = quantiles(self.0.iter().map(|round| figure(round)).collect(), [0.25, 0.5, 0.75]);
        let value = (value * 1000.0).round() / 1000.0;
        let mut line = json!({"name": format!("{name} ({low:.2} to {high:.2})"), "value": value, "unit": unit});
        match aim {
            Some(Aim::AtMost(most)) => line["aim"] = most.into(),
            Some(Aim::AtLeast(least)) => line["at_least"] = least.into(),
            None => {}
        }
        println!("{line}");
    }
}

pub(crate) fn quantiles<const N: usize>(mut values: Vec<f64>, shares: [f64; N]) -> [f64; N] {
    values.sort_by(f64::total_cmp);
    shares.map(|share| values[(values.len() as f64 * share) as usize])
}
