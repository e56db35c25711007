//! Label selectors in Kubernetes' notation, on the labels of a flow. A key may name its source, as in `k8s:app=web`.

const NOTATION: &str = "is no selector such as app=web, app!=web, app, !app or app in (web,db)";

/// All requirements must hold.
#[derive(Clone)]
pub(super) struct Selector(Vec<Requirement>);

#[derive(Clone)]
struct Requirement {
    source: Option<String>,
    key: String,
    test: Test,
}

#[derive(Clone)]
enum Test {
    Exists(bool),
    In(Vec<String>),
    NotIn(Vec<String>),
    Above(i64),
    Below(i64),
}

impl Selector {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut is_in_list = false;
        let parts = text.split(|c| {
            is_in_list = c == '(' || (is_in_list && c != ')');
            c == ',' && !is_in_list
        });
        let parts = parts.filter(|_| !text.trim().is_empty()).map(|part| Requirement::parse(part.trim()));
        parts.collect::<Option<_>>().map(Self).ok_or_else(|| NOTATION.to_owned())
    }

    pub(super) fn matches(&self, labels: &[String]) -> bool {
        self.0.iter().all(|requirement| requirement.matches(labels))
    }
}

impl Requirement {
    fn parse(text: &str) -> Option<Self> {
        let (is_negated, text) = text.strip_prefix('!').map_or((false, text), |rest| (true, rest.trim_start()));
        let (name, rest) = text.split_at(text.find(is_special).unwrap_or(text.len()));
        let rest = rest.trim_start();
        let after = |operator: &str| rest.strip_prefix(operator).map(str::trim_start);
        let test = if rest.is_empty() {
            Test::Exists(!is_negated)
        } else if is_negated {
            return None;
        } else if let Some(value) = after("==").or(after("=")) {
            Test::In(vec![word(value)?])
        } else if let Some(value) = after("!=") {
            Test::NotIn(vec![word(value)?])
        } else if let Some(values) = after("in") {
            Test::In(list(values)?)
        } else if let Some(values) = after("notin") {
            Test::NotIn(list(values)?)
        } else if let Some(number) = after(">") {
            Test::Above(number.parse().ok()?)
        } else {
            Test::Below(after("<")?.parse().ok()?)
        };
        let (source, key) = name.split_once(':').unwrap_or(("any", name));
        (!key.is_empty()).then(|| Self {
            source: (source != "any").then(|| source.to_owned()),
            key: key.to_owned(),
            test,
        })
    }

    fn matches(&self, labels: &[String]) -> bool {
        let value = labels.iter().find_map(|label| {
            let (name, value) = label.split_once('=').unwrap_or((label, ""));
            let (source, key) = name.split_once(':').unwrap_or(("unspec", name));
            (key == self.key && self.source.as_ref().is_none_or(|wanted| wanted == source)).then_some(value)
        });
        let is_in = |values: &[String]| value.is_some_and(|value| values.iter().any(|wanted| wanted == value));
        let number = || value?.parse::<i64>().ok();
        match &self.test {
            Test::Exists(exists) => value.is_some() == *exists,
            Test::In(values) => is_in(values),
            Test::NotIn(values) => !is_in(values),
            Test::Above(bound) => number().is_some_and(|number| number > *bound),
            Test::Below(bound) => number().is_some_and(|number| number < *bound),
        }
    }
}

fn is_special(c: char) -> bool {
    c.is_whitespace() || "=!<>(),".contains(c)
}

fn word(text: &str) -> Option<String> {
    (!text.contains(is_special)).then(|| text.to_owned())
}

fn list(text: &str) -> Option<Vec<String>> {
    text.strip_prefix('(')?.strip_suffix(')')?.split(',').map(|value| word(value.trim())).collect()
}
