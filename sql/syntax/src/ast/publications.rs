//! Statements about publications, as written.

use super::{Ident, RoleSpec, StoredText, TableRef};
use crate::schema::ListEdit;

#[derive(Clone, Debug)]
pub enum PublicationStmt {
    Create {
        name: Ident,
        has_all_tables: bool,
        objects: Vec<PublicationObject>,
        options: Vec<(String, String)>,
    },
    Alter {
        name: Ident,
        action: PublicationAction,
    },
    Drop {
        names: Vec<Ident>,
        if_exists: bool,
    },
}

#[derive(Clone, Debug)]
pub enum PublicationAction {
    Objects(ListEdit, Vec<PublicationObject>),
    Options(Vec<(String, String)>),
    Rename(Ident),
    Owner(RoleSpec),
}

#[derive(Clone, Debug)]
pub enum PublicationObject {
    Table {
        table: TableRef,
        columns: Vec<Ident>,
        filter: Option<StoredText>,
    },
    /// `None` is CURRENT_SCHEMA.
    Schema(Option<Ident>),
}
