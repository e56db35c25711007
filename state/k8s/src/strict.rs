//! Strict access to JSON values: an unknown field is an error with its path.

use std::fmt::Display;
use std::ops::RangeInclusive;

use serde_json::{Map, Value};

use crate::Refused;
use crate::spelling::most_similar;

/// A value with its path.
#[derive(Debug, Clone)]
pub struct PathValue<'a> {
    pub path: String,
    pub value: &'a Value,
}

/// The fields of an object. Fields that were not taken at the end are unknown.
pub struct Fields<'a> {
    path: String,
    object: &'a Map<String, Value>,
    taken: Vec<&'static str>,
}

// === impl At ===

impl<'a> PathValue<'a> {
    /// The `spec` of an object that has no other content.
    pub fn spec(value: &'a Value) -> Result<Self, Refused> {
        Self::optional_spec(value)?.ok_or_else(|| Refused::at("", "spec is required"))
    }

    /// Like [`Self::spec`], for a kind that may have none.
    pub fn optional_spec(value: &'a Value) -> Result<Option<Self>, Refused> {
        let mut fields = Self { path: String::new(), value }.fields()?;
        let [.., spec] = ["apiVersion", "kind", "metadata", "status", "spec"].map(|known| fields.take(known));
        fields.finish().map(|()| spec)
    }

    pub fn parse<T: std::str::FromStr<Err: ToString>>(&self) -> Result<T, Refused> {
        self.text()?.parse().or_else(|error: T::Err| self.refuse(error.to_string()))
    }

    pub fn refuse<T>(&self, rule: impl Into<String>) -> Result<T, Refused> {
        Err(Refused { path: self.path.clone(), rule: rule.into() })
    }

    pub fn fields(&self) -> Result<Fields<'a>, Refused> {
        match self.value {
            Value::Object(object) => Ok(Fields { path: self.path.clone(), object, taken: Vec::new() }),
            other => self.refuse(format!("expected an object, found {}", kind(other))),
        }
    }

    /// Reads an object, whose fields `read` must all take.
    pub fn object<T>(&self, read: impl FnOnce(&mut Fields<'a>) -> Result<T, Refused>) -> Result<T, Refused> {
        let mut fields = self.fields()?;
        let value = read(&mut fields)?;
        fields.finish().map(|()| value)
    }

    pub fn items(&self) -> Result<Vec<PathValue<'a>>, Refused> {
        match self.value {
            Value::Array(items) => {
                let item = |(index, value)| PathValue { path: format!("{}[{index}]", self.path), value };
                Ok(items.iter().enumerate().map(item).collect())
            }
            other => self.refuse(format!("expected a list, found {}", kind(other))),
        }
    }

    pub fn text(&self) -> Result<&'a str, Refused> {
        match self.value.as_str() {
            Some(text) => Ok(text),
            None => self.refuse(format!("expected a string, found {}", kind(self.value))),
        }
    }

    pub fn number<T: TryFrom<u64> + PartialOrd + Display>(&self, range: &RangeInclusive<T>) -> Result<T, Refused> {
        let number = self.value.as_u64().and_then(|number| T::try_from(number).ok()).filter(|it| range.contains(it));
        let quotes = if self.value.is_string() { ", without quotes" } else { "" };
        number.map_or_else(
            || self.refuse(format!("expected a number from {} to {}{quotes}", range.start(), range.end())),
            Ok,
        )
    }

    /// Also accepts the booleans of YAML 1.1, as `kubectl` does.
    pub fn boolean(&self) -> Result<bool, Refused> {
        match (self.value, self.value.as_str().map(str::to_lowercase).as_deref()) {
            (Value::Bool(value), _) => Ok(*value),
            (_, Some("yes" | "on" | "y")) => Ok(true),
            (_, Some("no" | "off" | "n")) => Ok(false),
            _ => self.refuse(format!("expected true or false, found {}", kind(self.value))),
        }
    }

    /// The entries of an object with arbitrary keys.
    pub fn entries(&self) -> Result<Vec<(&'a str, PathValue<'a>)>, Refused> {
        let fields = self.fields()?;
        let entry = |(key, value): (&'a String, &'a Value)| {
            (key.as_str(), PathValue { path: format!("{}[{key:?}]", self.path), value })
        };
        Ok(fields.object.iter().map(entry).collect())
    }
}

// === impl Fields ===

impl<'a> Fields<'a> {
    /// Takes a field; `null` counts as missing, as in Go.
    pub fn take(&mut self, name: &'static str) -> Option<PathValue<'a>> {
        self.taken.push(name);
        let value = self.object.get(name).filter(|value| !value.is_null())?;
        let path = if self.path.is_empty() { name.to_owned() } else { format!("{}.{name}", self.path) };
        Some(PathValue { path, value })
    }

    pub fn require(&mut self, name: &'static str) -> Result<PathValue<'a>, Refused> {
        self.take(name).ok_or_else(|| {
            let is_like = |key: &&String| most_similar(key, &[name]).is_some();
            let found = self.object.keys().find(is_like).filter(|key| *key != name);
            let hint = found.map(|key| format!("; is it meant by {key}?")).unwrap_or_default();
            Refused::at(&self.path, format!("{name} is required{hint}"))
        })
    }

    pub fn number<T: TryFrom<u64> + PartialOrd + Display>(
        &mut self,
        name: &'static str,
        range: RangeInclusive<T>,
    ) -> Result<Option<T>, Refused> {
        self.take(name).map(|at| at.number(&range)).transpose()
    }

    /// Takes an object, whose fields `read` must all take.
    pub fn object<T>(
        &mut self,
        name: &'static str,
        read: impl FnOnce(&mut Fields<'a>) -> Result<T, Refused>,
    ) -> Result<Option<T>, Refused> {
        self.take(name).map(|at| at.object(read)).transpose()
    }

    /// Refuses the object as a whole.
    pub fn refuse<T>(&self, rule: impl Into<String>) -> Result<T, Refused> {
        Err(Refused::at(&self.path, rule))
    }

    /// Takes a list, which is empty if it is missing.
    pub fn list<T>(
        &mut self,
        name: &'static str,
        item: impl FnMut(&PathValue<'a>) -> Result<T, Refused>,
    ) -> Result<Vec<T>, Refused> {
        self.take(name).map_or(Ok(Vec::new()), |list| list.items()?.iter().map(item).collect())
    }

    /// Takes a boolean, which is false if it is missing.
    pub fn switch(&mut self, name: &'static str) -> Result<bool, Refused> {
        self.take(name).map_or(Ok(false), |at| at.boolean())
    }

    /// Refuses fields that were not taken.
    pub fn finish(self) -> Result<(), Refused> {
        let unknown = self.object.iter().find(|(key, value)| !self.taken.contains(&key.as_str()) && !value.is_null());
        match unknown {
            None => Ok(()),
            Some((key, _)) => {
                let path = if self.path.is_empty() { key.clone() } else { format!("{}.{key}", self.path) };
                let meant =
                    most_similar(key, &self.taken).map(|meant| format!("is {meant} meant? ")).unwrap_or_default();
                Err(Refused {
                    path,
                    rule: format!("not supported; {meant}supported here are {}", self.taken.join(", ")),
                })
            }
        }
    }
}

fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "a list",
        Value::Object(_) => "an object",
    }
}
