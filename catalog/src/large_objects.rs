//! How the large objects of a database become keys and values. They have a storage id in its table group, like a table.
//!
//! ```text
//! /table/<id>/0                               the next OID to give out, 4 bytes BE
//! /table/<id>/1/<OID>                         Metadata, as a record
//! /table/<id>/2/<OID>                         the comment
//! /table/<id>/3/<OID><page number>            up to PAGE_BYTES bytes
//! /table/<id>/4/<OID of a role>               no value: it is only locked, and deleted by DROP ROLE
//! ```
//!
//! Numbers in keys take 4 bytes, big-endian. Bytes that no page has are zeros.

use crate::acl::Acl;
use crate::builtin::class;
use crate::{DatabaseDescriptor, Oid, Result};
use core_domain::key::TABLE_KEY_HEADER;
use core_domain::{Key, Span, TableId, Value, record};
use serde::{Deserialize, Serialize};
use sql_error::SqlError;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use syntax::schema::SecurableKind;

/// As in PostgreSQL, since `pg_largeobject` shows the pages.
pub const PAGE_BYTES: u64 = 2048;
/// Page numbers are of type `integer`.
pub const BYTES_MAX: u64 = i32::MAX as u64 * PAGE_BYTES;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Storage(pub TableId);

/// What has a key for each object, or several.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Metadata = 1,
    Comment = 2,
    Pages = 3,
}

/// Each change of an object locks this record and writes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metadata {
    pub owner: Oid,
    /// `None` is the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acl: Option<Acl>,
    pub bytes: u64,
}

impl Storage {
    pub fn of(database: &DatabaseDescriptor) -> Self {
        let number = database.large_objects.storage.unwrap_or(class::LARGE_OBJECT);
        Self(TableId::new(database.group, number))
    }

    pub fn span(self) -> Span {
        Span::prefix(Key::table_prefix(self.0))
    }

    pub fn counter_key(self) -> Key {
        Key::index_prefix(self.0, 0)
    }

    /// For [`Part::Pages`], the prefix of the keys.
    pub fn key(self, part: Part, oid: Oid) -> Key {
        [Key::index_prefix(self.0, part as u32).as_slice(), &oid.to_be_bytes()].concat().into()
    }

    /// A transaction that makes an object depend on `role` shares a lock on this key, so that DROP ROLE waits for it.
    pub fn role_key(self, role: Oid) -> Key {
        [Key::index_prefix(self.0, 4).as_slice(), &role.to_be_bytes()].concat().into()
    }

    pub fn page_key(self, oid: Oid, page: u32) -> Key {
        [self.key(Part::Pages, oid).as_slice(), &page.to_be_bytes()].concat().into()
    }

    pub fn of_objects(self, part: Part, oids: RangeInclusive<Oid>) -> Span {
        Span { start: self.key(part, *oids.start()), ..Span::prefix(self.key(part, *oids.end())) }
    }

    pub fn of_all(self, part: Part) -> Span {
        self.of_objects(part, 0..=Oid::MAX)
    }

    pub fn of_pages(self, oid: Oid, pages: RangeInclusive<u32>) -> Span {
        Span::new(self.page_key(oid, *pages.start()), self.page_key(oid, *pages.end()).next())
    }
}

/// The OID in a key, and the page number or zero.
pub fn address(key: &Key) -> (Oid, u32) {
    let number = |at: usize| {
        let bytes = key.as_slice().get(TABLE_KEY_HEADER + at..).and_then(<[u8]>::first_chunk);
        bytes.map_or(0, |bytes| u32::from_be_bytes(*bytes))
    };
    (number(0), number(4))
}

impl Metadata {
    /// The ACL that is in force.
    pub fn acl(&self) -> Cow<'_, Acl> {
        let default = || Cow::Owned(Acl::default_for(SecurableKind::LargeObject, self.owner));
        self.acl.as_ref().map_or_else(default, Cow::Borrowed)
    }

    /// The owner, and the roles that the ACL names.
    pub fn roles(&self) -> BTreeSet<Oid> {
        let items = self.acl.iter().flat_map(Acl::items);
        items.flat_map(|item| [item.grantee, item.grantor]).chain([self.owner]).collect()
    }

    pub fn set_owner(&mut self, owner: Oid) {
        self.acl = self.acl.take().map(|acl| acl.with_owner(self.owner, owner));
        self.owner = owner;
    }

    pub fn encode(&self) -> Value {
        record::encode(self).into()
    }

    /// # Errors
    /// XX001.
    pub fn decode(oid: Oid, stored: &[u8]) -> Result<Self> {
        record::decode(format_args!("large object {oid}"), stored)
            .map_err(|error| SqlError::corrupted(error.to_string()))
    }
}
