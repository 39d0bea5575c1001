//! Writes the rows that a subscription receives. Only row triggers fire, and each change must find its row, unless that
//! can have expired here.

use super::modifier::Modifier;
use super::referential::{Effects, is_same, row_with};
use super::{Change, Doomed, Rules, routing};
use crate::access::Cursor;
use crate::execution::ExecContext;
use crate::table_code::TableCode;
use catalog::rows::{Lineage, externals_of};
use catalog::{expiry_effects, publishing};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::services::Tracker;
use core_domain::{Key, LockMode, LockedValue};
use datum::Datum;
use expr::Needs;
use futures::future::BoxFuture;
use pgstream::pgoutput::{Field, Relation, Tuple};
use plan::CopyFrom;
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::Arc;
use syntax::schema::TriggerEvent;

/// The SQLSTATE of an update or a deletion whose row is not there.
pub const MISSING_ROW: &str = sqlstate::NO_DATA_FOUND;

/// A subscribed table, which the transaction holds.
pub struct Destination {
    ctx: Arc<ExecContext>,
    root: Arc<TableCode>,
    /// Of a COPY with the publisher's columns. It has the defaults of the others, and the checks.
    plan: CopyFrom,
    /// The positions of the replica identity among the publisher's columns.
    identity: Vec<usize>,
    is_identity_full: bool,
    /// Its changes have whole rows, which may be missing, and the caller brings back the rows that depend on them.
    takes_refetched_rows: bool,
}

/// A row that has expired here, and whose update was skipped: that lacks a large value, or the rows that depended on it.
pub struct ExpiredRow {
    pub table: catalog::Oid,
    /// The names of a key's columns, and their new values as text.
    pub columns: Vec<String>,
    pub values: Vec<String>,
}

pub struct RowChange {
    pub operation: TriggerEvent,
    /// If it is missing, `new` has the row's identity.
    pub old: Option<Tuple>,
    /// Empty for a deletion.
    pub new: Tuple,
}

/// Some columns of a stored row, by their ordinals in the root.
struct Sought {
    ordinals: Vec<usize>,
    values: Row,
}

impl Destination {
    pub fn new(ctx: Arc<ExecContext>, plan: CopyFrom, relation: &Relation) -> SqlResult<Self> {
        let identity =
            (0..relation.columns.len()).filter(|at| relation.columns[*at].is_key).collect();
        Ok(Self {
            root: ctx.code(&plan.table)?,
            ctx,
            plan,
            identity,
            is_identity_full: relation.identity == b'f',
            takes_refetched_rows: false,
        })
    }

    /// An update then inserts a missing row, and a deletion skips it.
    #[must_use]
    pub fn for_refetched_rows(self) -> Self {
        Self { takes_refetched_rows: true, ..self }
    }

    /// Tables with different families have no rows in common.
    pub fn family(&self) -> catalog::Oid {
        self.ctx.catalog.ancestors(self.root.table.oid).last().unwrap_or(&self.root.table).oid
    }

    /// Whether a trigger or a consumer would notice if its changes overtook those of other tables.
    pub fn is_order_visible(&self) -> bool {
        let catalog = &self.ctx.catalog;
        catalog.partition_tree(self.root.table.oid).into_iter().any(|table| {
            table.triggers.iter().any(|trigger| trigger.enabled.fires(true))
                || publishing::routes(catalog, table).next().is_some()
        })
    }

