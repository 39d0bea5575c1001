//! COPY: rows in and out as text, csv or binary.
//!
//! ```text
//! in    bytes ─▶ copy_format::Records ─▶ values ─▶ defaults ─▶ write::Modifier, a batch at a time
//! out   query ─▶ RowStream ─▶ copy_format::Encoder ─▶ bytes
//! ```
//!
//! Memory is bounded by one batch and one record, plus what the key-value transaction buffers: a
//! COPY is one transaction. The context of an error names the line that caused it, or the lines of
//! the batch if no single row did.
//!
//! What it does not do: files and programs on the server (0A000).

mod fields;
mod transfer;

pub use copy_format::Encoder;
pub use transfer::{CopyChunk, CopyFormat, CopyIn, CopyOut};

use crate::dispatch::{Produced, run_rows};
use crate::execution::ExecContext;
use crate::projection::{passes, project};
use crate::stream::RowStream;
use crate::table_code::TableCode;
use crate::write::lines::{self, KeyLines};
use crate::write::{Effects, Modifier, Rules, Writer, volatile};
use catalog::rows::Lineage;
use copy_format::{CopyOptions, Records, excerpt};
use datum::{ColumnType, Datum};
use expr::Expr;
use fields::Skipped;
use futures::FutureExt;
use plan::{CopyDirection, CopyFrom, CopyPlan};
use sql_base::Row;
use sql_base::memory::row_bytes;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use syntax::options::CopyTarget;
use syntax::schema::TriggerEvent;
use transfer::CopyOutStage;

/// Bytes of rows that are written with one round of locks.
const BATCH_BYTES: usize = 16 << 20;

pub struct CopyInState {
    ctx: Arc<ExecContext>,
    /// Says what to do with each row.
    plan: Arc<CopyFrom>,
    code: Arc<TableCode>,
    records: Records,
    types: Vec<ColumnType>,
    /// Some fields name objects, as `regclass` does.
    has_names: bool,
    /// A record has all columns of the row, in their order.
    is_whole_row: bool,
    batch: Vec<Row>,
    /// The line of each row in `batch`.
    batch_lines: Vec<u64>,
    batch_bytes: usize,
    /// `None` until the BEFORE statement triggers have fired.
    batch_rows: Option<usize>,
    unconfirmed: KeyLines,
    effects: Effects,
    rows: u64,
    skipped: Skipped,
    binary: bool,
    /// The COPY is its own transaction.
    alone: bool,
    /// A snapshot that is read afterwards may have rows in the places of the new ones, which then have to be found.
    may_displace: bool,
    /// Of rows that are loaded: the transaction may have deleted others in their places.
    lineage: Lineage,
}

pub fn begin_in(
    plan: &CopyPlan,
    ctx: Arc<ExecContext>,
    alone: bool,
    is_new_table: bool,
) -> SqlResult<CopyIn> {
    client_only(&plan.target)?;
    let CopyDirection::From(from) = &plan.direction else {
        return Err(SqlError::internal("COPY TO does not read"));
    };
    let columns = from.columns.iter().map(|ordinal| &from.table.columns[*ordinal]);
    let names: Vec<String> = columns.clone().map(|c| c.name.clone()).collect();
    let types: Vec<ColumnType> = columns.map(|c| c.ty.clone()).collect();
    let format = format_of(plan.options.format);
    let code = ctx.code(&from.table)?;
    let mut may_replace = false;
    for leaf in ctx.catalog.leaf_partitions(from.table.oid) {
        let keys = &ctx.code(leaf)?.row_keys;
        may_replace |= !keys.is_hidden() && ctx.txn.may_have_written(&keys.span());
    }
    let is_field =
        |(at, expr): (usize, &Expr)| matches!(expr, Expr::Column { index, .. } if *index == at);
    let is_whole_row =
        from.project.len() == types.len() && from.project.iter().enumerate().all(is_field);
    Ok(CopyIn {
        format,
        columns: names.len(),
        state: CopyInState {
            records: Records::new(options_of(plan, &ctx), names),
            has_names: types.iter().any(|ty| ty.ty.contains_reg()),
            types,
            is_whole_row,
            code,
            plan: Arc::new(CopyFrom::clone(from)),
            batch: Vec::new(),
            batch_lines: Vec::new(),
            batch_bytes: 0,
            batch_rows: None,
            unconfirmed: KeyLines::default(),
            effects: Effects::default(),
            rows: 0,
            skipped: Skipped::new(&plan.options),
            binary: format == CopyFormat::Binary,
            alone,
            may_displace: ctx.displaced.is_some() && !alone && !is_new_table,
            lineage: if may_replace { Lineage::born_in(ctx.txn.id()) } else { Lineage::default() },
            ctx,
        },
    })
}

impl CopyInState {
    pub fn is_alone(&self) -> bool {
        self.alone
    }

    pub fn ctx(&self) -> &ExecContext {
        &self.ctx
    }

