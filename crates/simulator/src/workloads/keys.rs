//! The primary key of a workload's table. Workloads compute with `id`, so other types come as a second column, `tag`. All its values
//! are equal, but may be spelled differently.

use crate::dice::Dice;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Key {
    #[default]
    Bigint,
    Numeric,
    Tagged(Tag),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tag {
    Citext,
    Numeric,
    Float,
    Interval,
    Uuid,
}

impl Key {
    pub fn choose(dice: &mut Dice) -> Self {
        let tag = dice.pick(&[Tag::Citext, Tag::Numeric, Tag::Float, Tag::Interval, Tag::Uuid]);
        dice.pick(&[Self::Numeric, Self::Tagged(tag), Self::Tagged(tag), Self::Tagged(tag)])
    }

    pub fn columns(self) -> &'static str {
        if matches!(self, Self::Tagged(_)) { "id, tag" } else { "id" }
    }

    /// The definitions of the key's columns, with `others` after `id`.
    pub fn around(self, others: &str) -> String {
        match self {
            Self::Bigint => format!("id bigint, {others}"),
            Self::Numeric => format!("id numeric, {others}"),
            Self::Tagged(tag) => {
                let (ty, [default, _]) = tag.type_and_spellings();
                format!("id bigint, {others}, tag {ty} DEFAULT '{default}'")
            }
        }
    }
}

impl Tag {
    pub fn type_and_spellings(self) -> (&'static str, [&'static str; 2]) {
        match self {
            Self::Citext => ("citext", ["ann", "Ann"]),
            Self::Numeric => ("numeric", ["1.0", "1.00"]),
            Self::Float => ("float8", ["0", "-0"]),
            Self::Interval => ("interval", ["1 day", "24 hours"]),
            Self::Uuid => {
                ("uuid", ["ff000000000000000000000000000000", "FF000000000000000000000000000000"])
            }
        }
    }
}
