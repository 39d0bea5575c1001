//! Sets of characters: the named classes, and the other cases of letters.

use expr::Ctype;
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};
use std::collections::HashMap;
use std::sync::LazyLock;

/// As the C library's C.UTF-8 locale has them: the digits of other scripts are letters, and a
/// no-break space is no space.
const DEFINITIONS: [(&str, &str); 14] = [
    ("alnum", r"[\p{Alphabetic}\p{Nd}]"),
    ("alpha", r"[\p{Alphabetic}\p{Nd}--0-9]"),
    ("ascii", r"[\x00-\x7F]"),
    ("blank", r"[ \t]"),
    ("cntrl", r"\p{Cc}"),
    ("digit", r"[0-9]"),
    ("graph", r"[[^\p{Cc}\p{Cn}\s]\xA0\u2007\u202F]"),
    ("lower", r"\p{Lowercase}"),
    ("print", r"[^\p{Cc}\p{Cn}\u2028\u2029]"),
    ("punct", r"[[^\p{Cc}\p{Cn}\s\p{Alphabetic}\p{Nd}]\xA0\u2007\u202F]"),
    ("space", r"[\s--[\x85\xA0\u2007\u202F]]"),
    ("upper", r"[\p{Uppercase}\p{Lt}]"),
    ("word", r"[\p{Alphabetic}\p{Nd}_]"),
    ("xdigit", r"[0-9A-Fa-f]"),
];

static NAMED: LazyLock<HashMap<&str, ClassUnicode>> =
    LazyLock::new(|| DEFINITIONS.iter().map(|(name, class)| (*name, parsed(class))).collect());

/// The characters that have another case, in order.
static CASED: LazyLock<Vec<char>> = LazyLock::new(|| {
    let class = parsed(r"\p{Changes_When_Casemapped}");
    class.iter().flat_map(|range| range.start()..=range.end()).collect()
});

/// `[:name:]`
pub(super) fn named(name: &str, ctype: Ctype) -> Option<ClassUnicode> {
    let mut class = NAMED.get(name)?.clone();
    if ctype == Ctype::Ascii {
        class.intersect(&NAMED["ascii"]);
    }
    Some(class)
}

/// The characters from `first` to `last`, and their other cases by `folding`.
pub(super) fn range(first: char, last: char, folding: Option<Ctype>) -> Vec<ClassUnicodeRange> {
    let mut ranges = vec![ClassUnicodeRange::new(first, last)];
    if let Some(ctype) = folding {
        let cased =
            CASED[CASED.partition_point(|c| *c < first)..].iter().take_while(|c| **c <= last);
        let others = cased.flat_map(|c| [ctype.lower(*c), ctype.upper(*c)]);
        let others = others.filter(|c| !(first..=last).contains(c));
        ranges.extend(others.map(|c| ClassUnicodeRange::new(c, c)));
    }
    ranges
}

fn parsed(class: &str) -> ClassUnicode {
    match regex_syntax::parse(class).map(|hir| hir.into_kind()) {
        Ok(HirKind::Class(Class::Unicode(class))) => class,
        other => unreachable!("{class} is no class of characters: {other:?}"),
    }
}
