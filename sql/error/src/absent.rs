//! What PostgreSQL 18's catalogs list and Shanghai lacks. A statement that names one of these fails with 0A000.
//!
//! `absent.txt` is the one list. A heading has a kind and a reason, and the words below it are the entries:
//!
//! ```text
//! function: Nodes give no access to their files.
//! pg_ls_dir/1 pg_ls_dir/3 pg_read_file/1
//! ```
//!
//! | Kind | Entry |
//! |---|---|
//! | `function` | A name and a number of arguments; or a signature, such as `like(bytea,bytea)`, if other overloads exist |
//! | `operator` | A signature |
//! | `cast` | `source>target` |
//! | `relation` | A name with its schema |
//! | `type`, `setting` | A name |
//!
//! Types are spelled as in `pg_type.typname`. `crates/shanghai/tests/it/catalog_parity.rs` compares the list with both servers.

use crate::SqlError;
use std::collections::HashMap;
use std::sync::LazyLock;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    Function,
    Operator,
    Cast,
    Relation,
    Type,
    Setting,
}

impl Kind {
    pub const ALL: [Self; 6] =
        [Self::Function, Self::Operator, Self::Cast, Self::Relation, Self::Type, Self::Setting];

    pub fn word(self) -> &'static str {
        match self {
            Self::Function => "function",
            Self::Operator => "operator",
            Self::Cast => "cast",
            Self::Relation => "relation",
            Self::Type => "type",
            Self::Setting => "setting",
        }
    }
}

/// For each kind, the reasons by entry.
static REASONS: LazyLock<[HashMap<&str, &str>; Kind::ALL.len()]> = LazyLock::new(|| {
    let mut all: [HashMap<&str, &str>; Kind::ALL.len()] = Default::default();
    for section in include_str!("absent.txt").split("\n\n") {
        let (heading, entries) = section.split_once('\n').expect("a section has entries");
        let (word, reason) = heading.split_once(": ").expect("a heading has a kind and a reason");
        let kind =
            Kind::ALL.into_iter().find(|kind| kind.word() == word).expect("a heading names a kind");
        all[kind as usize].extend(entries.split_whitespace().map(|entry| (entry, reason)));
    }
    all
});

pub fn entries(kind: Kind) -> impl Iterator<Item = &'static str> {
    REASONS[kind as usize].keys().copied()
}

pub fn contains(kind: Kind, entry: &str) -> bool {
    REASONS[kind as usize].contains_key(entry)
}

/// The error for a statement that needs `entry`, if the list has it.
pub fn refusal(kind: Kind, entry: &str) -> Option<SqlError> {
    let reason = REASONS[kind as usize].get(entry)?;
    let name = entry.split('/').next().unwrap_or(entry);
    Some(SqlError::not_supported(format!("{} {name}", kind.word())).with_detail(*reason))
}
