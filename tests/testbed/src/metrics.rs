//! A page of Prometheus metrics.

use std::net::Ipv4Addr;

use anyhow::{Context, Result};

use crate::{NodePlan, http};

/// Where the agents of a mesh serve theirs.
const AGENT_PORT: u16 = 9962;

/// The page as it was at one moment.
pub struct Metrics(String);

impl Metrics {
    /// That of a node's agent.
    ///
    /// # Errors
    ///
    /// When it does not answer.
    pub fn of_agent(node: &NodePlan) -> Result<Self> {
        http::get(&node.netns, (Ipv4Addr::LOCALHOST, AGENT_PORT).into(), "/metrics").map(Self)
    }

    /// The value of a series, by its whole name and labels.
    ///
    /// # Errors
    ///
    /// When the page lacks it: a check for 0 must not survive a rename.
    pub fn sample(&self, series: &str) -> Result<f64> {
        let value = self.0.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        Ok(value.with_context(|| format!("there is no metric {series}"))?.parse()?)
    }

    /// The sum of a counter's series whose labels contain a text. Such a series appears only once it has counted something, so
    /// use this to see it rise, and never to prove that it is 0.
    ///
    /// # Errors
    ///
    /// When a value is no number.
    pub fn counted(&self, name: &str, label: &str) -> Result<f64> {
        let series = self.0.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('{')?.rsplit_once(' '));
        series.filter(|(labels, _)| labels.contains(label)).map(|(_, value)| Ok(value.parse::<f64>()?)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_that_is_missing_is_not_zero() {
        let page = Metrics(
            "lost_total 0\ndrops{reason=\"a b\",way=\"in\"} 2\ndrops{reason=\"a b\",way=\"out\"} 3\n".to_owned(),
        );
        assert_eq!(page.sample("lost_total").unwrap(), 0.0);
        assert!(page.sample("lost").is_err() && page.sample("renamed_total").is_err());
        assert_eq!(page.counted("drops", "a b").unwrap(), 5.0);
    }
}
