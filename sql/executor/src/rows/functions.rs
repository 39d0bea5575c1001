//! Rows that come from no table: VALUES, system relations, and set-returning functions in the select list and in FROM.

use crate::calls;
use crate::execution::{BATCH_ROWS, Batch, Input, Operator, QueryContext};
use async_trait::async_trait;
use datum::{Datum, SqlType};
use expr::{Expr, Integers};
use plan::{ProjectItem, SetCall, TableFunctionCall, TableFunctionSource};
use sql_base::Row;
use sql_base::memory::{Kept, batch_bytes_max, row_bytes};
use sql_base::sharing::set_bytes;
use sql_error::SqlResult;
use std::sync::Arc;

pub(super) struct Values {
    rows: Arc<[Vec<Expr>]>,
    given: usize,
}

impl Values {
    pub fn new(rows: &Arc<[Vec<Expr>]>) -> Self {
        Self { rows: rows.clone(), given: 0 }
    }
}

#[async_trait]
impl Operator for Values {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while rows.len() < wanted.min(BATCH_ROWS)
            && bytes < batch_bytes_max()
            && let Some(exprs) = self.rows.get(self.given)
        {
            let row = calls::project(exprs, &[], &context.eval.borrow(), &context.exec).await?;
            bytes += row_bytes(&row);
            rows.push(row);
            self.given += 1;
        }
        Ok((!rows.is_empty()).then_some(rows))
    }
}

pub(super) struct Functions {
    /// `None` once they are called.
    functions: Option<Arc<[TableFunctionCall]>>,
    ordinality: bool,
    /// A lone integer `generate_series`, which need not be in memory.
    series: Option<Integers>,
    kept: Kept,
}

impl Functions {
    pub fn new(functions: &Arc<[TableFunctionCall]>, ordinality: bool) -> Self {
        Self { functions: Some(functions.clone()), ordinality, series: None, kept: Kept::new() }
    }
}

#[async_trait]
impl Operator for Functions {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        match self.functions.take().as_deref() {
            Some([TableFunctionCall { source: TableFunctionSource::Set(call), .. }])
                if !self.ordinality && is_series(call) =>
            {
                self.series = series(call, &[], context).await?;
            }
            Some(functions) => {
                let rows = table_function(functions, self.ordinality, context).await?;
                self.kept.bytes(set_bytes(&rows))?;
                return Ok(Some(rows));
            }
            None => {}
        }
        let numbers = self.series.iter_mut().flatten().take(wanted.min(BATCH_ROWS));
        let rows = numbers.map(|number| Ok(vec![number?])).collect::<SqlResult<Vec<Row>>>()?;
        Ok((!rows.is_empty()).then_some(rows))
    }
}

pub(super) struct ProjectSet {
    input: Input,
    items: Arc<[ProjectItem]>,
    pending: std::vec::IntoIter<Row>,
    /// The position of its only set, if that is an integer `generate_series`.
    series_at: Option<usize>,
    /// The other items for the current input row, and the rest of its series.
    current: Option<(Row, Integers)>,
    /// Counts the last batch.
    kept: Kept,
}

impl ProjectSet {
    pub fn new(input: Input, items: &Arc<[ProjectItem]>) -> Self {
        let mut sets =
            items.iter().enumerate().filter(|(_, item)| matches!(item, ProjectItem::Set(_)));
        let series_at = match (sets.next(), sets.next()) {
            (Some((at, ProjectItem::Set(call))), None) if is_series(call) => Some(at),
            _ => None,
        };
        let (items, pending) = (items.clone(), Vec::new().into_iter());
        Self { input, items, pending, series_at, current: None, kept: Kept::new() }
    }

    async fn begin_series(&mut self, row: &[Datum], context: &QueryContext) -> SqlResult<()> {
        let (mut others, mut numbers) = (Vec::with_capacity(self.items.len()), None);
        for item in self.items.iter() {
            others.push(match item {
                ProjectItem::Scalar(expr) => {
                    calls::evaluate(expr, row, &context.eval.borrow(), &context.exec).await?
                }
                ProjectItem::Set(call) => {
                    numbers = series(call, row, context).await?;
                    Datum::Null
                }
            });
        }
        self.current = numbers.map(|numbers| (others, numbers));
        Ok(())
    }
}

#[async_trait]
impl Operator for ProjectSet {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        if self.pending.len() == 0 && self.current.is_none() {
            let Some(rows) = self.input.next(context, wanted).await? else { return Ok(None) };
            self.pending = rows.into_iter();
        }
        self.kept.give_back();
        let mut out = Vec::new();
        while out.len() < wanted.min(BATCH_ROWS) && self.kept.counted() < batch_bytes_max() {
            if let (Some((others, numbers)), Some(at)) = (&mut self.current, self.series_at)
                && let Some(number) = numbers.next()
            {
                others[at] = number?;
                self.kept.bytes(row_bytes(others))?;
                out.push(others.clone());
                continue;
            }
            self.current = None;
            match (self.pending.next(), self.series_at) {
                (None, _) => break,
                (Some(row), Some(_)) => self.begin_series(&row, context).await?,
                (Some(row), None) => {
                    out.append(&mut project_set(vec![row], &self.items, context, &self.kept).await?)
                }
            }
        }
        Ok(Some(out))
    }
}

