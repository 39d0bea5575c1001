//! Whether the result of a path can depend on the session's time zone. It does where a value with a zone meets one without.

use datum::jsonpath::{Conversion, Node, Predicate, Step};
use datum::{JsonPath, SqlType};

/// What the items of an expression may be.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Items {
    NoTimes,
    Zoned,
    Unzoned,
    /// Dates or times of either kind.
    Mixed,
}

/// `variables` are the names and types of PASSING.
pub(super) fn depends_on_zone(path: &JsonPath, variables: &[(&str, &SqlType)]) -> bool {
    let mut walk = Walk { variables, depends: false };
    walk.node(&path.root, Items::NoTimes);
    walk.depends
}

struct Walk<'v> {
    variables: &'v [(&'v str, &'v SqlType)],
    depends: bool,
}

impl Walk<'_> {
    /// `current` is what `@` may be.
    fn node(&mut self, node: &Node, current: Items) -> Items {
        match node {
            Node::Literal(_) | Node::Root | Node::Last => {}
            Node::Current => return current,
            Node::Variable(name) => {
                return match self.variables.iter().find(|(own, _)| *own == &**name) {
                    Some((_, SqlType::Date | SqlType::Time | SqlType::Timestamp)) => Items::Unzoned,
                    Some((_, SqlType::Timetz | SqlType::Timestamptz)) => Items::Zoned,
                    _ => Items::NoTimes,
                };
            }
            Node::Path(start, steps) => {
                let first = self.node(start, current);
                return steps.iter().fold(first, |items, step| self.step(step, items, current));
            }
            Node::Unary(_, operand) => _ = self.node(operand, current),
            Node::Binary(_, left, right) => _ = [left, right].map(|own| self.node(own, current)),
            Node::Predicate(predicate) => self.predicate(predicate, current),
        }
        Items::NoTimes
    }

    fn step(&mut self, step: &Step, items: Items, current: Items) -> Items {
        use Conversion::{Date, Time, TimeTz, Timestamp, TimestampTz};
        match step {
            Step::Key(_) | Step::AnyKey | Step::Method(_) => Items::NoTimes,
            Step::AnyElement | Step::Descendants { .. } => items,
            Step::Subscripts(ranges) => {
                for end in ranges.iter().flat_map(|(from, to)| std::iter::once(from).chain(to)) {
                    self.node(end, current);
                }
                items
            }
            Step::Filter(predicate) => {
                self.predicate(predicate, items);
                items
            }
            Step::Datetime(Some(template)) if !template.contains('"') => {
                let template = template.to_ascii_uppercase();
                let has_zone = template.contains("TZ") || template.contains("OF");
                if has_zone { Items::Zoned } else { Items::Unzoned }
            }
            Step::Datetime(_) => Items::Mixed,
            Step::Convert(method, _) => {
                self.depends |= matches!(method, Date | Time | TimeTz | Timestamp | TimestampTz);
                Items::NoTimes
            }
        }
    }

    fn predicate(&mut self, predicate: &Predicate, current: Items) {
        match predicate {
            Predicate::And(terms) | Predicate::Or(terms) => {
                terms.iter().for_each(|own| self.predicate(own, current));
            }
            Predicate::Not(inner) | Predicate::IsUnknown(inner) => self.predicate(inner, current),
            Predicate::Exists(node) | Predicate::LikeRegex { text: node, .. } => {
                _ = self.node(node, current)
            }
            Predicate::StartsWith(left, right) => {
                _ = [left, right].map(|own| self.node(own, current))
            }
            Predicate::Compare(_, left, right) => {
                let sides = [left, right].map(|own| self.node(own, current));
                self.depends |= !sides.contains(&Items::NoTimes)
                    && (sides[0] != sides[1] || sides[0] == Items::Mixed);
            }
        }
    }
}
