//! Large objects: files within a database, which are read and written in parts. They are transactional, like rows.
//!
//! ```text
//! functions.rs   lo_open and its kin, and the descriptors that a transaction has open
//! ownership.rs   GRANT, COMMENT and ALTER; what statements on roles and restores do to them
//! pages.rs       reads and writes bytes
//! oids.rs        gives out OIDs
//! ```
//!
//! A writer locks the object's [`Metadata`] until its transaction ends. Pages take no locks. `catalog::large_objects` has the keys.

mod functions;
mod oids;
mod ownership;
mod pages;

pub use functions::{Descriptors, Function};
pub use oids::OidBlocks;

use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::large_objects::{Metadata, Part, Storage};
use catalog::{Catalog, DatabaseDescriptor, Oid, Privileges, Rights};
use core_domain::{
    Key, KvReads, KvStore, KvTransaction, LockMode, LockedValue, ReadAt, ScanOptions, Span,
    StatementMode, Timestamp, Value, WaitPolicy,
};
use sql_base::disk_space::DiskGate;
use sql_base::resources::GroupId;
use sql_error::{SqlError, SqlResult, sqlstate};

/// The large objects of one database, as one role uses them in one transaction.
#[derive(Clone, Copy)]
pub struct LargeObjects<'a> {
    pub txn: &'a dyn KvTransaction,
    pub kv: &'a dyn KvStore,
    pub oids: &'a OidBlocks,
    pub rights: &'a Rights,
    /// Whether the cluster version allows large objects.
    pub is_upgraded: bool,
    pub catalog: &'a Catalog,
    pub database: &'a DatabaseDescriptor,
    pub wait: WaitPolicy,
    pub disk: DiskGate<'a>,
}

