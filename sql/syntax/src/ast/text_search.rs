//! CREATE, ALTER and DROP of text search configurations and dictionaries.

use super::{Ident, ObjectName, RoleSpec};

#[derive(Clone, Debug)]
pub enum TextSearchStmt {
    /// A value that is a string or a word is a name of one part.
    Create {
        name: ObjectName,
        options: Vec<(Ident, ObjectName)>,
    },
    Alter {
        name: ObjectName,
        action: TextSearchAction,
    },
    Drop {
        names: Vec<ObjectName>,
        if_exists: bool,
        cascade: bool,
    },
}

#[derive(Clone, Debug)]
pub enum TextSearchAction {
    Rename(Ident),
    SetSchema(Ident),
    Owner(RoleSpec),
    /// Of a dictionary. One without a value is removed.
    Options(Vec<(Ident, Option<ObjectName>)>),
    /// ADD MAPPING, or ALTER MAPPING if it `replaces` those that the tokens have.
    Map {
        tokens: Vec<Ident>,
        dictionaries: Vec<ObjectName>,
        replaces: bool,
    },
    /// Without tokens, in all mappings.
    Replace {
        tokens: Vec<Ident>,
        old: ObjectName,
        new: ObjectName,
    },
    Unmap {
        tokens: Vec<Ident>,
        if_exists: bool,
    },
}