    /// `changes` all have the same operation. Returns the rows that the caller must read from the publisher.
    ///
    /// # Errors
    /// [`MISSING_ROW`], and those of any write.
    pub fn apply<'a>(
        &'a self,
        changes: &'a [&'a RowChange],
        tracker: &'a Tracker,
    ) -> BoxFuture<'a, SqlResult<Vec<ExpiredRow>>> {
        Box::pin(async move {
            // The first of the rest may be an update of a row that has expired.
            let (mut rest, mut revives) = (changes, false);
            // Batches start small after such a row, or each of many would lock all the rest.
            let mut rows_max = usize::MAX;
            let mut expired = Vec::new();
            while let Some(first) = rest.first() {
                tracker.begin_step();
                self.ctx.check_cancel()?;
                let operation = if revives { TriggerEvent::Insert } else { first.operation };
                let (mut effects, operations) = (Effects::default(), [operation]);
                let rules = Rules { checks: &self.plan.checks, generated: &self.plan.generated };
                let mut modifier =
                    Modifier::new(&self.ctx, self.root.clone(), rules, &operations, &mut effects);
                let batch = &rest[..if modifier.has_triggers {
                    1
                } else {
                    modifier.batch_rows().min(rest.len()).min(rows_max)
                }];
                let done = match operation {
                    TriggerEvent::Insert => self.insert(batch, &mut modifier).await?,
                    _ => self.change(batch, &mut modifier, &mut expired).await?,
                };
                modifier.put_postponed().await?;
                effects.finish(&self.ctx).await?;
                (rest, revives) = (&rest[done..], done == 0);
                rows_max = if revives { 1 } else { rows_max.saturating_mul(2) };
                tokio::task::consume_budget().await;
            }
            Ok(expired)
        })
    }

    async fn insert(&self, batch: &[&RowChange], modifier: &mut Modifier<'_>) -> SqlResult<usize> {
        let mut rows = Vec::with_capacity(batch.len());
        for change in batch {
            let new = self.new_fields(change);
            if new.contains(&Field::Unchanged) {
                return Err(SqlError::new(
                    sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    "the publisher has not sent a large value of a new row",
                )
                .with_hint("A table with a row filter needs REPLICA IDENTITY FULL for that."));
            }
            rows.push(super::project(&self.plan.project, &self.values(&new)?, &self.ctx).await?);
        }
        modifier.insert(rows).await.map(|_| batch.len())
    }

    /// Updates or deletes the first rows of `batch` that are independent of each other. Returns how many: none if the
    /// first is an update that must insert its row again.
    async fn change(
        &self,
        batch: &[&RowChange],
        modifier: &mut Modifier<'_>,
        expired: &mut Vec<ExpiredRow>,
    ) -> SqlResult<usize> {
        let is_update = batch[0].operation == TriggerEvent::Update;
        let Some((leaf, keys)) = self.locate(batch).await? else {
            return self.accept_missing(batch[0], expired).map(|revives| usize::from(!revives));
        };
        // The writer strengthens the lock if a key changes.
        let mode = if is_update { LockMode::NoKeyExclusive } else { LockMode::Exclusive };
        let locked = self.ctx.txn.lock(&keys, mode, self.ctx.wait()).await?;
        let (mut changes, mut count) = (Vec::with_capacity(keys.len()), keys.len());
        for (at, (key, locked)) in keys.into_iter().zip(locked).enumerate() {
            let change = batch[at];
            let LockedValue::Locked { value: Some(stored), .. } = locked else {
                if self.accept_missing(change, expired)? {
                    count = at;
                    break;
                }
                continue;
            };
            let old = routing::convert(leaf.decode_all(&stored)?, &leaf, &self.root);
            let new = if is_update { self.updated(&old, &change.new).await? } else { Row::new() };
            changes.push(Change {
                key,
                old,
                lineage: Lineage::of(&stored)?,
                externals: externals_of(&stored)?,
                new,
            });
        }
        if changes.is_empty() {
            return Ok(count);
        }
        if is_update {
            if modifier.has_triggers {
                modifier.assigns(&self.root.table, self.plan.columns.iter().copied());
            }
            modifier.update(&leaf, changes).await?;
        } else {
            modifier
                .delete(
                    &leaf,
                    changes
                        .into_iter()
                        .map(|own| Doomed { key: own.key, row: own.old, externals: own.externals })
                        .collect(),
                )
                .await?;
        }
        Ok(count)
    }

    /// Returns whether the change inserts its row again. An update that lacks what went with the row is added to `expired`.
    ///
    /// # Errors
    /// [`MISSING_ROW`], unless the row can have expired here.
    fn accept_missing(&self, change: &RowChange, expired: &mut Vec<ExpiredRow>) -> SqlResult<bool> {
        let is_update = change.operation == TriggerEvent::Update;
        if self.takes_refetched_rows {
            return Ok(is_update);
        }
        let (catalog, table) = (&self.ctx.catalog, self.root.table.oid);
        if !expiry_effects::loses_rows_to_expiry(catalog, table)
            || is_planted(PlantedBug::ExpiryStopsSubscription)
        {
            return Err(self.missing(change)?);
        }
        if !is_update {
            return Ok(false);
        }
        let new = self.new_fields(change);
        if !new.contains(&Field::Unchanged) && !expiry_effects::has_delete_actions(catalog, table) {
            return Ok(true);
        }
        let Some(key) = self.unique_key() else {
            let hint = "It may have expired here. Bringing back its dependent rows needs a published primary key.";
            return Err(self.missing(change)?.with_hint(hint));
        };
        let mut row = ExpiredRow { table, columns: Vec::new(), values: Vec::new() };
        for at in key {
            let column = &self.root.table.columns[self.plan.columns[at]];
            row.columns.push(column.name.clone());
            row.values.push(match new.get(at) {
                Some(Field::Text(text)) => datum::binary::text_of(text)?.to_owned(),
                _ => datum::text::to_string(&self.value(&new, at)?, &column.ty.ty, &self.ctx.types),
            });
        }
        expired.push(row);
        Ok(false)
    }

    /// The positions of columns that identify a row among the publisher's.
    fn unique_key(&self) -> Option<Vec<usize>> {
        if !self.is_identity_full {
            return Some(self.identity.clone());
        }
        let position = |ordinal: usize| self.plan.columns.iter().position(|own| *own == ordinal);
        let key: Option<Vec<usize>> =
            self.root.table.primary_key_ordinals().into_iter().map(position).collect();
        key.filter(|key| !key.is_empty())
    }

    /// The old row has the unchanged large values of the replica identity.
    fn new_fields<'a>(&self, change: &'a RowChange) -> Cow<'a, Tuple> {
        let mut new = Cow::Borrowed(&change.new);
        for at in &self.identity {
            if change.new.get(*at) == Some(&Field::Unchanged)
                && let Some(old) = change.old.as_ref().and_then(|old| old.get(*at))
            {
                new.to_mut()[*at] = old.clone();
            }
        }
        new
    }

    /// The keys of one or more of the first rows. `None` if a search has not found the first.
    async fn locate(&self, batch: &[&RowChange]) -> SqlResult<Option<(Arc<TableCode>, Vec<Key>)>> {
        let (mut keys, mut seen) = (Vec::new(), HashSet::new());
        for change in batch.iter().take_while(|_| !self.root.table.is_partitioned()) {
            let key = self.sought(change)?.primary_key(&self.root)?;
            let Some(key) = key.filter(|key| seen.insert(key.clone())) else { break };
            keys.push(key);
            // The next change may mean this row, under its new key.
            if change.operation == TriggerEvent::Update && change.old.is_some() {
                break;
            }
        }
        if !keys.is_empty() {
            return Ok(Some((self.root.clone(), keys)));
        }
        let sought = self.sought(batch[0])?;
        // The identity usually includes the partition key.
        if let Ok(leaf) = routing::route(
            &self.ctx,
            &self.root,
            &row_with(&self.root.table, &sought.ordinals, &sought.values),
        ) && let Some(key) = self.search(&leaf, &sought).await?
        {
            return Ok(Some((leaf, vec![key])));
        }
        for leaf in self.ctx.catalog.leaf_partitions(self.root.table.oid) {
            let leaf = self.ctx.code(leaf)?;
            if let Some(key) = self.search(&leaf, &sought).await? {
                return Ok(Some((leaf, vec![key])));
            }
        }
        Ok(None)
    }

    /// Locks a row with these values. It uses the index that begins with most of the columns.
    async fn search(&self, leaf: &Arc<TableCode>, sought: &Sought) -> SqlResult<Option<Key>> {
        let (ctx, in_leaf) = (&self.ctx, self.root.table.ordinals_in(&leaf.table));
        let sought = Sought {
            ordinals: sought.ordinals.iter().map(|at| in_leaf[*at]).collect(),
            values: sought.values.clone(),
        };
        let usable = leaf
            .indexes
            .iter()
            .enumerate()
            .filter(|(_, index)| index.is_public() && index.predicate.is_none());
        let best = usable
            .map(|(at, index)| (at, sought.prefix(&index.ordinals)))
            .max_by_key(|(_, prefix)| prefix.len());
        let (of_rows, now) =
            (sought.prefix(&leaf.table.row_key_ordinals()), ctx.read_at_now().await?);
        let mut cursor = match best.filter(|(_, prefix)| prefix.len() > of_rows.len()) {
            Some((index, prefix)) => Cursor::by_index_prefix(leaf, index, &prefix, now)?,
            None => Cursor::by_key_prefix(leaf, &of_rows, now)?,
        };
        let matches = |row: &[Datum]| {
            sought.ordinals.iter().zip(&sought.values).all(|(at, value)| {
                match self.is_identity_full {
                    true => is_identical(&row[*at], value),
                    false => is_same(&leaf.table.columns[*at].ty.ty, &row[*at], value),
                }
            })
        };
        while let Some(page) = cursor.next(ctx, &sought.ordinals, usize::MAX).await? {
            ctx.check_cancel()?;
            tokio::task::yield_now().await;
            for found in page {
                if matches(&found.row)
                    && let [LockedValue::Locked { value: Some(stored), .. }] = &ctx
                        .txn
                        .lock(
                            std::slice::from_ref(&found.key),
                            LockMode::NoKeyExclusive,
                            ctx.wait(),
                        )
                        .await?[..]
                {
                    let mut row = leaf.decode(stored, &sought.ordinals)?;
                    ctx.locked_values().fetch_row(&mut row, Needs::all).await?;
                    if matches(&row) {
                        return Ok(Some(found.key));
                    }
                }
            }
        }
        Ok(None)
    }

    async fn updated(&self, old: &Row, fields: &Tuple) -> SqlResult<Row> {
        let (mut new, values) = (old.clone(), self.values(fields)?);
        for (ordinal, field) in self.plan.columns.iter().zip(fields) {
            if *field != Field::Unchanged {
                let assigned = std::slice::from_ref(&self.plan.project[*ordinal]);
                new[*ordinal] = super::project(assigned, &values, &self.ctx).await?.remove(0);
            }
        }
        Ok(new)
    }

    fn sought(&self, change: &RowChange) -> SqlResult<Sought> {
        let fields = change.old.as_ref().unwrap_or(&change.new);
        if self.identity.is_empty() && !(self.is_identity_full && fields.is_empty())
            || self.identity.iter().any(|at| fields.get(*at) == Some(&Field::Unchanged))
        {
            return Err(SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "the publisher has not sent the replica identity of a row",
            ));
        }
        let values =
            self.identity.iter().map(|at| self.value(fields, *at)).collect::<SqlResult<_>>()?;
        Ok(Sought {
            ordinals: self.identity.iter().map(|at| self.plan.columns[*at]).collect(),
            values,
        })
    }

    fn values(&self, fields: &Tuple) -> SqlResult<Row> {
        (0..self.plan.columns.len()).map(|at| self.value(fields, at)).collect()
    }

    fn value(&self, fields: &Tuple, at: usize) -> SqlResult<Datum> {
        let ty = &self.root.table.columns[self.plan.columns[at]].ty;
        Ok(match fields.get(at) {
            None => {
                return Err(SqlError::new(
                    sqlstate::PROTOCOL_VIOLATION,
                    "the publisher has sent a row with too few columns",
                ));
            }
            Some(Field::Null | Field::Unchanged) => Datum::Null,
            Some(Field::Text(text)) => {
                expr::cast::parse_input(ty, datum::binary::text_of(text)?, &self.ctx.eval())?
            }
            Some(Field::Binary(bytes)) => datum::binary::decode(ty, bytes)?,
        })
    }

    fn missing(&self, change: &RowChange) -> SqlResult<SqlError> {
        let Sought { ordinals, values } = self.sought(change)?;
        let shown = ordinals.iter().map(|at| &self.root.table.columns[*at]).zip(&values).map(
            |(column, value)| match value {
                Datum::Null => format!("{} is null", column.name),
                value => format!(
                    "{} = {:.64}",
                    column.name,
                    datum::text::to_string(value, &column.ty.ty, &self.ctx.types)
                ),
            },
        );
        let verb = if change.operation == TriggerEvent::Update { "updated" } else { "deleted" };
        let message =
            format!("could not find the row to be {verb} in table \"{}\"", self.root.table.name);
        Ok(SqlError::new(MISSING_ROW, message)
            .with_detail(format!("Its replica identity is {}.", Vec::from_iter(shown).join(", "))))
    }
}

impl Sought {
    /// Its values for the leading columns of a key, up to the first that it lacks or that is NULL.
    fn prefix(&self, key: &[usize]) -> Row {
        let value =
            |ordinal: &usize| self.values.get(self.ordinals.iter().position(|own| own == ordinal)?);
        key.iter()
            .map_while(|ordinal| value(ordinal).filter(|own| !own.is_null()))
            .cloned()
            .collect()
    }

    fn primary_key(&self, code: &TableCode) -> SqlResult<Option<Key>> {
        let key = code.table.row_key_ordinals();
        let values = self.prefix(&key);
        (!key.is_empty() && values.len() == key.len())
            .then(|| code.row_keys.of_values(&values))
            .transpose()
    }
}

/// Rows without a key may differ only in values that compare as equal, such as 1.0 and 1.00, or in types without equality.
fn is_identical(a: &Datum, b: &Datum) -> bool {
    let [a, b] = [a, b].map(|value| {
        let mut bytes = Vec::new();
        (!value.is_null()).then(|| datum::codec::write_datum(value, &mut bytes)).map(|()| bytes)
    });
    a == b
}
