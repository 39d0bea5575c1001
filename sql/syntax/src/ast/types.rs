//! Statements about types, domains, extensions and collations, as written.

use super::{ColumnClause, ConstraintClause, Ident, ObjectName, RoleSpec, StoredText, TypeName};

#[derive(Clone, Debug)]
pub enum TypeStmt {
    CreateEnum {
        name: ObjectName,
        labels: Vec<String>,
    },
    CreateComposite {
        name: ObjectName,
        attributes: Vec<ColumnClause>,
    },
    CreateRange {
        name: ObjectName,
        /// A value that names no type is read as if it did.
        options: Vec<(Ident, TypeName)>,
    },
    /// A domain is declared as a column is.
    CreateDomain {
        name: ObjectName,
        clause: ColumnClause,
    },
    Alter {
        name: ObjectName,
        is_domain: bool,
        actions: Vec<AlterTypeAction>,
        /// With CASCADE: the same actions as those of an ALTER TABLE, for typed tables.
        for_tables: Option<String>,
    },
    Drop {
        names: Vec<TypeName>,
        is_domain: bool,
        if_exists: bool,
        cascade: bool,
    },
}

#[derive(Clone, Debug)]
pub enum AlterTypeAction {
    /// One that has nothing to bind.
    Plain(TypeEdit),
    SetSchema(Ident),
    Owner(RoleSpec),
    AddAttribute(ColumnClause),
    RetypeAttribute(ColumnClause),
    SetDefault(StoredText),
    AddCheck(ConstraintClause),
}

/// An action of ALTER TYPE or ALTER DOMAIN that names no other object.
#[derive(Clone, Debug)]
pub enum TypeEdit {
    Rename(String),
    /// `beside`: an existing label, and whether the new one comes after it.
    AddLabel {
        name: String,
        beside: Option<(String, bool)>,
        if_not_exists: bool,
    },
    RenameLabel {
        from: String,
        to: String,
    },
    DropAttribute {
        name: String,
        if_exists: bool,
    },
    RenameAttribute {
        from: String,
        to: String,
    },
    DropDefault,
    SetNotNull(bool),
    /// With the constraint's name.
    AddNotNull(String),
    DropCheck {
        name: String,
        if_exists: bool,
    },
    RenameCheck {
        from: String,
        to: String,
    },
    ValidateCheck(String),
}

#[derive(Clone, Debug)]
pub enum ExtensionStmt {
    Create {
        name: Ident,
        if_not_exists: bool,
        schema: Option<Ident>,
        version: Option<String>,
        cascade: bool,
    },
    SetSchema {
        name: Ident,
        schema: Ident,
    },
    Update {
        name: Ident,
        version: Option<String>,
    },
    Drop {
        names: Vec<Ident>,
        if_exists: bool,
        cascade: bool,
    },
}

#[derive(Clone, Debug)]
pub enum CollationStmt {
    /// A value that is a string or a word is a name of one part. `FROM name` is the option `from`.
    Create {
        name: ObjectName,
        if_not_exists: bool,
        options: Vec<(Ident, ObjectName)>,
    },
    Alter {
        name: ObjectName,
        action: CollationAction,
    },
    Drop {
        names: Vec<ObjectName>,
        if_exists: bool,
        cascade: bool,
    },
}

#[derive(Clone, Debug)]
pub enum CollationAction {
    Rename(Ident),
    SetSchema(Ident),
    Owner(RoleSpec),
    RefreshVersion,
}
