//! Values of each type, in any size, from the literals in `shapes.txt`.

use datum::{Category, Datum, SqlType, TypeContext};
use std::collections::HashMap;
use std::sync::{LazyLock, Mutex};

/// A line of `shapes.txt`.
pub type Shape = &'static str;

const FOR_TEXT: &str = "text ";

/// What one argument is made of.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Source {
    Value(SqlType),
    /// Text of every shape.
    Literal,
    /// The binary form of a value.
    Bytes(SqlType),
}

impl Source {
    pub fn shapes(&self, bytes: usize) -> Vec<Shape> {
        let takes_anything = matches!(self, Self::Value(ty) if matches!(ty.category(), Category::String)
            || matches!(ty, SqlType::Bytea | SqlType::Char | SqlType::Record));
        let lines = include_str!("shapes.txt").lines().filter(|line| !line.starts_with('#'));
        let mut shapes: Vec<Shape> =
            lines.filter(|line| !takes_anything || line.starts_with(FOR_TEXT)).collect();
        shapes.retain(|shape| self.value(shape, bytes).is_some());
        shapes
    }

    /// From a literal of about so many `bytes`. `None` if the type refuses it.
    pub fn value(&self, shape: Shape, bytes: usize) -> Option<Datum> {
        type Values = HashMap<(Source, Shape, usize), Option<Datum>>;
        static MADE: LazyLock<Mutex<Values>> = LazyLock::new(Mutex::default);
        let key = (self.clone(), shape, bytes);
        let known = MADE.lock().unwrap().get(&key).cloned();
        known.unwrap_or_else(|| {
            let value = self.make(shape, bytes);
            MADE.lock().unwrap().insert(key, value.clone());
            value
        })
    }

    fn make(&self, shape: Shape, bytes: usize) -> Option<Datum> {
        let text = || Self::Literal.value(shape, bytes);
        match self {
            Self::Literal => Some(literal(shape, bytes).into()),
            Self::Value(SqlType::Record) => Some(Datum::named_record(
                Some(["a".into()].into()),
                [SqlType::Text].into(),
                vec![text()?],
            )),
            Self::Value(ty) => {
                datum::text::parse(&ty.clone().into(), text()?.as_str()?, &TypeContext::default())
                    .ok()
            }
            Self::Bytes(ty) => {
                let mut out = Vec::new();
                datum::binary::encode(&Self::Value(ty.clone()).value(shape, bytes)?, ty, &mut out);
                Some(Datum::bytea(out))
            }
        }
    }
}

fn literal(shape: Shape, bytes: usize) -> String {
    let shape = shape.strip_prefix(FOR_TEXT).unwrap_or(shape);
    let shape = shape.replace('¤', &(8 * bytes).to_string()).replace('␁', "\u{1}");
    let repeated = shape.split(['«', '»']).skip(1).step_by(2);
    let round_bytes: usize = repeated.map(|part| part.replace('§', "1234").len()).sum();
    expand(&expand(&shape, ['‹', '›'], 900), ['«', '»'], bytes / round_bytes.max(1))
}

fn expand(shape: &str, marks: [char; 2], count: usize) -> String {
    let part = |(at, part): (usize, &str)| match (at % 2, part.contains('§')) {
        (0, _) => part.to_owned(),
        (_, false) => part.repeat(count),
        (_, true) => (1..=count).map(|n| part.replace('§', &n.to_string())).collect(),
    };
    shape.split(marks).enumerate().map(part).collect()
}
