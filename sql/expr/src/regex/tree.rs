//! A parsed pattern. Unlike `regex-syntax`'s, this tree keeps which lengths its parts prefer.

use regex_syntax::hir::{Class, Hir, HirKind, Repetition};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Preference {
    Longest,
    Shortest,
}

pub(super) struct Node {
    pub kind: Kind,
    /// `None` if no quantifier or alternative within it says.
    preference: Option<Preference>,
    /// Parts within it prefer different lengths.
    is_mixed: bool,
    pub has_groups: bool,
    /// An estimate, with its children.
    pub memory_bytes: usize,
}

pub(super) enum Kind {
    /// A character, a class, an anchor or nothing.
    Leaf(Hir),
    /// Each part takes the length that it prefers, from left to right.
    Sequence(Vec<Node>),
    Alternatives(Vec<Node>),
    Group(usize, Box<Node>),
    Repeat {
        min: u32,
        max: Option<u32>,
        child: Box<Node>,
    },
}

impl Node {
    pub fn leaf(hir: Hir) -> Self {
        let ranges = match hir.kind() {
            HirKind::Class(Class::Unicode(class)) => size_of_val(class.ranges()),
            _ => 0,
        };
        let mut node = Self::above(Kind::Leaf(hir), None);
        node.memory_bytes += ranges;
        node
    }

    /// Neighbours without groups that agree in their preference become one part: together they
    /// take the longest or shortest text, not one after the other.
    pub fn sequence(items: Vec<Node>) -> Self {
        let (mut parts, mut run, mut preference) = (Vec::new(), Vec::new(), None);
        for item in items {
            if item.has_groups || item.is_mixed || clash(preference, item.preference) {
                if !run.is_empty() {
                    parts.push(Self::of_parts(std::mem::take(&mut run)));
                }
                parts.push(item);
                preference = None;
            } else {
                preference = preference.or(item.preference);
                run.push(item);
            }
        }
        if !run.is_empty() {
            parts.push(Self::of_parts(run));
        }
        Self::of_parts(parts)
    }

    pub fn alternatives(mut branches: Vec<Node>) -> Self {
        match branches.len() {
            1 => branches.remove(0),
            _ => Self::above(Kind::Alternatives(branches), Some(Preference::Longest)),
        }
    }

    pub fn group(number: usize, child: Node) -> Self {
        Self { has_groups: true, ..Self::above(Kind::Group(number, Box::new(child)), None) }
    }

    /// `preference` is `None` for `{n}`, which leaves it to the child.
    pub fn repeat(child: Node, min: u32, max: Option<u32>, preference: Option<Preference>) -> Self {
        match max {
            Some(0) => Self::leaf(Hir::empty()),
            _ => Self::above(Kind::Repeat { min, max, child: Box::new(child) }, preference),
        }
    }

    pub fn prefers_shortest(&self) -> bool {
        self.preference == Some(Preference::Shortest)
    }

    /// The same set of texts, without groups and preferences.
    pub fn hir(&self) -> Hir {
        match &self.kind {
            Kind::Leaf(hir) => hir.clone(),
            Kind::Sequence(parts) => concatenated(parts),
            Kind::Alternatives(all) => Hir::alternation(all.iter().map(Self::hir).collect()),
            Kind::Group(_, child) => child.hir(),
            Kind::Repeat { min, max, child } => child.repeated(*min, *max),
        }
    }

    pub fn repeated(&self, min: u32, max: Option<u32>) -> Hir {
        Hir::repetition(Repetition { min, max, greedy: true, sub: Box::new(self.hir()) })
    }

    fn of_parts(mut parts: Vec<Node>) -> Self {
        match parts.len() {
            1 => parts.remove(0),
            _ => Self::above(Kind::Sequence(parts), None),
        }
    }

    /// Without a preference of its own, a node has the first one among its children.
    fn above(kind: Kind, mut preference: Option<Preference>) -> Self {
        let children = match &kind {
            Kind::Leaf(_) => &[][..],
            Kind::Sequence(children) | Kind::Alternatives(children) => children,
            Kind::Group(_, child) | Kind::Repeat { child, .. } => std::slice::from_ref(&**child),
        };
        let (mut is_mixed, mut has_groups, mut memory_bytes) =
            (false, false, 2 * size_of::<Self>());
        for child in children {
            is_mixed |= child.is_mixed || clash(preference, child.preference);
            has_groups |= child.has_groups;
            memory_bytes += child.memory_bytes;
            preference = preference.or(child.preference);
        }
        Self { kind, preference, is_mixed, has_groups, memory_bytes }
    }
}

pub(super) fn concatenated(parts: &[Node]) -> Hir {
    Hir::concat(parts.iter().map(Node::hir).collect())
}

fn clash(a: Option<Preference>, b: Option<Preference>) -> bool {
    a.is_some() && b.is_some() && a != b
}
