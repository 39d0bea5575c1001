//! Access control lists. Each item says what one grantor has granted to one grantee.
//!
//! ```text
//! {ann=arwdDxt/ann,bob=r*/ann,eve=r/bob}
//! ```
//!
//! Here the owner ann lets bob read and pass that on (`*`), and bob lets eve read. Revoking bob's grant option also
//! revokes what he has granted with it. An owner has every grant option, whatever the list says.

use crate::builtin::class;
use crate::{ColumnId, Oid};
use bitflags::bitflags;
use datum::PgVersion;
use serde::{Deserialize, Serialize};
use syntax::schema::SecurableKind;

/// The grantee that stands for every role.
pub const PUBLIC: Oid = 0;

/// A set of privileges. The bits are stored, and are those of PostgreSQL's `AclMode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Privileges(u16);

bitflags! {
    impl Privileges: u16 {
        const INSERT = 1;
        const SELECT = 1 << 1;
        const UPDATE = 1 << 2;
        const DELETE = 1 << 3;
        const TRUNCATE = 1 << 4;
        const REFERENCES = 1 << 5;
        const TRIGGER = 1 << 6;
        const EXECUTE = 1 << 7;
        const USAGE = 1 << 8;
        const CREATE = 1 << 9;
        const TEMPORARY = 1 << 10;
        const CONNECT = 1 << 11;
        /// From format 8. The owner of a table has it whether or not the list says so.
        const MAINTAIN = 1 << 14;
    }
}

/// In the order of the bits.
pub(crate) const LETTERS: &str = "arwdDxtXUCTcm";

/// An object that has an ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Securable {
    Database(Oid),
    Schema(Oid),
    /// A table, view or sequence.
    Relation(Oid),
    Column(Oid, ColumnId),
    Routine(Oid),
    /// A defined type or a row type, but no array and no multirange. From format 9.
    Type(Oid),
}

/// ALTER DEFAULT PRIVILEGES: the ACL of the objects that `role` creates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefaultAcl {
    pub oid: Oid,
    pub database: Oid,
    pub role: Oid,
    /// Zero: the whole database, in place of the built-in default. An entry for a schema adds to that.
    pub schema: Oid,
    pub kind: SecurableKind,
    pub acl: Acl,
}

impl Privileges {
    /// One privilege by its keyword, in any case.
    pub fn named(word: &str) -> Option<Self> {
        match word.to_ascii_uppercase().as_str() {
            "TEMP" => Some(Self::TEMPORARY),
            word => Self::from_name(word),
        }
    }

    /// What can be granted on such an object.
    pub fn grantable_on(kind: SecurableKind) -> Privileges {
        if kind == SecurableKind::Table {
            Privileges::all_on(kind) | Privileges::MAINTAIN
        } else {
            Privileges::all_on(kind)
        }
    }

    /// What ALL PRIVILEGES means in PostgreSQL 15.
    pub fn all_on(kind: SecurableKind) -> Privileges {
        Privileges::of_letters(match kind {
            SecurableKind::Database => "CTc",
            SecurableKind::Schema => "UC",
            SecurableKind::Table => "arwdDxt",
            SecurableKind::Column => "arwx",
            SecurableKind::Sequence => "rwU",
            SecurableKind::Function => "X",
            SecurableKind::Type => "U",
            SecurableKind::LargeObject => "rw",
        })
    }

    fn of_letters(letters: &str) -> Self {
        let all = LETTERS.chars().zip(Self::all());
        all.filter(|(letter, _)| letters.contains(*letter))
            .map(|(_, privilege)| privilege)
            .collect()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclItem {
    pub grantee: Oid,
    pub grantor: Oid,
    pub privileges: Privileges,
    /// Those of `privileges` that the grantee may grant to others.
    pub grantable: Privileges,
}

/// At most one item for each pair of grantee and grantor, and no item without a privilege.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acl {
    pub(crate) items: Vec<AclItem>,
}

impl Acl {
    /// The ACL of a new object, unless ALTER DEFAULT PRIVILEGES says otherwise.
    pub fn default_for(kind: SecurableKind, owner: Oid) -> Acl {
        let (of_public, of_owner) = match kind {
            SecurableKind::Column => return Acl::default(),
            SecurableKind::Database => {
                (Privileges::CONNECT | Privileges::TEMPORARY, Privileges::all_on(kind))
            }
            SecurableKind::Function | SecurableKind::Type => {
                (Privileges::all_on(kind), Privileges::all_on(kind))
            }
            SecurableKind::Schema
            | SecurableKind::Table
            | SecurableKind::Sequence
            | SecurableKind::LargeObject => (Privileges::empty(), Privileges::all_on(kind)),
        };
        Acl::granted_by(owner, &[(PUBLIC, of_public), (owner, of_owner)])
    }

    pub fn granted_by(grantor: Oid, grants: &[(Oid, Privileges)]) -> Self {
        let mut acl = Self::default();
        for &(grantee, privileges) in grants {
            acl.add(AclItem { grantee, grantor, privileges, grantable: Privileges::empty() });
        }
        acl
    }

