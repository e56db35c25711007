//! The part of the syntax of regular expressions that RE2 is certain to accept. Rust's is wider.

use regex_syntax::ast::{
    AssertionKind, Ast, ClassSet, ClassSetItem, Flag, Flags, FlagsItemKind, GroupKind, Literal, LiteralKind,
    RepetitionKind, RepetitionRange, parse::Parser,
};

use super::re2::starts_with_count;

/// RE2's limit for the product of nested counts.
const MAX_REPEATS: u32 = 1000;

pub(super) fn is_portable(text: &str) -> bool {
    Parser::new().parse(text).is_ok_and(|expression| is_plain(text, &expression, MAX_REPEATS))
}

fn is_plain(text: &str, expression: &Ast, repeats: u32) -> bool {
    use AssertionKind::{EndLine, NotWordBoundary, StartLine, WordBoundary};
    match expression {
        Ast::Empty(_) | Ast::Dot(_) | Ast::ClassPerl(_) => true,
        Ast::Literal(literal) => is_literal(literal),
        Ast::Flags(set) => are_flags(&set.flags),
        Ast::Assertion(assertion) => matches!(assertion.kind, StartLine | EndLine | WordBoundary | NotWordBoundary),
        Ast::ClassUnicode(_) => false,
        Ast::ClassBracketed(class) => matches!(&class.kind, ClassSet::Item(item) if is_item(item)),
        Ast::Group(group) => {
            let is_known = match &group.kind {
                GroupKind::CaptureIndex(_) => true,
                GroupKind::NonCapturing(flags) => are_flags(flags),
                GroupKind::CaptureName { .. } => false,
            };
            is_known && is_plain(text, &group.ast, repeats)
        }
        Ast::Repetition(repetition) => {
            let count = match repetition.op.kind {
                RepetitionKind::Range(
                    RepetitionRange::Exactly(count)
                    | RepetitionRange::AtLeast(count)
                    | RepetitionRange::Bounded(_, count),
                ) => count,
                _ => 1,
            };
            let is_repeatable = !matches!(*repetition.ast, Ast::Repetition(_) | Ast::Flags(_) | Ast::Empty(_));
            let is_count = text[repetition.op.span.start.offset..].strip_prefix('{').is_none_or(starts_with_count);
            is_repeatable && is_count && count <= repeats && is_plain(text, &repetition.ast, repeats / count.max(1))
        }
        Ast::Alternation(all) => all.asts.iter().all(|one| is_plain(text, one, repeats)),
        Ast::Concat(all) => all.asts.iter().all(|one| is_plain(text, one, repeats)),
    }
}

fn is_literal(literal: &Literal) -> bool {
    literal.c.is_ascii_graphic()
        && matches!(literal.kind, LiteralKind::Verbatim | LiteralKind::Meta | LiteralKind::Superfluous)
}

fn are_flags(flags: &Flags) -> bool {
    flags.items.iter().all(|item| item.kind == FlagsItemKind::Flag(Flag::CaseInsensitive))
}

fn is_item(item: &ClassSetItem) -> bool {
    match item {
        ClassSetItem::Perl(_) | ClassSetItem::Ascii(_) => true,
        ClassSetItem::Literal(literal) => is_literal(literal),
        ClassSetItem::Range(range) => is_literal(&range.start) && is_literal(&range.end),
        // For Rust a class may begin with several dashes; for RE2 the second begins a range.
        ClassSetItem::Union(all) => {
            let is_dash = |item: &&ClassSetItem| matches!(item, ClassSetItem::Literal(it) if it.c == '-' && it.kind == LiteralKind::Verbatim);
            all.items.iter().all(is_item) && all.items.iter().skip(1).rev().skip(1).find(is_dash).is_none()
        }
        ClassSetItem::Empty(_) | ClassSetItem::Unicode(_) | ClassSetItem::Bracketed(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::is_portable;

    #[test]
    fn what_only_rust_knows_is_not_portable() {
        for text in ["/impl.+", "/tf(/|$)(.*)", r"(?i)/v\d{1,3}/[a-z0-9_-]*?(?:\.json)?", "(a{10}){100}"] {
            assert!(is_portable(text), "{text}");
        }
        for text in
            ["a**", "a{1001}", "(a{10}){101}", "(?x)a", r"\p{Age=1.1}", "[a--b]", "[--!]", r"\u0041", r"\<", "(?<a>b)"]
        {
            assert!(!is_portable(text), "{text}");
        }
    }

    #[test]
    fn a_count_that_re2_reads_as_text_is_not_portable() {
        for text in ["a{01}", "a{1,02}", "a{ 1}", "a{1, 2}"] {
            assert!(!is_portable(text), "{text}");
        }
    }
}
