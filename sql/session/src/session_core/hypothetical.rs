//! The hypothetical and the hidden indexes of a session, which the extension `hypopg` manages.
//!
//! They are kept as definitions, outside any catalog. Only `statement/hypothetical.rs` plans with them, and it runs no plan.

use catalog::deparse::Names;
use catalog::{Catalog, Oid};
use executor::table_code::TableCode;
use schema_changes::NewIndex;
use schema_changes::hypothetical::{Hypothetical, assuming};
use sql_base::memory::Kept;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// No relation has one of these OIDs: they lie between those of the system and those of users.
const OIDS: Range<Oid> = 14_000..catalog::FIRST_NORMAL_OID;
/// What a definition takes beside its text.
const ENTRY_BYTES: usize = 1024;

#[derive(Default)]
pub(crate) struct HypotheticalIndexes {
    pub all: BTreeMap<Oid, Arc<Imagined>>,
    /// Real and hypothetical ones.
    pub hidden: BTreeSet<Oid>,
    /// The OID that was given out last. A dropped index's OID is not reused at once.
    last_oid: Oid,
    memory: Kept,
}

/// What `hypopg_create_index` was given.
pub(crate) struct Imagined {
    pub oid: Oid,
    pub name: String,
    pub new: NewIndex,
    /// The length of its statement.
    pub text_bytes: usize,
}

impl HypotheticalIndexes {
    pub fn is_empty(&self) -> bool {
        self.all.is_empty() && self.hidden.is_empty()
    }

    /// # Errors
    /// 54000 if all OIDs are in use.
    pub fn free_oid(&self) -> SqlResult<Oid> {
        let next = (self.last_oid + 1).max(OIDS.start);
        (next..OIDS.end).chain(OIDS).find(|oid| !self.all.contains_key(oid)).ok_or_else(|| {
            // Tools look for this text.
            SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "hypopg: not more oid available")
                .with_detail(format!("A session can have {} hypothetical indexes.", OIDS.len()))
                .with_hint("Drop some, or call hypopg_reset().")
        })
    }

    /// # Errors
    /// 53200.
    pub fn add(&mut self, index: Imagined) -> SqlResult<()> {
        self.memory.resize(self.memory.counted() + index.bytes())?;
        self.last_oid = index.oid;
        self.all.insert(index.oid, Arc::new(index));
        Ok(())
    }

    /// False if there is no such index.
    pub fn remove(&mut self, oid: Oid) -> SqlResult<bool> {
        let Some(index) = self.all.remove(&oid) else { return Ok(false) };
        self.hidden.remove(&oid);
        self.memory.resize(self.memory.counted().saturating_sub(index.bytes()))?;
        Ok(true)
    }

    /// Real indexes stay hidden.
    pub fn remove_all(&mut self) {
        self.hidden.retain(|oid| !self.all.contains_key(oid));
        self.all.clear();
        self.memory.give_back();
    }
}

impl Imagined {
    /// The memory of one copy of its definition.
    pub fn bytes(&self) -> usize {
        ENTRY_BYTES + self.text_bytes
    }

    /// # Errors
    /// Those of CREATE INDEX. The table or a column may have been dropped or changed since the index was imagined.
    pub fn in_catalog(&self, catalog: &Catalog, names: Names<'_>) -> SqlResult<Hypothetical> {
        let index = Hypothetical::define(catalog, self.new.clone(), (self.oid, &self.name), names)?;
        if let Some((table, _)) = index.parts().last().filter(|_| !index.index().is_plain()) {
            // Its expressions are text, which must still bind.
            let copy = assuming(catalog, [&index], &[]);
            copy.table(*table).map(|table| TableCode::new(table, &copy)).transpose()?;
        }
        Ok(index)
    }
}
