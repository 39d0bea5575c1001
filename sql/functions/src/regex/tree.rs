//! A parsed pattern. Unlike `regex-syntax`'s, this tree keeps which lengths its parts prefer.

use regex_syntax::hir::{Class, Dot, Hir, HirKind, Repetition};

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
    pub has_references: bool,
    /// An estimate, with its children.
    pub memory_bytes: usize,
}

pub(super) enum Kind {
    /// A character, a class, an anchor, the marker of a look-around constraint, or nothing.
    Leaf(Hir),
    /// A back reference. `loose` matches at least all that the group can.
    Reference {
        number: usize,
        ignore_case: bool,
        loose: Hir,
    },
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

impl Kind {
    pub fn children(&self) -> &[Node] {
        match self {
            Kind::Leaf(_) | Kind::Reference { .. } => &[],
            Kind::Sequence(children) | Kind::Alternatives(children) => children,
            Kind::Group(_, child) | Kind::Repeat { child, .. } => std::slice::from_ref(&**child),
        }
    }
}

impl Node {
    pub fn reference(number: usize, ignore_case: bool, loose: Hir) -> Self {
        let kind = Kind::Reference { number, ignore_case, loose };
        Self { has_references: true, ..Self::above(kind, None) }
    }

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
            if item.has_groups
                || item.has_references
                || item.is_mixed
                || clash(preference, item.preference)
            {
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
            Kind::Leaf(hir) | Kind::Reference { loose: hir, .. } => hir.clone(),
            Kind::Sequence(parts) => concatenated(parts),
            Kind::Alternatives(all) => Hir::alternation(all.iter().map(Self::hir).collect()),
            Kind::Group(_, child) => child.hir(),
            Kind::Repeat { min, max, child } => child.repeated(*min, *max),
        }
    }

    /// Matches at least the same texts, wherever they stand: without constraints, and with any text
    /// for a back reference.
    pub fn loose_hir(&self) -> Hir {
        let repeated = |min, max, sub| {
            Hir::repetition(Repetition { min, max, greedy: true, sub: Box::new(sub) })
        };
        let children = self.kind.children().iter().map(Self::loose_hir);
        match &self.kind {
            Kind::Leaf(hir) if matches!(hir.kind(), HirKind::Look(_) | HirKind::Capture(_)) => {
                Hir::empty()
            }
            Kind::Leaf(hir) => hir.clone(),
            Kind::Reference { .. } => repeated(0, None, Hir::dot(Dot::AnyChar)),
            Kind::Sequence(_) | Kind::Group(..) => Hir::concat(children.collect()),
            Kind::Alternatives(_) => Hir::alternation(children.collect()),
            Kind::Repeat { min, max, child } => repeated(*min, *max, child.loose_hir()),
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
        let children = kind.children();
        let has_references = children.iter().any(|child| child.has_references);
        let (mut is_mixed, mut has_groups, mut memory_bytes) =
            (false, false, 2 * size_of::<Self>());
        for child in children {
            is_mixed |= child.is_mixed || clash(preference, child.preference);
            has_groups |= child.has_groups;
            memory_bytes += child.memory_bytes;
            preference = preference.or(child.preference);
        }
        Self { kind, preference, is_mixed, has_groups, has_references, memory_bytes }
    }
}

pub(super) fn concatenated(parts: &[Node]) -> Hir {
    Hir::concat(parts.iter().map(Node::hir).collect())
}

fn clash(a: Option<Preference>, b: Option<Preference>) -> bool {
    a.is_some() && b.is_some() && a != b
}