/// Whether it is an integer `generate_series`, whose rows need not be in memory.
fn is_series(call: &SetCall) -> bool {
    call.function.def.name == "generate_series"
        && call.function.routine.is_none()
        && matches!(call.ty.ty, SqlType::Int4 | SqlType::Int8)
}

/// `None` if an argument is NULL.
async fn series(
    call: &SetCall,
    row: &[Datum],
    context: &QueryContext,
) -> SqlResult<Option<Integers>> {
    let arguments = calls::project(&call.args, row, &context.eval.borrow(), &context.exec).await?;
    let is_defined = !arguments.iter().any(Datum::is_null);
    is_defined.then(|| Integers::new(&arguments, &call.ty.ty)).transpose()
}

async fn call(call: &SetCall, row: &[Datum], context: &QueryContext) -> SqlResult<Vec<Row>> {
    let eval = context.eval.borrow();
    let arguments = calls::project(&call.args, row, &eval, &context.exec).await?;
    calls::set(&call.function, &arguments, &eval, &context.exec).await
}

/// Each input row with its sets unrolled side by side; shorter sets are padded with NULL. What comes
/// out is counted as kept.
async fn project_set(
    rows: Vec<Row>,
    items: &[ProjectItem],
    context: &QueryContext,
    kept: &Kept,
) -> SqlResult<Vec<Row>> {
    enum Filled {
        Scalar(Datum),
        Set(Vec<Row>),
    }
    let mut out = Vec::new();
    for row in rows {
        context.exec.check_cancel()?;
        let sets = Kept::new();
        let mut filled = Vec::with_capacity(items.len());
        let mut longest = 0;
        for item in items {
            filled.push(match item {
                ProjectItem::Scalar(expr) => Filled::Scalar(
                    calls::evaluate(expr, &row, &context.eval.borrow(), &context.exec).await?,
                ),
                ProjectItem::Set(set) => {
                    let set = one_column(set, call(set, &row, context).await?);
                    sets.rows_once(&set)?;
                    longest = longest.max(set.len());
                    Filled::Set(set)
                }
            });
        }
        let before = out.len();
        for index in 0..longest {
            context.eval.borrow().charge(filled.len() * expr::work::STEP)?;
            out.push(
                filled
                    .iter()
                    .map(|item| match item {
                        Filled::Scalar(value) => value.clone(),
                        Filled::Set(rows) => one_value(rows.get(index)),
                    })
                    .collect(),
            );
        }
        kept.bytes(set_bytes(&out[before..]))?;
    }
    Ok(out)
}

/// A function of several columns gives records where one value has its place.
fn one_column(set: &SetCall, rows: Vec<Row>) -> Vec<Row> {
    let columns = &set.function.columns;
    if columns.len() < 2 {
        return rows;
    }
    let types: Arc<[SqlType]> = columns.iter().map(|(_, ty)| ty.ty.clone()).collect();
    let names: Arc<[Arc<str>]> = columns.iter().map(|(name, _)| name.clone()).collect();
    let record = |row| Datum::named_record(Some(names.clone()), types.clone(), row);
    rows.into_iter().map(|row| vec![record(row)]).collect()
}

/// A row of a set function in a place for one value.
fn one_value(row: Option<&Row>) -> Datum {
    row.and_then(|row| row.first()).cloned().unwrap_or_default()
}

/// Functions in FROM, side by side, padded with NULLs; with ordinality, a counter from one.
async fn table_function(
    functions: &[TableFunctionCall],
    ordinality: bool,
    context: &QueryContext,
) -> SqlResult<Vec<Row>> {
    let sets = Kept::new();
    let mut sources: Vec<(Vec<Row>, usize)> = Vec::new();
    for function in functions {
        let rows = match &function.source {
            TableFunctionSource::Set(set) => call(set, &[], context).await?,
            TableFunctionSource::Scalar(expr) => {
                match calls::evaluate(expr, &[], &context.eval.borrow(), &context.exec).await? {
                    Datum::Record(record) if function.width != 1 => vec![record.fields.clone()],
                    Datum::Null if function.width != 1 => vec![vec![Datum::Null; function.width]],
                    value => vec![vec![value]],
                }
            }
        };
        sets.bytes(set_bytes(&rows))?;
        sources.push((rows, function.width));
    }
    let longest = sources.iter().map(|(rows, _)| rows.len()).max().unwrap_or(0);
    let mut out = Vec::with_capacity(longest);
    for index in 0..longest {
        let mut row = Vec::new();
        for (rows, width) in &mut sources {
            match rows.get_mut(index) {
                Some(values) => row.extend(std::mem::take(values)),
                None => row.extend(std::iter::repeat_n(Datum::Null, *width)),
            }
        }
        if ordinality {
            row.push(Datum::Int8(index as i64 + 1));
        }
        out.push(row);
    }
    Ok(out)
}