    /// The CONTEXT line.
    pub fn context(&self) -> String {
        lines::context(&self.code.table.name, self.records.line())
    }

    pub async fn write(&mut self, chunk: core_domain::Value) -> SqlResult<()> {
        self.records.push(chunk);
        self.drain().await
    }

    pub async fn finish(&mut self) -> SqlResult<u64> {
        self.records.end_input();
        self.drain().await?;
        self.flush().await?;
        let writer = Writer::new(&self.ctx, self.code.clone());
        writer.settle(&mut self.unconfirmed).await?;
        self.report_skipped();
        modifier(&self.ctx, &self.code, &self.plan, &mut self.effects).end().await?;
        std::mem::take(&mut self.effects).finish(&self.ctx).await?;
        Ok(self.rows)
    }

    /// Fires the BEFORE statement triggers, once. Returns the size of a batch.
    async fn begin(&mut self) -> SqlResult<usize> {
        if let Some(rows) = self.batch_rows {
            return Ok(rows);
        }
        let mut modifier = modifier(&self.ctx, &self.code, &self.plan, &mut self.effects);
        modifier.begin().await?;
        let plan = &self.plan;
        let defaults = plan.fields.iter().filter_map(|field| field.default.as_ref());
        let is_volatile =
            plan.project.iter().chain(&plan.filter).chain(defaults).any(volatile::may_write);
        Ok(*self.batch_rows.insert(if is_volatile { 1 } else { modifier.batch_rows() }))
    }

    async fn drain(&mut self) -> SqlResult<()> {
        let batch_rows = self.begin().await?;
        let plan = self.plan.clone();
        let from = &*plan;
        loop {
            match self.read_row(from) {
                Ok(true) => self.records.release(),
                Ok(false) => return Ok(()),
                Err(error) => {
                    // The first bad line is reported, and rows before this one are not checked yet.
                    let lines = &self.batch_lines;
                    let writer = Writer { lines, ..Writer::new(&self.ctx, self.code.clone()) };
                    writer.check(&mut self.batch, &rules(from))?;
                    return Err(error);
                }
            }
            if self.batch.len() >= batch_rows || self.batch_bytes >= BATCH_BYTES {
                self.flush().await?;
            }
        }
    }

    /// Adds the next record to the batch, unless WHERE or ON_ERROR leaves it out. `false`: there is none yet.
    fn read_row(&mut self, from: &CopyFrom) -> SqlResult<bool> {
        if !self.records.advance().map_err(|error| self.in_line(error))? {
            // PostgreSQL 18 reads such a line as a value, but psql 15 still ends its input with it.
            if self.ctx.types.version == datum::PgVersion::V18 && self.records.skips_csv_input() {
                let error = SqlError::unsupported("an unquoted line \\. within CSV data");
                return Err(self.in_line(error));
            }
            return Ok(false);
        }
        let values = match from.fields.is_empty() {
            true => Some(self.values()?),
            false => self.values_or_skip(&from.fields)?,
        };
        let Some(values) = values else { return Ok(true) };
        if !self.binary && self.records.has_byte_order_mark() {
            let warning =
                SqlError::warning("01000", "the first value begins with a byte order mark")
                    .with_hint("To leave it out, save the data as UTF-8 without one.");
            self.ctx.host.notice(warning.with_context(self.context()));
        }
        let eval = self.ctx.eval();
        let row = match self.is_whole_row {
            true => values,
            false => project(&from.project, &values, &eval).map_err(|error| self.in_line(error))?,
        };
        if passes(from.filter.as_ref(), &row, &eval).map_err(|error| self.in_line(error))? {
            self.batch_bytes += row_bytes(&row);
            self.batch.push(row);
            self.batch_lines.push(self.records.line());
        }
        Ok(true)
    }

    fn in_line(&self, error: SqlError) -> SqlError {
        match self.records.line_excerpt() {
            Some(line) => error.with_context(format!("{}: \"{line}\"", self.context())),
            None => error.with_context(self.context()),
        }
    }

    /// The fields of the current record as values.
    fn values(&self) -> SqlResult<Row> {
        let mut row = Vec::with_capacity(self.types.len());
        let mut texts = self.records.texts();
        for (i, ty) in self.types.iter().enumerate() {
            let text = texts.as_mut().and_then(Iterator::next).flatten();
            let Some(bytes) = self.records.field(i) else {
                row.push(Datum::Null);
                continue;
            };
            if self.has_names && !self.binary && ty.ty.contains_reg() {
                row.push(self.look_up(ty, bytes).map_err(|error| self.in_field(i, error))?);
                continue;
            }
            if bytes.len() >= BATCH_BYTES {
                metering::bounded(bytes.len(), || Ok::<_, SqlError>(()))?;
            }
            let value = match self.binary {
                true => (self.records.encoding().decode_binary(&ty.ty, bytes))
                    .and_then(|bytes| datum::binary::decode(ty, &bytes))
                    .map(|value| {
                        datum::tid::short::with_rows(value, &ty.ty, self.ctx.types.tids.as_deref())
                    }),
                false => text
                    .map_or_else(|| datum::binary::text_of(bytes), Ok)
                    .and_then(|text| datum::text::parse(ty, text, &self.ctx.types)),
            };
            row.push(value.map_err(|error| {
                let column = &self.records.name(i);
                let shown = match self.binary {
                    true => String::new(),
                    false => format!(": \"{}\"", excerpt(bytes)),
                };
                let error = if i == 0 { self.records.explain(error) } else { error };
                error.with_context(format!("{}, column {column}{shown}", self.context()))
            })?);
        }
        Ok(row)
    }

