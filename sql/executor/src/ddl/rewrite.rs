//! Copies a table's rows to its new storage, converted to its new columns.
//!
//! A value is decoded only if a key, an index or an expression needs it. Rows that come in the order of their new keys, as those of a
//! dump mostly do, are written at once. The other rows and all index entries are sorted first.

use super::data::{contains_nulls, violated};
use super::loader::Loader;
use super::pages::Pages;
use super::sorter::Sorter;
use super::{code_of, index_build};
use crate::analyze::rewritten;
use crate::execution::ExecContext;
use crate::hits::Hit;
use crate::statistics::sample::Sample;
use crate::table_code::{TableCode, TableParts};
use crate::write::large_values::{is_large, store};
use catalog::Catalog;
use catalog::rows::{Lineage, RowView};
use datum::Datum;
use expr::{BoundCast, EvalContext, Expr, Needs, Position};
use plan::Check;
use schema_changes::Rewrite;
use schema_changes::table::column;
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// Makes new rows of old ones.
struct Converter<'a> {
    from: &'a TableCode,
    to: &'a TableCode,
    /// For each new column.
    sources: Vec<Source<'a>>,
    generated: &'a [(usize, Expr)],
    checks: Vec<&'a Check>,
    /// The old row, with only the columns that conversions read.
    old: Row,
    old_ordinals: BTreeSet<usize>,
    /// The new row, without the columns that are copied as bytes.
    row: Row,
    is_copied: Vec<bool>,
}

#[derive(Clone, Copy)]
enum Source<'a> {
    /// An expression over the old row, or a default.
    Computed(&'a Expr),
    /// By its old ordinal.
    Decoded(usize),
    Copied(usize),
}

