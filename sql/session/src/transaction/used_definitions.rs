//! A SERIALIZABLE transaction reads the definitions that it uses, as it reads rows. So its commit fails if one has changed
//! since its snapshot.
//!
//! No lock covers routines and types. Tables and views are locked, but a read outlives its lock after ROLLBACK TO, and its
//! validation would look at storage that a truncated table has left.

use crate::planning::lending::name_of;
use crate::server::Server;
use crate::state::Session;
use async_trait::async_trait;
use catalog::types::TypeKind;
use catalog::{Catalog, Oid};
use core_domain::{CommitCheck, KvError, KvResult, KvTransaction, Timestamp};
use sql_error::SqlResult;
use std::sync::Arc;

/// # Errors
/// 40001 if the transaction changes the schema itself, and a definition has changed.
pub(super) fn check_definitions_at_commit(
    session: &Session,
    txn: &dyn KvTransaction,
) -> SqlResult<()> {
    let Some(then) = session.txn.snapshot_catalog.as_ref().filter(|_| txn.summary().has_writes)
    else {
        return Ok(());
    };
    let used = session.txn.definitions.iter().copied();
    let used: Vec<Oid> = used.filter(|oid| name_of(then, *oid).is_some()).collect();
    if used.is_empty() {
        return Ok(());
    }
    let check = DefinitionCheck { server: session.server.clone(), then: then.clone(), used };
    match session.txn.catalog {
        // It holds the version key, so the known catalog stays the newest. A reload would wait for its own intent.
        Some(_) => check.compare()?,
        None => txn.check_at_commit(Arc::new(check)),
    }
    Ok(())
}

struct DefinitionCheck {
    server: Arc<Server>,
    /// The catalog at the snapshot.
    then: Arc<Catalog>,
    used: Vec<Oid>,
}

impl DefinitionCheck {
    fn compare(&self) -> KvResult<()> {
        let Some(now) = self.server.catalog.peek() else { return Ok(()) };
        if now.version() == self.then.version() {
            return Ok(());
        }
        let changed = self.used.iter().find(|oid| has_changed(&self.then, &now, **oid));
        match changed.and_then(|oid| name_of(&self.then, *oid)) {
            None => Ok(()),
            Some((kind, name)) => Err(KvError::CheckFailed {
                cause: "due to a concurrent schema change".into(),
                detail: format!("{kind} \"{name}\" was changed after this transaction's snapshot."),
            }),
        }
    }
}

#[async_trait]
impl CommitCheck for DefinitionCheck {
    async fn verify(&self, _: Timestamp) -> KvResult<()> {
        let catalog = &self.server.catalog;
        if catalog.is_outdated() {
            catalog.refresh().await.map_err(|error| KvError::CheckFailed {
                cause: "because the schema could not be read".into(),
                detail: error.message.clone(),
            })?;
        }
        self.compare()
    }
}

fn has_changed(then: &Catalog, now: &Catalog, oid: Oid) -> bool {
    let [old, new] = [then, now].map(|catalog| {
        let routine = catalog.routine(oid).map(|routine| (&routine.body, &routine.kind));
        let name = catalog.relation_by_oid(oid).map(|own| (own.schema(), own.name().to_owned()));
        let storage: Vec<_> = catalog.table_tree(oid).iter().map(|table| table.id).collect();
        (name, storage, catalog.view(oid).map(|view| &view.definition), routine)
    });
    old != new
        || match [then, now].map(|catalog| catalog.defined_type(oid).map(|ty| &ty.kind)) {
            // A new label changes no result.
            [Some(TypeKind::Enum(old)), Some(TypeKind::Enum(new))] => {
                let stays = |oid, name| new.iter().any(|own| own.oid == oid && own.name == name);
                old != new && !old.iter().all(|label| stays(label.oid, label.name.clone()))
            }
            [old, new] => old != new,
        }
}
