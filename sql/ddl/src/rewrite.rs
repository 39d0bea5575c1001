//! Copies a table's rows to its new storage, converted to its new columns.
//!
//! Rows that come in the order of their new keys, as those of a dump mostly do, are written at once. The other rows and all
//! entries of ordered indexes are sorted first.

mod converter;

use crate::definitions::code_of;
use crate::loader::Loader;
use crate::sorter::Sorter;
use crate::staging::Output;
use catalog::{Catalog, IndexId, Oid};
use converter::Converter;
use core_domain::key::TABLE_KEY_HEADER;
use core_domain::{Key, ReadAt, ScanOptions, Span};
use datum::Datum;
use executor::analyze::rewritten;
use executor::execution::ExecContext;
use executor::pages::Pages;
use executor::statistics::sample::Sample;
use executor::table_code::{TableCode, TableParts};
use expr::{BoundCast, Expr, Needs, Position};
use schema_changes::Rewrite;
use schema_changes::table::column;
use sql_error::{SqlError, SqlResult};
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

/// The place among the copy's indexes where [`KeyRule::Recorded`] keeps its keys. It is dropped with the commit.
const RECORDED_KEYS: IndexId = u32::MAX - 2;

pub(crate) struct Rewriting {
    pub from: Arc<TableCode>,
    pub to: Arc<TableCode>,
    /// The ordinals of the new columns that get their defaults.
    pub added: Vec<usize>,
    pub key_rule: KeyRule,
    parts: Arc<TableParts>,
    /// Has the defaults that the new columns were added with.
    as_added: Arc<TableParts>,
    /// By the name of the column, over the old row.
    conversions: Vec<(String, Expr)>,
}

/// How an online rewrite finds the copy of a row again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyRule {
    /// Neither table has a primary key.
    SameRowId,
    /// The new key is an immutable function of the old row.
    Computed,
    /// The new key is stored under the old one.
    Recorded,
}

impl Rewriting {
    pub fn new(
        rewrite: &Rewrite,
        old: &Catalog,
        conversions: &HashMap<Oid, Vec<(String, Expr)>>,
        ctx: &ExecContext,
    ) -> SqlResult<Self> {
        let to = code_of(rewrite.table, ctx)?;
        let old_table = old.table(rewrite.table).ok_or_else(|| {
            SqlError::internal(format!("table {} was not there before", rewrite.table))
        })?;
        // Not through the cache: it holds one version per table, the new one.
        let from = Arc::new(TableCode::new(old_table, old)?);
        let parts = to.parts(&ctx.catalog)?;
        let as_added = parts_as_added(rewrite, &ctx.catalog)?.unwrap_or_else(|| parts.clone());
        let declared = conversions.get(&rewrite.table).into_iter().flatten().cloned();
        let conversions = redefinitions(&from, &to).into_iter().chain(declared).collect();
        let (added, key_rule) = (Vec::new(), KeyRule::Recorded);
        let mut own = Self { from, to, added, key_rule, parts, as_added, conversions };
        own.added = (0..own.to.width()).filter(|at| own.origin(*at).is_none()).collect();
        own.key_rule = own.choose_key_rule();
        Ok(own)
    }

