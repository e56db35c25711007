//! How many instructions RE2 makes of an expression. They are counted as it is written, because Rust simplifies more than RE2 does.

use regex_syntax::ast::{Ast, RepetitionKind, RepetitionRange, parse::Parser};
use regex_syntax::hir::{Class, ClassUnicode, Hir, HirKind, translate::TranslatorBuilder};

/// For all sequences of UTF-8.
const BEYOND_ASCII: usize = 9;

struct Counter<'a> {
    text: &'a str,
    ignores_case: bool,
    of_class: fn(&ClassUnicode) -> usize,
}

struct Count {
    instructions: usize,
    may_be_empty: bool,
}

/// For any expression, and at least half of the truth. `None` for a mistake.
///
/// Limits are stated in this measure, and what was within them must stay so. So groups and branches count only where they dominate.
pub(super) fn estimate(text: &str) -> Option<usize> {
    let whole = count(text, |class| 2 * class.ranges().len())?;
    Some(of_letters(&regex_syntax::parse(text).ok()?).max(whole / 2))
}

fn of_letters(expression: &Hir) -> usize {
    match expression.kind() {
        HirKind::Empty | HirKind::Look(_) => 1,
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Class(Class::Unicode(class)) => 2 * class.ranges().len(),
        HirKind::Class(Class::Bytes(class)) => class.ranges().len(),
        HirKind::Capture(group) => of_letters(&group.sub),
        HirKind::Repetition(times) => {
            of_letters(&times.sub).saturating_mul(times.max.unwrap_or(times.min).max(1) as usize)
        }
        HirKind::Concat(parts) | HirKind::Alternation(parts) => {
            parts.iter().map(of_letters).fold(1, usize::saturating_add)
        }
    }
}

/// For a portable expression, and never too low.
pub(super) fn most_instructions(text: &str) -> Option<usize> {
    count(text, |class| {
        let of_ascii = class.ranges().iter().filter(|range| range.start().is_ascii()).count();
        of_ascii + if class.is_ascii() { 0 } else { BEYOND_ASCII }
    })
}

fn count(text: &str, of_class: fn(&ClassUnicode) -> usize) -> Option<usize> {
    let flags = |group: &'_ str| group.split([':', ')']).next().is_some_and(|flags| flags.contains('i'));
    let counter = Counter { text, ignores_case: text.split("(?").skip(1).any(flags), of_class };
    Some(counter.of(&Parser::new().parse(text).ok()?).instructions)
}

impl Counter<'_> {
    fn of(&self, expression: &Ast) -> Count {
        match expression {
            Ast::Empty(_) | Ast::Flags(_) | Ast::Assertion(_) => Count { instructions: 1, may_be_empty: true },
            Ast::Group(group) => self.of(&group.ast).plus(if group.is_capturing() { 2 } else { 0 }),
            Ast::Repetition(repetition) => self.of(&repetition.ast).repeated(&repetition.op.kind),
            Ast::Concat(all) => {
                let parts = Vec::from_iter(all.asts.iter().map(|part| self.of(part)));
                Count { instructions: sum(&parts), may_be_empty: parts.iter().all(|part| part.may_be_empty) }
            }
            Ast::Alternation(all) => {
                let parts = Vec::from_iter(all.asts.iter().map(|part| self.of(part).plus(1)));
                Count { instructions: sum(&parts), may_be_empty: parts.iter().any(|part| part.may_be_empty) }
            }
            letter => Count { instructions: self.of_letter(letter).max(1), may_be_empty: false },
        }
    }

    fn of_letter(&self, letter: &Ast) -> usize {
        let translated =
            TranslatorBuilder::new().case_insensitive(self.ignores_case).build().translate(self.text, letter);
        match translated.as_ref().map(|letter| letter.kind()) {
            Ok(HirKind::Literal(literal)) => literal.0.len(),
            Ok(HirKind::Class(Class::Unicode(class))) => (self.of_class)(class),
            _ => 1,
        }
    }
}

fn sum(parts: &[Count]) -> usize {
    parts.iter().map(|part| part.instructions).fold(0, usize::saturating_add)
}

impl Count {
    fn plus(self, more: usize) -> Self {
        Self { instructions: self.instructions.saturating_add(more), ..self }
    }

    fn repeated(self, kind: &RepetitionKind) -> Self {
        let (least, most) = match *kind {
            RepetitionKind::ZeroOrOne => (0, Some(1)),
            RepetitionKind::ZeroOrMore => (0, None),
            RepetitionKind::OneOrMore => (1, None),
            RepetitionKind::Range(RepetitionRange::Exactly(count)) => (count, Some(count)),
            RepetitionKind::Range(RepetitionRange::AtLeast(least)) => (least, None),
            RepetitionKind::Range(RepetitionRange::Bounded(least, most)) => (least, Some(most)),
        };
        let copies = most.unwrap_or(least).max(1) as usize;
        let branches = match most {
            Some(most) => 2 * most.saturating_sub(least) as usize,
            // RE2 wraps such a loop in a further branch.
            None if self.may_be_empty => 6,
            None => 3,
        };
        let instructions = self.instructions.saturating_mul(copies).saturating_add(branches);
        Self { instructions, may_be_empty: self.may_be_empty || least == 0 }
    }
}