pub(super) async fn rewrite(
    rewrite: &Rewrite,
    old: &Arc<Catalog>,
    conversions: &HashMap<u32, Vec<(String, Expr)>>,
    ctx: &Arc<ExecContext>,
) -> SqlResult<()> {
    let code = code_of(rewrite.table, ctx)?;
    let old_table = old.table(rewrite.table).ok_or_else(|| {
        SqlError::internal(format!("table {} was not there before", rewrite.table))
    })?;
    // Not through the cache: it holds one version per table, the new one.
    let from = Arc::new(TableCode::new(old_table, old)?);
    let parts = code.parts(&ctx.catalog)?;
    let as_added = parts_as_added(rewrite, &ctx.catalog)?;
    let defaults = &as_added.as_ref().unwrap_or(&parts).defaults;
    let declared = conversions.get(&rewrite.table).into_iter().flatten().cloned();
    let conversions: Vec<_> = redefinitions(&from, &code).into_iter().chain(declared).collect();
    let mut converter = Converter::new(&from, &code, &parts, defaults, &conversions);
    // The statement has chosen the conversions and the new defaults, and the table's owner all other expressions.
    let as_owner = ctx.maintaining(rewrite.table);
    let (mut loader, mut sorter) = (Loader::new(&code, ctx), Sorter::new(1));
    let [mut key, mut value, mut entry, mut last]: [Vec<u8>; 4] = Default::default();
    let shared = ctx.host.shared();
    let _sampling = shared.statistics.activity.sampling(old_table.id);
    let mut sample = Sample::new(code.table.clone(), shared.kv.now().await?);
    let lineage = Lineage { xmin: Some(ctx.xmin()), ..Lineage::default() };
    let mut pages = Pages::open(&from, ctx)?;
    while let Some(mut hits) = pages.next().await? {
        ctx.check_cancel()?;
        let mut row_ids = match code.row_keys.is_hidden() {
            true => {
                shared
                    .numbers
                    .row_ids(
                        hits.left(),
                        code.table.row_id_min,
                        ctx.host.row_id_source(&code.table),
                    )
                    .await?
            }
            false => 0..0,
        };
        let (eval, by_owner) = (ctx.eval(), as_owner.eval());
        while hits.prepare(&from, None, ctx.locked_values(), Needs::all).await? {
            while let Some(hit) = hits.take(&from)? {
                let stored =
                    hit.row().ok_or_else(|| SqlError::internal("a rewrite has read no row"))?;
                converter.convert((&hit, stored), &eval, &by_owner)?;
                let with_pointers = match is_large(&converter.row) {
                    true => Some(Box::pin(store(ctx, &code, &converter.row)).await?),
                    false => None,
                };
                converter.encode(
                    stored,
                    with_pointers.as_ref().unwrap_or(&converter.row),
                    lineage,
                    &mut value,
                )?;
                sample.offer(&value)?;
                match row_ids.next() {
                    Some(id) => code.row_keys.hidden(id).as_slice().clone_into(&mut key),
                    None => code.row_keys.write_of_row(&converter.row, &mut key)?,
                }
                for index in &code.indexes {
                    let push = |key: &[u8], value: &[u8]| sorter.push(key, value);
                    index.lend_entry((&key, &converter.row), &by_owner, &mut entry, push)?;
                }
                if key > last {
                    loader.push(&key, &value);
                    std::mem::swap(&mut key, &mut last);
                } else {
                    sorter.push(&key, &value);
                }
                if loader.is_full() {
                    loader.write_chunk().await?;
                }
                if !sorter.make_room() {
                    loader.merge(std::mem::replace(&mut sorter, Sorter::new(1)).finish()).await?;
                }
            }
        }
    }
    loader.merge(sorter.finish()).await?;
    loader.finish().await?;
    rewritten::analyze(&code, old_table.id, sample, ctx)?;
    index_build::fill_inverted(rewrite.table, &as_owner).await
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

impl<'a> Converter<'a> {
    fn new(
        from: &'a TableCode,
        to: &'a TableCode,
        parts: &'a TableParts,
        defaults: &'a [Expr],
        conversions: &'a [(String, Expr)],
    ) -> Self {
        // Those that held before. Those of domains have no name.
        let holds = |check: &&Check| {
            to.table.constraint_named(&check.name).is_none_or(|constraint| constraint.validated)
        };
        let checks: Vec<&Check> = parts.checks.iter().filter(holds).collect();
        let mut needed: BTreeSet<usize> = to.row_keys.keys().ordinals().collect();
        needed.extend(to.indexes.iter().flat_map(|index| index.columns()));
        needed.extend(checks.iter().flat_map(|check| check.expr.columns()));
        for (ordinal, expr) in &parts.generated {
            needed.extend(expr.columns().into_iter().chain([*ordinal]));
        }
        let (mut sources, mut old_ordinals) = (Vec::new(), BTreeSet::new());
        for (ordinal, column) in to.table.columns.iter().enumerate() {
            let conversion = conversions.iter().rfind(|(name, _)| *name == column.name);
            old_ordinals.extend(conversion.iter().flat_map(|(_, expr)| expr.columns()));
            sources.push(match (conversion, from.table.ordinal(column.id)) {
                (Some((_, expr)), _) => Source::Computed(expr),
                (None, None) => Source::Computed(&defaults[ordinal]),
                (None, Some(old)) if needed.contains(&ordinal) => Source::Decoded(old),
                (None, Some(old)) => Source::Copied(old),
            });
        }
        Self {
            from,
            to,
            sources,
            generated: &parts.generated,
            checks,
            old: vec![Datum::Null; from.width()],
            old_ordinals,
            row: vec![Datum::Null; to.width()],
            is_copied: vec![false; to.width()],
        }
    }

    /// Fills `row`.
    ///
    /// # Errors
    /// 23502, 23514, and those of the expressions.
    fn convert(
        &mut self,
        (hit, stored): (&Hit<'_>, &RowView<'_>),
        eval: &EvalContext<'_>,
        by_owner: &EvalContext<'_>,
    ) -> SqlResult<()> {
        let Self { from, to, row, is_copied, .. } = self;
        for ordinal in &self.old_ordinals {
            self.old[*ordinal] = hit.column(stored, *ordinal)?;
        }
        for (ordinal, source) in self.sources.iter().enumerate() {
            is_copied[ordinal] =
                matches!(*source, Source::Copied(old) if from.stored(stored, old)?.is_some());
            row[ordinal] = match *source {
                Source::Computed(expr) => expr.eval(&self.old, eval)?,
                Source::Copied(_) if is_copied[ordinal] => Datum::Null,
                Source::Decoded(old) | Source::Copied(old) => hit.column(stored, old)?,
            };
        }
        for (ordinal, expr) in self.generated {
            row[*ordinal] = expr.eval(row, by_owner)?;
        }
        let is_null = |ordinal: usize| !is_copied[ordinal] && row[ordinal].is_null();
        if let Some(at) = (0..row.len()).find(|at| to.table.columns[*at].not_null && is_null(*at)) {
            return Err(contains_nulls(to, at));
        }
        for check in &self.checks {
            if matches!(check.expr.eval(row, by_owner)?, Datum::Bool(false)) {
                return Err(violated(to, &check.name));
            }
        }
        Ok(())
    }

    /// Replaces the contents of `value` by the new row as it is stored. `row` has the columns that are not copied.
    fn encode(
        &self,
        stored: &RowView<'_>,
        row: &[Datum],
        lineage: Lineage,
        value: &mut Vec<u8>,
    ) -> SqlResult<()> {
        let Self { to, is_copied, .. } = self;
        value.clear();
        let is_whole = to.encoder.append_changed(stored, |at| !is_copied[at], row, lineage, value);
        is_whole.then_some(()).ok_or_else(|| {
            SqlError::new(
                sqlstate::DATA_CORRUPTED,
                format!("a row of table {} is damaged", to.table.name),
            )
        })
    }
}