    pub fn converter(&self) -> Converter<'_> {
        Converter::new(self)
    }

    pub fn calls_routine(&self) -> bool {
        self.expressions().any(Expr::calls_routine)
    }

    pub fn is_volatile(&self) -> bool {
        self.expressions().any(Expr::is_volatile)
    }

    fn expressions(&self) -> impl Iterator<Item = &Expr> {
        let defaults = self.added.iter().map(|at| &self.as_added.defaults[*at]);
        let conversions = self.conversions.iter().map(|(_, expr)| expr);
        let generated = self.parts.generated.iter().map(|(_, expr)| expr);
        let checks = self.parts.checks.iter().map(|check| &check.expr);
        defaults.chain(conversions).chain(generated).chain(checks)
    }

    /// # Errors
    /// 23502, 23505, 23514, and those of the expressions.
    pub async fn copy_all(&self, output: &mut Output, ctx: &Arc<ExecContext>) -> SqlResult<()> {
        let shared = ctx.host.shared();
        let _sampling = shared.statistics.activity.sampling(self.from.table.id);
        let (unread, mut sample) = match output.resume(ctx).await? {
            Some(unread) => (unread, self.sample_staged(ctx).await?),
            None => {
                let sample = Sample::new(self.to.table.clone(), shared.kv.now().await?);
                (vec![self.from.row_keys.span()], sample)
            }
        };
        let mut pages = Pages::of_spans(&self.from, unread, ctx)?;
        loop {
            let (bytes_max, writer) = (output.bytes_left(), output.writer(ctx).await?);
            let (bytes, rest) =
                self.copy_batch(&mut pages, bytes_max, &mut sample, &writer).await?;
            output.advance(bytes, rest.as_slice(), ctx).await?;
            if rest.is_none() {
                return self.finish(sample, ctx);
            }
        }
    }

    /// In place of [`copy_all`](Self::copy_all), if an earlier attempt has staged all rows.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn adopt(&self, ctx: &ExecContext) -> SqlResult<()> {
        self.finish(self.sample_staged(ctx).await?, ctx)
    }

    /// Copies pages until they have had `bytes_max`. Returns their bytes, and the rows after them if it has stopped early.
    async fn copy_batch(
        &self,
        pages: &mut Pages,
        bytes_max: usize,
        sample: &mut Sample,
        ctx: &Arc<ExecContext>,
    ) -> SqlResult<(usize, Option<Span>)> {
        let (Self { from, to, .. }, mut converter) = (self, self.converter());
        // The statement has chosen the conversions and the new defaults, and the table's owner all other expressions.
        let as_owner = ctx.maintaining(to.table.oid);
        let (mut loader, mut sorter) = (Loader::new(to, ctx), Sorter::new(1));
        let [mut key, mut value, mut entry, mut last]: [Vec<u8>; 4] = Default::default();
        let (records_keys, mut bytes, mut rest) = (self.records_keys(ctx), 0, None);
        while rest.is_none()
            && let Some(mut hits) = pages.next().await?
        {
            ctx.note_work(hits.left(), hits.bytes()).await?;
            let (mut row_ids, by_owner) =
                (self.new_row_ids(hits.left(), ctx).await?, as_owner.eval());
            while hits.prepare(from, None, ctx.locked_values(), Needs::all).await? {
                while let Some(hit) = hits.take(from)? {
                    converter.convert(&hit, None, (ctx, &as_owner), &mut value).await?;
                    sample.offer(&value)?;
                    converter.write_key(&hit, row_ids.next(), &mut key)?;
                    for index in &to.indexes {
                        let push = |key: &[u8], value: &[u8]| sorter.push(key, value);
                        index.lend_entry((&key, converter.row()), &by_owner, &mut entry, push)?;
                    }
                    if records_keys {
                        sorter.push(&self.record_key(hit.stored_key()), &key);
                    }
                    if key > last {
                        loader.push(&key, &value);
                        std::mem::swap(&mut key, &mut last);
                    } else {
                        sorter.push(&key, &value);
                    }
                    bytes += hit.stored_bytes();
                    if bytes >= bytes_max {
                        let after = Key::from(hit.stored_key()).next();
                        rest = Some(Span::new(after, from.row_keys.span().end));
                    }
                    if loader.is_full() {
                        loader.write_chunk().await?;
                    }
                    if !sorter.make_room() {
                        let full = std::mem::replace(&mut sorter, Sorter::new(1));
                        loader.merge(full.finish()).await?;
                    }
                }
            }
        }
        loader.merge(sorter.finish()).await?;
        loader.finish().await.map(|()| (bytes, rest))
    }

    /// A sample of the rows that earlier attempts have committed to the copy.
    async fn sample_staged(&self, ctx: &ExecContext) -> SqlResult<Sample> {
        let now = ctx.host.shared().kv.now().await?;
        let mut sample = Sample::new(self.to.table.clone(), now);
        let mut rest = Some(self.to.row_keys.span());
        while let Some(span) = rest {
            let options = ScanOptions { read_at: ReadAt::Sample(now), ..ScanOptions::default() };
            let page = ctx.txn.scan_spans(std::slice::from_ref(&span), options, None).await?;
            ctx.note_work(0, page.rows.bytes()).await?;
            rest = sample.offer_page(page, span)?;
        }
        Ok(sample)
    }

    fn records_keys(&self, ctx: &ExecContext) -> bool {
        self.key_rule == KeyRule::Recorded && ctx.newest() != ReadAt::Latest
    }

    fn finish(&self, sample: Sample, ctx: &ExecContext) -> SqlResult<()> {
        if self.records_keys(ctx) {
            ctx.txn.drop_span(&Span::prefix(Key::index_prefix(self.to.table.id, RECORDED_KEYS)))?;
        }
        rewritten::analyze(&self.to, self.from.table.id, sample, ctx)
    }

    /// Empty unless the table loses its primary key.
    pub async fn new_row_ids(&self, count: usize, ctx: &ExecContext) -> SqlResult<Range<i64>> {
        let table = &self.to.table;
        if !self.to.row_keys.is_hidden() || self.key_rule == KeyRule::SameRowId {
            return Ok(0..0);
        }
        let source = ctx.host.row_id_source(table);
        ctx.host.shared().numbers.row_ids(count, table.row_id_min, source).await
    }

    /// Where [`KeyRule::Recorded`] keeps the new key of the row under `old`.
    pub fn record_key(&self, old: &[u8]) -> Vec<u8> {
        let prefix = Key::index_prefix(self.to.table.id, RECORDED_KEYS);
        [prefix.as_slice(), &old[TABLE_KEY_HEADER..]].concat()
    }

    /// The key of the copy of an old row, unless it is [`KeyRule::Recorded`].
    pub async fn key_of(&self, key: &Key, stored: &[u8], ctx: &ExecContext) -> SqlResult<Key> {
        if self.key_rule == KeyRule::SameRowId {
            return Ok(self.with_same_suffix(key.as_slice()).into());
        }
        let mut row = vec![Datum::Null; self.to.width()];
        for at in self.to.row_keys.keys().ordinals() {
            let origin = self.origin(at).ok_or_else(|| SqlError::internal("a key is new"))?;
            let columns = match origin {
                Origin::Column(old) => vec![old],
                Origin::Conversion(expr) => expr.columns(),
            };
            let mut old = self.from.decode(stored, &columns)?;
            ctx.values_at(ctx.newest()).fetch_row(&mut old, Needs::all).await?;
            row[at] = match origin {
                Origin::Column(ordinal) => old.swap_remove(ordinal),
                Origin::Conversion(expr) => expr.eval(&old, &ctx.eval())?,
            };
        }
        self.to.row_keys.of_row(&row)
    }

    fn with_same_suffix(&self, old: &[u8]) -> Vec<u8> {
        let prefix = Key::index_prefix(self.to.table.id, catalog::table::ROWS_INDEX);
        [prefix.as_slice(), &old[TABLE_KEY_HEADER..]].concat()
    }

    /// `None` for a column that gets its default.
    fn origin(&self, ordinal: usize) -> Option<Origin<'_>> {
        let column = &self.to.table.columns[ordinal];
        match self.conversions.iter().rfind(|(name, _)| *name == column.name) {
            Some((_, expr)) => Some(Origin::Conversion(expr)),
            None => self.from.table.ordinal(column.id).map(Origin::Column),
        }
    }

    fn choose_key_rule(&self) -> KeyRule {
        let is_repeatable = |at: usize| {
            self.parts.generated.iter().all(|(generated, _)| *generated != at)
                && self.origin(at).is_some_and(|origin| match origin {
                    Origin::Column(_) => true,
                    Origin::Conversion(expr) => expr.counts_as_immutable() && !expr.calls_routine(),
                })
        };
        match (self.from.row_keys.is_hidden(), self.to.row_keys.is_hidden()) {
            (true, true) => KeyRule::SameRowId,
            (_, false) if self.to.row_keys.keys().ordinals().all(is_repeatable) => {
                KeyRule::Computed
            }
            _ => KeyRule::Recorded,
        }
    }
}