    /// The value of a field that names objects, as `regclass` does.
    fn look_up(&self, ty: &ColumnType, bytes: &[u8]) -> SqlResult<Datum> {
        expr::copy_names::read(ty, datum::binary::text_of(bytes)?, &self.ctx.eval())
    }

    async fn flush(&mut self) -> SqlResult<()> {
        let lines = std::mem::take(&mut self.batch_lines);
        let (Some(first), Some(last)) = (lines.first(), lines.last()) else { return Ok(()) };

        let batch = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;
        let mut modifier = modifier(&self.ctx, &self.code, &self.plan, &mut self.effects);
        modifier.lines = &lines;
        let written = match self.may_displace || self.batch_rows == Some(1) {
            true => modifier.insert(batch).boxed().await.map(|rows| rows.len()),
            false => modifier.load(batch, self.lineage, &mut self.unconfirmed).boxed().await,
        };
        let count = written.map_err(|error| match error.context {
            Some(_) => error,
            None => {
                let table = &self.code.table.name;
                error.with_context(format!("COPY {table}, lines {first} to {last}"))
            }
        })?;
        // PostgreSQL counts a row whatever its INSTEAD OF trigger returns.
        let count = if self.plan.instead { lines.len() } else { count };
        self.rows += count as u64;
        Ok(())
    }
}

fn modifier<'a>(
    ctx: &'a Arc<ExecContext>,
    code: &Arc<TableCode>,
    from: &'a CopyFrom,
    effects: &'a mut Effects,
) -> Modifier<'a> {
    let mut modifier =
        Modifier::new(ctx, code.clone(), rules(from), &[TriggerEvent::Insert], effects);
    modifier.instead = from.instead;
    modifier
}

fn rules(from: &CopyFrom) -> Rules<'_> {
    Rules { checks: &from.checks, generated: &from.generated }
}

pub(crate) async fn begin_out(plan: &CopyPlan, ctx: &Arc<ExecContext>) -> SqlResult<Box<CopyOut>> {
    client_only(&plan.target)?;
    let CopyDirection::To { query } = &plan.direction else {
        return Err(SqlError::internal("COPY FROM does not write"));
    };
    let columns = query.columns.as_deref().unwrap_or_default();
    let names: Vec<String> = columns.iter().map(|c| c.name.clone()).collect();
    let types: Vec<ColumnType> = columns.iter().map(|c| c.ty.clone()).collect();
    let rows = match run_rows(&query.plan, query.tag, ctx).await? {
        Produced::Stream(rows) => rows,
        Produced::Written(written) => RowStream::ready(written.rows).keeping(written.kept),
    };
    let has_names = types.iter().any(|ty| ty.ty.may_contain_reg());
    let mut encoder = Encoder::new(options_of(plan, ctx), names, types, (*ctx.types).clone());
    if has_names {
        let ctx = ctx.clone();
        encoder.name_objects(move |ty, oid| expr::copy_names::write(ty, oid, &ctx.eval()));
    }
    Ok(Box::new(CopyOut {
        format: format_of(plan.options.format),
        columns: columns.len(),
        rows,
        encoder,
        copied: 0,
        stage: CopyOutStage::Header,
    }))
}

fn format_of(format: copy_format::CopyFormat) -> CopyFormat {
    match format {
        copy_format::CopyFormat::Text => CopyFormat::Text,
        copy_format::CopyFormat::Csv => CopyFormat::Csv,
        copy_format::CopyFormat::Binary => CopyFormat::Binary,
    }
}

/// The plan's options with the encoding filled in. The binary format always has the client's.
fn options_of(plan: &CopyPlan, ctx: &ExecContext) -> CopyOptions {
    let named = plan.options.encoding.filter(|_| !format_of(plan.options.format).is_binary());
    let encoding = named.unwrap_or_else(|| ctx.host.effective().client_encoding);
    CopyOptions { encoding: Some(encoding), ..plan.options.clone() }
}

fn client_only(target: &CopyTarget) -> SqlResult<()> {
    match target {
        CopyTarget::Client => Ok(()),
        CopyTarget::File(_) => {
            Err(SqlError::unsupported("COPY with a file on the server")
                .with_hint("Use psql's \\copy."))
        }
        CopyTarget::Program(_) => Err(SqlError::unsupported("COPY with a program")),
    }
}