impl LargeObjects<'_> {
    fn storage(&self) -> Storage {
        Storage::of(self.database)
    }

    /// Large objects count toward the `disk_limit` of their database.
    fn add_data(&self, bytes: usize) -> SqlResult<()> {
        self.disk.add(&[GroupId::Database(self.database.oid)], bytes)
    }

    /// The statement's snapshot, or a later one if the transaction has locked something newer.
    async fn snapshot(&self) -> SqlResult<Timestamp> {
        let Some(snapshot) = self.txn.statement().snapshot else {
            return Ok(self.txn.begin_statement(StatementMode::Strong).await?);
        };
        let is_kept = self.txn.options().isolation.keeps_snapshot();
        match !is_kept && self.txn.summary().newest_met > snapshot {
            true => Ok(self.kv.now().await?),
            false => Ok(snapshot),
        }
    }

    /// With all of the transaction's own writes, even those of the running statement.
    async fn now(&self) -> SqlResult<ReadAt> {
        Ok(ReadAt::Earlier { snapshot: self.snapshot().await?, mark: u64::MAX })
    }

    /// `None` if there is no such object.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn find(&self, oid: Oid) -> SqlResult<Option<Metadata>> {
        self.find_at(oid, self.now().await?).await
    }

    async fn find_at(&self, oid: Oid, at: ReadAt) -> SqlResult<Option<Metadata>> {
        let stored = self.txn.get(&self.storage().key(Part::Metadata, oid), at).await?;
        stored.map(|stored| Metadata::decode(oid, &stored)).transpose()
    }

    /// # Errors
    /// Those of the store.
    pub async fn comment(&self, oid: Oid) -> SqlResult<Option<String>> {
        if !self.database.large_objects.has_comments {
            return Ok(None);
        }
        let stored =
            self.txn.get(&self.storage().key(Part::Comment, oid), self.now().await?).await?;
        Ok(stored.map(|text| String::from_utf8_lossy(&text).into_owned()))
    }

    /// The newest version, which no other transaction can change from now on.
    async fn lock(&self, oid: Oid) -> SqlResult<Metadata> {
        let key = self.storage().key(Part::Metadata, oid);
        match self.txn.lock(&[key], LockMode::Exclusive, self.wait).await?.pop() {
            Some(LockedValue::Locked { value: Some(stored), .. }) => Metadata::decode(oid, &stored),
            _ => Err(missing(oid)),
        }
    }

    /// Of an object that is locked.
    async fn store(&self, oid: Oid, object: &Metadata) -> SqlResult<()> {
        self.txn.put(self.storage().key(Part::Metadata, oid), object.encode())?;
        Ok(self.txn.spill().await?)
    }

    /// Creates an empty object. For zero, it chooses the OID.
    async fn create(&self, wanted: Oid) -> SqlResult<Oid> {
        if !self.is_upgraded {
            let message =
                format!("large objects need cluster version {}", core_domain::record::FORMAT);
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        let owner = match self.rights.role() {
            0 if self.rights.is_unrestricted() => BOOTSTRAP_ROLE,
            role if self.catalog.role(role).is_some() => role,
            role => return Err(SqlError::no_role(&role.to_string())),
        };
        let mut oid = wanted;
        loop {
            if wanted == 0 {
                oid = self.oids.next(self.kv, self.storage()).await?;
            }
            let key = self.storage().key(Part::Metadata, oid);
            let wait = if wanted == 0 { WaitPolicy::SkipLocked } else { self.wait };
            match self.txn.claim(&[key], LockMode::Exclusive, wait).await?.pop() {
                Some(LockedValue::Locked { value: None, .. }) => break,
                _ if wanted == 0 => {}
                _ => return Err(duplicate(oid)),
            }
        }
        let acl =
            schema_changes::grant::acl_of_new_large_object(self.catalog, self.database.oid, owner);
        let object = Metadata { owner, acl, bytes: 0 };
        self.add_data(object.encode().len())?;
        self.keep_roles(object.roles()).await?;
        self.store(oid, &object).await?;
        Ok(oid)
    }

    /// Deletes an object.
    ///
    /// # Errors
    /// 42704; 42501 unless the role owns it.
    pub async fn unlink(&self, oid: Oid) -> SqlResult<()> {
        let object = self.lock_checked(oid, |object| self.require_owner(oid, object)).await?;
        self.delete(oid, &object).await
    }

    /// It checks before the lock too, so that no role can lock what it may not change.
    async fn lock_checked(
        &self,
        oid: Oid,
        check: impl Fn(&Metadata) -> SqlResult<()>,
    ) -> SqlResult<Metadata> {
        if !self.rights.is_unrestricted() {
            check(&self.find(oid).await?.ok_or_else(|| missing(oid))?)?;
        }
        let object = self.lock(oid).await?;
        check(&object).map(|()| object)
    }

    /// Of an object that is locked.
    async fn delete(&self, oid: Oid, object: &Metadata) -> SqlResult<()> {
        self.delete_pages(oid, object, 0).await?;
        self.txn.delete(self.storage().key(Part::Comment, oid))?;
        self.txn.delete(self.storage().key(Part::Metadata, oid))?;
        Ok(self.txn.spill().await?)
    }

    fn require_owner(&self, oid: Oid, object: &Metadata) -> SqlResult<()> {
        if self.rights.inherits(object.owner) {
            return Ok(());
        }
        let message = format!("must be owner of large object {oid}");
        Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message))
    }

    fn require(&self, wanted: Privileges, oid: Oid, object: &Metadata) -> SqlResult<()> {
        let roles = self.rights.inherited();
        if roles.is_none_or(|roles| object.acl().privileges_of(roles).contains(wanted)) {
            return Ok(());
        }
        let message = format!("permission denied for large object {oid}");
        Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message))
    }
}

/// Whether `database` has a large object now.
///
/// # Errors
/// Those of the store.
pub async fn has_any(txn: &dyn KvReads, database: &DatabaseDescriptor) -> SqlResult<bool> {
    let mut scan = Scan::new(Storage::of(database).of_all(Part::Metadata), ReadAt::Latest);
    Ok(scan.next(txn).await?.is_some())
}

fn missing(oid: Oid) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("large object {oid} does not exist"))
}

fn duplicate(oid: Oid) -> SqlError {
    let index = "pg_largeobject_metadata_oid_index";
    let message = format!("duplicate key value violates unique constraint \"{index}\"");
    SqlError::new(sqlstate::UNIQUE_VIOLATION, message)
        .with_detail(format!("Key (oid)=({oid}) already exists."))
}

/// Reads a span, one page of the store at a time.
pub struct Scan {
    rest: Option<Span>,
    read_at: ReadAt,
}

impl Scan {
    pub fn new(span: Span, read_at: ReadAt) -> Self {
        Self { rest: Some(span), read_at }
    }

    /// Never empty. `None` at the end.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn next(&mut self, txn: &dyn KvReads) -> SqlResult<Option<Vec<(Key, Value)>>> {
        while let Some(span) = &self.rest {
            let options = ScanOptions { read_at: self.read_at, ..ScanOptions::default() };
            let page = txn.scan(span, options).await?;
            self.rest = page.rest;
            if !page.rows.is_empty() {
                return Ok(Some(page.rows));
            }
        }
        Ok(None)
    }
}
