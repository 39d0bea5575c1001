//! The built-in types, from `types.txt`.
//!
//! One line per type: oid name len byval type category preferred elem array input output receive send modin modout align
//! storage collation subscript. The numbers are PostgreSQL's, because drivers have them compiled in.

use crate::Oid;
use std::sync::LazyLock;

#[derive(Clone, Copy, Debug)]
pub struct BuiltinType {
    pub oid: Oid,
    pub name: &'static str,
    pub len: i16,
    /// `b` base, `r` range, `m` multirange, `p` pseudo.
    pub kind: u8,
    pub element: Oid,
    pub array: Oid,
    /// Zero or the default collation: pg_attribute.attcollation.
    pub collation: Oid,
    pub by_value: bool,
    pub align: u8,
    pub storage: u8,
    pub category: u8,
    pub is_preferred: bool,
    /// Input, output, receive and send.
    pub io_functions: [Oid; 4],
    pub modifier_input: Oid,
    pub modifier_output: Oid,
    pub subscript: Oid,
}

static TYPES: LazyLock<Vec<BuiltinType>> =
    LazyLock::new(|| include_str!("types.txt").lines().map(define).collect());

pub fn all() -> &'static [BuiltinType] {
    &TYPES
}

pub fn by_oid(oid: Oid) -> Option<&'static BuiltinType> {
    TYPES.binary_search_by_key(&oid, |t| t.oid).ok().map(|at| &TYPES[at])
}

/// A type by its pg_type name, pseudo types included.
pub fn by_name(name: &str) -> Option<&'static BuiltinType> {
    TYPES.iter().find(|t| t.name == name)
}

fn define(line: &'static str) -> BuiltinType {
    let mut words = [""; 19];
    for (slot, word) in words.iter_mut().zip(line.split(' ')) {
        *slot = word;
    }
    BuiltinType {
        oid: number(words[0]),
        name: words[1],
        len: words[2].parse().expect("typlen is a number"),
        kind: byte(words[4]),
        element: number(words[7]),
        array: number(words[8]),
        collation: number(words[17]),
        by_value: words[3] == "t",
        align: byte(words[15]),
        storage: byte(words[16]),
        category: byte(words[5]),
        is_preferred: words[6] == "t",
        io_functions: [9, 10, 11, 12].map(|at| number(words[at])),
        modifier_input: number(words[13]),
        modifier_output: number(words[14]),
        subscript: number(words[18]),
    }
}

fn number(word: &str) -> Oid {
    word.parse().expect("types.txt has numbers where OIDs belong")
}

fn byte(word: &str) -> u8 {
    word.as_bytes().first().copied().unwrap_or_default()
}
