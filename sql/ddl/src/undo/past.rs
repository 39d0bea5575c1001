//! The earlier state of the database that a statement copies from.

use super::store::{self, Entry, Kind, Removed};
use catalog::keys::SequenceState;
use catalog::{Catalog, IndexId, Oid};
use core_domain::dropped::kept_row;
use core_domain::{Key, KvTransaction, ReadAt, Span, TableId, Timestamp, TxnOptions};
use executor::execution::ExecContext;
use plan::DdlPlan;
use schema_changes::restore::{Selection, TableName};
use sql_base::records::{self, claim_record, put_record};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

pub struct Past {
    pub(crate) catalog: Arc<Catalog>,
    source: Source,
}

enum Source {
    /// The statement's transaction has locked it.
    Entry(Entry),
    /// The transaction reads at that timestamp, and so holds garbage collection back.
    Moment(Timestamp, #[expect(dead_code)] Arc<dyn KvTransaction>),
}

impl Past {
    /// `catalog` is the one at `at`.
    ///
    /// # Errors
    /// 3D000 if the template did not exist then; 42501 if the role could not have copied it then.
    pub async fn of_template(
        template: Oid,
        at: Timestamp,
        catalog: Arc<Catalog>,
        ctx: &ExecContext,
    ) -> SqlResult<Self> {
        let name = ctx.catalog.database(template).map_or("", |own| &own.name);
        let Some(then) = catalog.database(template) else {
            let message = format!("template database \"{name}\" did not exist at that time");
            return Err(SqlError::new(sqlstate::INVALID_CATALOG_NAME, message));
        };
        if !then.is_template && !ctx.host.rights().inherits(then.owner) {
            let message =
                format!("permission denied to copy database \"{name}\" as it was at that time");
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message));
        }
        let options = TxnOptions { read_only: true, as_of: Some(at), ..TxnOptions::default() };
        let hold = ctx.host.shared().kv.begin(options).await?;
        hold.begin_statement(core_domain::StatementMode::Strong).await?;
        Ok(Self { catalog, source: Source::Moment(at, hold) })
    }

    /// Finds the last statement that has removed what `plan` names. `None` unless that is UNDROP or UNTRUNCATE.
    ///
    /// # Errors
    /// 42704 if there is none, or it has expired.
    pub async fn of_removal(
        plan: &DdlPlan,
        committed: &Catalog,
        ctx: &ExecContext,
    ) -> SqlResult<Option<Self>> {
        let is_meant = |entry: &Entry, own: &Removed| match plan {
            DdlPlan::Untruncate(table) => {
                entry.is_truncation
                    && ctx.catalog.table_tree(*table).iter().any(|it| it.oid == own.oid)
            }
            DdlPlan::Undrop(Selection::Database { name, .. }) => {
                own.kind == Kind::Database && own.name == *name
            }
            DdlPlan::Undrop(Selection::Schema { name, .. }) => {
                (own.kind, own.database) == (Kind::Schema, ctx.database) && own.name == *name
            }
            DdlPlan::Undrop(Selection::Tables { names, new_name, .. }) => {
                (!entry.is_truncation || new_name.is_some()) && is_named(own, &names[0], ctx)
            }
            _ => false,
        };
        if !matches!(plan, DdlPlan::Undrop(_) | DdlPlan::Untruncate(_)) {
            return Ok(None);
        }
        let has = |entry: &Entry| {
            entry.point.version <= committed.version()
                && entry.objects.iter().any(|own| is_meant(entry, own))
        };
        let found =
            records::read_all::<Entry>(&*ctx.txn, store::entries()).await?.into_iter().rfind(has);
        let locked = match found {
            Some(entry) => claim_record::<Entry>(&*ctx.txn, &entry.point.entry_key()).await?,
            None => None,
        };
        let entry = locked.filter(has).ok_or_else(|| not_kept("that object"))?;
        let catalog = Arc::new(store::rewind(&*ctx.txn, committed, entry.point).await?);
        Ok(Some(Self { catalog, source: Source::Entry(entry) }))
    }

    /// `selection` with the schemas that its tables had, so that no other table of the search path can be meant.
    pub(crate) fn qualified(
        &self,
        selection: &Selection,
        ctx: &ExecContext,
    ) -> SqlResult<Selection> {
        let mut selection = selection.clone();
        let database_then =
            self.catalog.database(ctx.database).map(|own| own.name.clone()).unwrap_or_default();
        match &mut selection {
            Selection::Tables { names, .. } => {
                for name in names {
                    let found = self.objects().iter().find(|own| is_named(own, name, ctx));
                    let what = format!("table \"{}\" from the same statement", name.name);
                    name.schema = Some(found.ok_or_else(|| not_kept(&what))?.schema.clone());
                    name.database.clone_from(&database_then);
                }
            }
            Selection::Schema { database, .. } => *database = database_then,
            Selection::Database { .. } | Selection::Cluster => {}
        }
        Ok(selection)
    }

    /// The tables that it can still bring back.
    pub(crate) fn tables(&self) -> impl Iterator<Item = Oid> {
        self.objects().iter().filter(|own| own.kind == Kind::Table).map(|own| own.oid)
    }

    /// `None` if the kept rows are to be read as they are now.
    pub(crate) fn timestamp(&self) -> Option<Timestamp> {
        match self.source {
            Source::Entry(_) => None,
            Source::Moment(at, _) => Some(at),
        }
    }

    /// The states of the sequences that the removing statement has dropped or restarted.
    pub(crate) fn sequences(&self) -> SqlResult<Vec<(Oid, SequenceState)>> {
        let Source::Entry(entry) = &self.source else { return Ok(Vec::new()) };
        entry
            .sequences
            .iter()
            .map(|(oid, state)| Ok((*oid, SequenceState::decode(state)?)))
            .collect()
    }

    /// Makes sure that the rows under `storage` have not been erased, and will not be before the transaction ends. `now` is the
    /// catalog before the statement, which has locked the tables that it reads.
    ///
    /// # Errors
    /// 72000.
    pub(crate) async fn require_rows(
        &self,
        storage: TableId,
        now: &Catalog,
        ctx: &ExecContext,
    ) -> SqlResult<()> {
        let span = Span::prefix(Key::table_prefix(storage));
        let is_there = match &self.source {
            Source::Entry(entry) => entry.spans.iter().any(|own| own.contains(&span.start)),
            // In a cluster, a replica that has erased a span refuses reads from before its drop.
            Source::Moment(..) => {
                now.table_by_storage(storage).is_some()
                    || !ctx.txn.is_alone().await?
                    || ctx.txn.get(&kept_row(&span).0, ReadAt::Latest).await?.is_some()
            }
        };
        let name = self.catalog.table_by_storage(storage).map_or("", |own| &own.name);
        let message = format!("the rows that table \"{name}\" had at that time are no longer kept");
        is_there.then_some(()).ok_or_else(|| SqlError::new(sqlstate::SNAPSHOT_TOO_OLD, message))
    }

    /// Whether the entries of an index of that storage can be copied. Those of an index that was dropped later may be gone.
    pub(crate) fn has_entries(&self, storage: TableId, index: IndexId, now: &Catalog) -> bool {
        matches!(self.source, Source::Entry(_))
            || now
                .table_by_storage(storage)
                .is_some_and(|own| own.indexes.iter().any(|it| it.id == index))
    }

    /// The objects that are `back` leave the entry.
    pub(crate) fn note_recovery(
        &self,
        is_back: impl Fn(Oid) -> bool,
        ctx: &ExecContext,
    ) -> SqlResult<()> {
        let Source::Entry(entry) = &self.source else { return Ok(()) };
        let mut entry = entry.clone();
        entry.objects.retain(|own| !is_back(own.oid));
        if entry.objects.is_empty() {
            entry.release_spans(&*ctx.txn)?;
        }
        put_record(&*ctx.txn, entry.point.entry_key(), &entry)
    }

    fn objects(&self) -> &[Removed] {
        match &self.source {
            Source::Entry(entry) => &entry.objects,
            Source::Moment(..) => &[],
        }
    }
}

fn is_named(object: &Removed, name: &TableName, ctx: &ExecContext) -> bool {
    let is_here = ctx.catalog.database(ctx.database).is_some_and(|own| own.name == name.database);
    (object.kind, object.database) == (Kind::Table, ctx.database)
        && is_here
        && object.name == name.name
        && name
            .schema
            .as_ref()
            .map_or_else(|| ctx.schemas.contains(&object.schema), |own| *own == object.schema)
}

fn not_kept(what: &str) -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("{what} cannot be brought back")).with_hint(
        "shanghai.recoverable lists what can. RESTORE brings objects back from a backup.",
    )
}
