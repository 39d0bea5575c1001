//! Identifies an object that is stored as one record.

use super::database::SettingScope;
use crate::temporary::is_temporary;
use crate::{CommentKey, Oid, Securable};

/// An object with a key of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ObjectKey {
    Database(Oid),
    Schema(Oid),
    Role(Oid),
    Table(Oid),
    View(Oid),
    Sequence(Oid),
    Type(Oid),
    Extension(Oid),
    Collation(Oid),
    /// A text search configuration or dictionary.
    TextSearch(Oid),
    Routine(Oid),
    Comment(CommentKey),
    Setting(SettingScope),
    Acl(Securable),
    DefaultAcl(Oid),
}

impl ObjectKey {
    /// The OID of a table, view, type or routine: of an object that has types, and may have definitions.
    pub fn holder(self) -> Option<Oid> {
        match self {
            Self::Table(oid) | Self::View(oid) | Self::Type(oid) | Self::Routine(oid) => Some(oid),
            _ => None,
        }
    }

    pub fn is_temporary(self) -> bool {
        match self {
            Self::Schema(oid)
            | Self::Table(oid)
            | Self::View(oid)
            | Self::Sequence(oid)
            | Self::Routine(oid) => is_temporary(oid),
            Self::Comment(key) => is_temporary(key.object),
            Self::Acl(object) => is_temporary_object(object),
            _ => false,
        }
    }
}

fn is_temporary_object(object: Securable) -> bool {
    is_temporary(object.address().1)
}