    pub fn items(&self) -> &[AclItem] {
        &self.items
    }

    /// What is granted to PUBLIC or to any of `roles`.
    pub fn privileges_of(&self, roles: &[Oid]) -> Privileges {
        let applies = |item: &&AclItem| item.grantee == PUBLIC || roles.contains(&item.grantee);
        self.items.iter().filter(applies).map(|item| item.privileges).collect()
    }

    /// What any of `roles` may grant.
    pub fn grantable_by(&self, roles: &[Oid], owner: Oid) -> Privileges {
        if roles.contains(&owner) {
            return Privileges::all();
        }
        let own = self.items.iter().filter(|item| roles.contains(&item.grantee));
        own.map(|item| item.grantable).collect()
    }

    pub fn mentions(&self, role: Oid) -> bool {
        self.items.iter().any(|item| item.grantee == role || item.grantor == role)
    }

    pub fn merge(&mut self, other: &Self) {
        other.items.iter().for_each(|item| self.add(*item));
    }

    pub fn sort(&mut self) {
        self.items.sort_by_key(|item| (item.grantee, item.grantor));
    }

    /// The new owner takes the old one's place, as grantee and as grantor.
    pub fn with_owner(&self, old: Oid, new: Oid) -> Self {
        let replace = |role| if role == old { new } else { role };
        let mut acl = Self::default();
        for item in &self.items {
            acl.add(AclItem {
                grantee: replace(item.grantee),
                grantor: replace(item.grantor),
                ..*item
            });
        }
        acl
    }

    /// The same list for another cluster. Grants to a role that `translate` does not know are left out, and `owner` takes over
    /// the grants by such a role.
    pub fn with_roles(&self, owner: Oid, mut translate: impl FnMut(Oid) -> Option<Oid>) -> Self {
        let mut acl = Self::default();
        for item in &self.items {
            if let Some(grantee) = translate(item.grantee) {
                acl.add(AclItem {
                    grantee,
                    grantor: translate(item.grantor).unwrap_or(owner),
                    ..*item
                });
            }
        }
        acl
    }

    /// The list as a session at `version` sees it. PostgreSQL 15 has no MAINTAIN, and 18 lists that of a table's owner.
    pub fn shown_at(&self, version: PgVersion, table_owner: Option<Oid>) -> Self {
        let mut shown = Self::default();
        for mut item in self.items.iter().copied() {
            if version == PgVersion::V15 {
                item.privileges -= Privileges::MAINTAIN;
                item.grantable -= Privileges::MAINTAIN;
            } else if Some(item.grantee) == table_owner && item.grantor == item.grantee {
                item.privileges |= Privileges::MAINTAIN;
            }
            shown.items.extend((!item.privileges.is_empty()).then_some(item));
        }
        shown
    }

    fn position(&self, like: &AclItem) -> Option<usize> {
        self.items.iter().position(|own| (own.grantee, own.grantor) == (like.grantee, like.grantor))
    }

    pub(crate) fn add(&mut self, item: AclItem) {
        match self.position(&item) {
            Some(at) => {
                self.items[at].privileges |= item.privileges;
                self.items[at].grantable |= item.grantable;
            }
            None if item.privileges.is_empty() => {}
            None => self.items.push(item),
        }
    }

    /// Returns the grant options that the item has lost.
    pub(crate) fn subtract(&mut self, item: AclItem) -> Privileges {
        let Some(at) = self.position(&item) else { return Privileges::empty() };
        let own = &mut self.items[at];
        let lost = own.grantable & (item.grantable | item.privileges);
        own.grantable -= lost;
        own.privileges -= item.privileges;
        if own.privileges.is_empty() {
            self.items.remove(at);
        }
        lost
    }
}

impl Securable {
    /// As pg_depend addresses it: catalog, OID, column number.
    pub fn address(self) -> (Oid, Oid, u16) {
        match self {
            Self::Database(oid) => (class::DATABASE, oid, 0),
            Self::Schema(oid) => (class::NAMESPACE, oid, 0),
            Self::Routine(oid) => (class::PROC, oid, 0),
            Self::Type(oid) => (class::TYPE, oid, 0),
            Self::Relation(oid) => (class::RELATION, oid, 0),
            Self::Column(oid, column) => (class::RELATION, oid, column.0),
        }
    }

    pub fn at(address: (Oid, Oid, u16)) -> Option<Self> {
        match address {
            (class::DATABASE, oid, 0) => Some(Self::Database(oid)),
            (class::NAMESPACE, oid, 0) => Some(Self::Schema(oid)),
            (class::PROC, oid, 0) => Some(Self::Routine(oid)),
            (class::TYPE, oid, 0) => Some(Self::Type(oid)),
            (class::RELATION, oid, 0) => Some(Self::Relation(oid)),
            (class::RELATION, oid, column) => Some(Self::Column(oid, ColumnId(column))),
            _ => None,
        }
    }
}