/// Where a column of the copy gets its value.
#[derive(Clone, Copy)]
enum Origin<'a> {
    /// By its old ordinal.
    Column(usize),
    Conversion(&'a Expr),
}

/// Conversions for the columns whose composite types have other fields now.
fn redefinitions(from: &TableCode, to: &TableCode) -> Vec<(String, Expr)> {
    let mut conversions = Vec::new();
    for column in &to.table.columns {
        let Some(ordinal) = from.table.ordinal(column.id) else { continue };
        let old = &from.table.columns[ordinal].ty;
        if column.ty.ty.is_altered_from(&old.ty) {
            let cast = Arc::new(BoundCast::redefinition(old, column.ty.ty.clone()));
            let arg = Box::new(Expr::column(ordinal, old.clone()));
            let value = Expr::Cast { cast, arg, position: Position(None) };
            conversions.push((column.name.clone(), value));
        }
    }
    conversions
}

/// The table's expressions with the defaults that its new columns were added with. `None` if they still have those.
fn parts_as_added(rewrite: &Rewrite, catalog: &Catalog) -> SqlResult<Option<Arc<TableParts>>> {
    let Some(catalog) = column::with_added_defaults(catalog, rewrite) else { return Ok(None) };
    let table = catalog.table(rewrite.table);
    table.map(|table| TableCode::new(table, &catalog)?.parts(&catalog)).transpose()
}
