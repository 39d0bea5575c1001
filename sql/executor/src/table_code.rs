//! What execution needs of a table, worked out once per version of its descriptor: key and row
//! encoders, and the expressions that the catalog keeps as text.
//!
//! Stored text (defaults, checks, predicates) becomes expressions by planning small statements on
//! the table, `INSERT INTO t DEFAULT VALUES` and `SELECT (predicate) FROM t`: the planner is the
//! only binder there is.

mod bindings;
mod vector;

pub use vector::VectorCode;

use crate::usage::{Counters, Usage};
use bindings::Bindings;
use catalog::keys::{IndexEntry, IndexKeys, RowKeys};
use catalog::rows::{RowEncoder, RowView, Slot, decode_missing, read_pointer};
use catalog::snapshot::routines::Routines;
use catalog::snapshot::types::BoundTypes;
use catalog::{Catalog, IndexDescriptor, IndexState, TableDescriptor};
use core_domain::hash::HashMap;
use core_domain::{Key, Value};
use datum::external::{External, Pointer};
use datum::keywords::quote_identifier;
use datum::{Datum, SqlType, TypeContext, codec};
use expr::{EvalContext, Expr};
use parking_lot::RwLock;
use plan::{Check, InsertSource, OltpPlan, Plan, WriteOp};
use sql_base::memory::null_row;
use sql_error::{SqlError, SqlResult};
use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

pub struct TableCode {
    pub table: Arc<TableDescriptor>,
    pub schema_name: String,
    pub row_keys: RowKeys,
    pub encoder: RowEncoder,
    /// Per ordinal: what rows without the column read as.
    missing: Vec<Datum>,
    /// The ordered secondary indexes.
    pub indexes: Vec<IndexCode>,
    /// The inverted and the vector indexes. One that has no entries is like an inverted index whose values have no terms.
    pub inverted: Vec<IndexCode>,
    /// Of the table itself, and of its primary key.
    pub usage: Arc<Counters>,
    pub key_usage: Arc<Counters>,
    /// Those that its expressions were bound to. Some are inlined.
    routines: Arc<Routines>,
    types: BoundTypes,
    parts: OnceLock<Arc<TableParts>>,
    pub bindings: Bindings,
}

datum::thread_safe!(TableCode);

pub struct IndexCode {
    pub index: IndexDescriptor,
    pub keys: IndexKeys,
    pub ordinals: Vec<usize>,
    /// WHERE of a partial index, over the row.
    pub predicate: Option<Expr>,
    /// Of its keys, over the row.
    pub expressions: Vec<Expr>,
    /// Where `keys` expects their values.
    first_expression: usize,
    /// It is that of a UNIQUE … DEFERRABLE.
    pub is_deferrable: bool,
    pub vector: Option<VectorCode>,
    pub usage: Arc<Counters>,
}

/// The expressions behind a table's text, over its row.
#[derive(Default)]
pub struct TableParts {
    /// Per ordinal; NULL where there is no default.
    pub defaults: Vec<Expr>,
    pub checks: Vec<Check>,
    pub generated: Vec<(usize, Expr)>,
}

impl TableCode {
    pub fn new(table: &Arc<TableDescriptor>, catalog: &Catalog) -> SqlResult<Self> {
        let missing = table.columns.iter().map(|column| match &column.missing {
            Some(bytes) => decode_missing(bytes, &column.ty),
            None => Ok(Datum::Null),
        });
        let schema_name = catalog.schema_name(table.schema).unwrap_or_default().to_owned();
        let mut indexes = Vec::new();
        // A partitioned table has no entries. Only foreign keys use its indexes, and only the plain ones.
        for index in
            table.secondary_indexes().filter(|own| own.is_plain() || !table.is_partitioned())
        {
            let predicate = match &index.predicate {
                Some(text) => Some(bind_over_row(table, &schema_name, catalog, text)?),
                None => None,
            };
            indexes.push(IndexCode {
                is_deferrable: index.unique && table.is_deferrable(index),
                keys: IndexKeys::new(table, index),
                vector: VectorCode::new(table, index),
                ordinals: table.index_ordinals(index),
                index: index.clone(),
                predicate,
                expressions: bind_keys(table, index, &schema_name, catalog)?,
                first_expression: table.first_expression(),
                usage: Arc::default(),
            });
        }
        let (indexes, inverted) = indexes.into_iter().partition(|own| own.index.is_ordered());
        Ok(Self {
            inverted,
            missing: missing.collect::<Result<_, _>>()?,
            row_keys: RowKeys::new(table),
            encoder: RowEncoder::new(table),
            indexes,
            schema_name,
            usage: Arc::default(),
            key_usage: Arc::default(),
            routines: catalog.all_routines().clone(),
            types: BoundTypes::of(catalog),
            parts: OnceLock::new(),
            bindings: Bindings::default(),
            table: table.clone(),
        })
    }

    #[inline]
    pub fn width(&self) -> usize {
        self.table.columns.len()
    }

    /// A row of full width in which only `wanted` ordinals are decoded, the others NULL.
    pub fn decode(&self, value: &[u8], wanted: &[usize]) -> SqlResult<Vec<Datum>> {
        let view = RowView::new(value)?;
        let mut row = null_row(self.width());
        for &ordinal in wanted {
            row[ordinal] = self.column(&view, ordinal)?;
        }
        Ok(row)
    }

    pub fn decode_all(&self, value: &[u8]) -> SqlResult<Vec<Datum>> {
        let view = RowView::new(value)?;
        self.columns(&view, 0..self.width())
    }

    /// The values of `ordinals`, side by side. Integers go straight to their places, which is much quicker than moving them there.
    #[inline]
    pub(crate) fn columns(
        &self,
        view: &RowView<'_>,
        ordinals: impl ExactSizeIterator<Item = usize>,
    ) -> SqlResult<Vec<Datum>> {
        let mut row = Vec::with_capacity(ordinals.len());
        for ordinal in ordinals {
            let ty = &self.table.columns[ordinal].ty.ty;
            let slot = view.slot(self.slot(ordinal))?;
            let number = match (ty, &slot) {
                (SqlType::Int4 | SqlType::Int8, Slot::Payload(bytes)) => codec::read_int(bytes),
                _ => None,
            };
            match (ty, number) {
                (SqlType::Int8, Some(number)) => row.push(Datum::Int8(number)),
                (_, Some(number)) if let Ok(small) = number.try_into() => {
                    row.push(Datum::Int4(small))
                }
                _ => row.push(self.value_of(slot, ordinal)?),
            }
        }
        Ok(row)
    }

    pub fn view<'v>(&self, value: &'v [u8]) -> SqlResult<RowView<'v>> {
        RowView::new(value)
    }

    /// A column's place in a stored row.
    #[inline]
    pub fn slot(&self, ordinal: usize) -> usize {
        usize::from(self.table.columns[ordinal].id.0) - 1
    }

    /// Whether rows that were written before the column was added read it as NULL.
    #[inline]
    pub fn is_null_if_absent(&self, ordinal: usize) -> bool {
        self.missing[ordinal].is_null()
    }

    pub fn column(&self, view: &RowView<'_>, ordinal: usize) -> SqlResult<Datum> {
        self.value_of(view.slot(self.slot(ordinal))?, ordinal)
    }

    #[inline]
    fn value_of(&self, slot: Slot<'_>, ordinal: usize) -> SqlResult<Datum> {
        let column = &self.table.columns[ordinal];
        Ok(match slot {
            Slot::Absent => self.missing[ordinal].clone(),
            Slot::Null => Datum::Null,
            Slot::Payload(bytes) => codec::read_datum(&column.ty.ty, bytes)?,
            Slot::External(pointer) => self.external(ordinal, read_pointer(pointer)?),
        })
    }

    /// What stands for a value outside its row until that is [fetched](crate::large_values).
    pub(crate) fn external(&self, ordinal: usize, pointer: Pointer) -> Datum {
        let ty = self.table.columns[ordinal].ty.ty.clone();
        External::new(self.table.id.to_u64(), pointer, ty).into()
    }

    /// Whether `row` has an external value in one of the columns `ordinals`.
    #[inline]
    pub fn has_external(
        &self,
        row: &RowView<'_>,
        mut ordinals: impl Iterator<Item = usize>,
    ) -> bool {
        row.has_externals()
            && ordinals.any(|at| at < self.width() && row.is_external(self.slot(at)))
    }

    /// The bytes that a row has for a column, if it has any.
    pub fn stored<'v>(&self, view: &RowView<'v>, ordinal: usize) -> SqlResult<Option<&'v [u8]>> {
        Ok(match view.slot(self.slot(ordinal))? {
            Slot::Payload(bytes) => Some(bytes),
            Slot::Absent | Slot::Null | Slot::External(_) => None,
        })
    }

    pub fn index(&self, id: catalog::IndexId) -> SqlResult<&IndexCode> {
        self.indexes.iter().chain(&self.inverted).find(|code| code.index.id == id).ok_or_else(
            || SqlError::internal(format!("table {} has no index {id}", self.table.name)),
        )
    }

    /// The index that `key` is an entry of; `None`: it is a row's.
    pub(crate) fn index_of(&self, key: &Key) -> Option<&IndexCode> {
        self.indexes.iter().find(|code| code.keys.all().contains(key))
    }

    /// The key of the row that `key` is, or leads to as an index's entry with this `value`.
    #[inline]
    pub fn row_key(&self, key: &Key, value: &Value) -> SqlResult<Key> {
        match self.index_of(key) {
            Some(index) => Ok(index.keys.row_key(key, value)?),
            None => Ok(key.clone()),
        }
    }

    /// The name that a duplicate in `index` is reported under.
    pub fn constraint_name<'a>(&'a self, index: &'a IndexDescriptor) -> &'a str {
        self.table.constraint_of_index(index.oid).map_or(&index.name, |c| &c.name)
    }

    /// Defaults, checks and generated columns as expressions.
    pub fn parts(&self, catalog: &Catalog) -> SqlResult<Arc<TableParts>> {
        if let Some(parts) = self.parts.get() {
            return Ok(parts.clone());
        }
        if self.table.materialized.is_some() {
            return Ok(Arc::default());
        }
        let sql = format!("INSERT INTO {} DEFAULT VALUES", self.quoted_name());
        let planned = plan_text(&sql, catalog, &self.table)?;
        let Plan::Write(write) = planned.plan else {
            return Err(SqlError::internal("an INSERT was not planned as a write"));
        };
        let write = *write;
        let defaults = match write.op {
            WriteOp::Insert(insert) => match insert.source {
                InsertSource::Values(mut rows) if rows.len() == 1 => rows.remove(0),
                InsertSource::Values(_) | InsertSource::Query { .. } => {
                    return Err(SqlError::internal("DEFAULT VALUES did not give one row"));
                }
            },
            WriteOp::Update(_) | WriteOp::Delete(_) | WriteOp::Merge(_) => {
                return Err(SqlError::internal("an INSERT was planned as something else"));
            }
        };
        let parts = TableParts { defaults, checks: write.checks, generated: write.generated };
        Ok(self.parts.get_or_init(|| Arc::new(parts)).clone())
    }

    #[inline]
    pub fn quoted_name(&self) -> String {
        quoted_name(&self.schema_name, &self.table.name)
    }
}

impl IndexCode {
    /// The entry of the row with this key; `None` if a partial index leaves the row out.
    pub fn entry(
        &self,
        row: &[Datum],
        key: &Key,
        eval: &EvalContext<'_>,
    ) -> SqlResult<Option<IndexEntry>> {
        if !self.covers(row, eval)? {
            return Ok(None);
        }
        Ok(Some(self.keys.entry(&self.with_keys(row, eval)?, key)?))
    }

    /// Lends the key and value of that entry to `take`, if there is one. The key is built in `scratch`.
    pub fn lend_entry(
        &self,
        (row_key, row): (&[u8], &[Datum]),
        eval: &EvalContext<'_>,
        scratch: &mut Vec<u8>,
        take: impl FnOnce(&[u8], &[u8]),
    ) -> SqlResult<()> {
        if self.covers(row, eval)? {
            let (key, value) =
                self.keys.write_entry(&self.with_keys(row, eval)?, row_key, scratch)?;
            take(key, value);
        }
        Ok(())
    }

    fn covers(&self, row: &[Datum], eval: &EvalContext<'_>) -> SqlResult<bool> {
        self.predicate.as_ref().map_or(Ok(true), |predicate| predicate.covers(row, eval))
    }

    /// The entry that a writer adds for a new row.
    pub(crate) fn entry_to_add(
        &self,
        row: &[Datum],
        key: &Key,
        eval: &EvalContext<'_>,
    ) -> SqlResult<Option<IndexEntry>> {
        match self.index.state {
            IndexState::DeleteOnly => Ok(None),
            _ => self.entry(row, key, eval),
        }
    }

    /// The entry that a stored row may have. While the index is not valid, rows exist that it cannot take, and
    /// those must still be deleted and corrected.
    pub(crate) fn entry_to_remove(
        &self,
        row: &[Datum],
        key: &Key,
        eval: &EvalContext<'_>,
    ) -> SqlResult<Option<IndexEntry>> {
        match self.entry(row, key, eval) {
            Err(error) if self.may_lack_entries(&error) => Ok(None),
            entry => entry,
        }
    }

    /// Whether a stored row can exist although computing its entries fails with `error`.
    pub(crate) fn may_lack_entries(&self, error: &SqlError) -> bool {
        !self.index.is_valid()
            && ["22", "23", "54"].iter().any(|class| error.sqlstate.starts_with(class))
    }

    /// Whether computing its entries needs a session.
    #[inline]
    pub fn calls_routine(&self) -> bool {
        self.predicate.iter().chain(&self.expressions).any(Expr::calls_routine)
    }

    /// Whether a row's `entry` may be removed, if its key holds `stored`. While a unique index is not valid, the
    /// key may hold the entry of another row with the same value.
    pub(crate) fn may_remove(&self, entry: &IndexEntry, stored: Option<&Value>) -> bool {
        self.index.is_valid()
            || !entry.exclusive
            || stored.is_some_and(|stored| self.is_of_same_row(stored, &entry.value))
    }

    /// Of two values under one key.
    pub(crate) fn is_of_same_row(&self, one: &[u8], other: &[u8]) -> bool {
        self.keys.split_value(one).1 == self.keys.split_value(other).1
    }

    /// The row as `TableDescriptor::with_keys_of` has it: with the values of the index's expressions.
    pub fn with_keys<'r>(
        &self,
        row: &'r [Datum],
        eval: &EvalContext<'_>,
    ) -> SqlResult<Cow<'r, [Datum]>> {
        if self.expressions.is_empty() {
            return Ok(Cow::Borrowed(row));
        }
        let mut wider = row.to_vec();
        wider.resize(self.first_expression, Datum::Null);
        for expression in &self.expressions {
            wider.push(expression.eval_key(row, eval)?);
        }
        Ok(Cow::Owned(wider))
    }

    /// Whether an update that keeps the row's key leaves its entries as they are.
    pub fn is_unaffected(&self, old: &[Datum], new: &[Datum]) -> bool {
        self.columns().all(|at| expr::is_identical(&old[at], &new[at]))
    }

    /// The ordinals of the columns that its entries depend on.
    pub fn columns(&self) -> impl Iterator<Item = usize> {
        let plain =
            self.ordinals.iter().copied().filter(|ordinal| *ordinal < self.first_expression);
        plain
            .chain(self.keys.included())
            .chain(self.predicate.iter().chain(&self.expressions).flat_map(Expr::columns))
    }

    /// Whether readers may use it; writers maintain it in any case.
    pub(crate) fn is_public(&self) -> bool {
        self.index.state == IndexState::Public
    }
}

fn quoted_name(schema: &str, table: &str) -> String {
    format!("{}.{}", quote_identifier(schema), quote_identifier(table))
}

/// # Errors
/// 0A000 if a change of a column has given an expression another type than its entries have.
fn bind_keys(
    table: &TableDescriptor,
    index: &IndexDescriptor,
    schema: &str,
    catalog: &Catalog,
) -> SqlResult<Vec<Expr>> {
    let bind =
        |key: &catalog::IndexExpression| match bind_over_row(table, schema, catalog, &key.sql)? {
            bound if *bound.sql_type() == key.ty.ty => Ok(bound),
            _ => Err(SqlError::unsupported(format!(
                "changing the type of an expression in index \"{}\"",
                index.name
            ))),
        };
    index.expressions.iter().map(bind).collect()
}

/// An expression over the table's whole row, from its text.
pub(crate) fn bind_over_row(
    table: &TableDescriptor,
    schema: &str,
    catalog: &Catalog,
    text: &str,
) -> SqlResult<Expr> {
    let sql = format!("SELECT ({text}) FROM ONLY {}", quoted_name(schema, &table.name));
    match plan_text(&sql, catalog, table)?.plan {
        Plan::Oltp(plan) => {
            let OltpPlan { mut project, .. } = *plan;
            project.pop().ok_or_else(|| SqlError::internal("a SELECT without columns"))
        }
        _ => Err(SqlError::unsupported(format!("the expression ({text})"))),
    }
}

fn plan_text(sql: &str, catalog: &Catalog, table: &TableDescriptor) -> SqlResult<plan::Planned> {
    let statements = syntax::parse(sql, catalog::TABLE_OPTIONS)?;
    let [statement] = statements.as_slice() else {
        return Err(SqlError::internal("one statement became several"));
    };
    with_bind_context(catalog, table, |context| binder::bind(statement, context))
}

/// Binds stored text of `table`, which depends on no session.
pub(crate) fn with_bind_context<T>(
    catalog: &Catalog,
    table: &TableDescriptor,
    bind: impl FnOnce(&binder::BindContext<'_>) -> SqlResult<T>,
) -> SqlResult<T> {
    let search_path = ["public".to_owned(), syntax::schema::TEMPORARY_ALIAS.to_owned()];
    // The later version reads the constants of both.
    let types = TypeContext { version: datum::PgVersion::V18, ..TypeContext::default() };
    let context = binder::BindContext {
        catalog,
        database: table.database,
        search_path: &search_path,
        param_types: &[],
        types: &types,
        user: "shanghai",
        session_user: "shanghai",
        rights: &catalog::Rights::for_stored_text(table.owner),
        row_security: false,
        privilege_rules: types.version,
        optimizer: None,
        interrupt: &|| Ok(()),
    };
    bind(&context)
}

/// Code by table, for the descriptor versions in use.
#[derive(Default)]
pub struct TableCodes {
    codes: RwLock<HashMap<u32, Arc<TableCode>>>,
    /// For [`TableDescriptor::with_xmin`], of which each plan has its own copy.
    with_xmin: RwLock<HashMap<u32, Arc<TableCode>>>,
    pub usage: Usage,
}

impl TableCodes {
    /// Call it for a table or index that is gone.
    #[inline]
    pub fn forget(&self, relation: u32) {
        self.codes.write().remove(&relation);
        self.with_xmin.write().remove(&relation);
        self.usage.forget(relation);
    }

    /// # Errors
    /// Stored text that no longer binds.
    pub fn get(
        &self,
        table: &Arc<TableDescriptor>,
        catalog: &Catalog,
    ) -> SqlResult<Arc<TableCode>> {
        let has_xmin = table.has_xmin();
        let codes = if has_xmin { &self.with_xmin } else { &self.codes };
        if let Some(code) = codes.read().get(&table.oid)
            && (Arc::ptr_eq(&code.table, table) || has_xmin && code.table == *table)
            && Arc::ptr_eq(&code.routines, catalog.all_routines())
            && code.types.are_those_of(catalog)
            // Its stored texts are read by that name.
            && catalog.schema_name(table.schema) == Some(code.schema_name.as_str())
        {
            return Ok(code.clone());
        }
        let mut code = TableCode::new(table, catalog)?;
        code.usage = self.usage.of(table.oid);
        if let Some(primary) = table.primary_index() {
            code.key_usage = self.usage.of(primary.oid);
        }
        code.indexes
            .iter_mut()
            .chain(&mut code.inverted)
            .for_each(|index| index.usage = self.usage.of(index.index.oid));
        let code = Arc::new(code);
        codes.write().insert(table.oid, code.clone());
        Ok(code)
    }
}

pub fn row_key(code: &TableCode, key: &[Datum]) -> SqlResult<Key> {
    if !code.row_keys.is_hidden() {
        return code.row_keys.of_values(key);
    }
    match key {
        [Datum::Int8(id)] => Ok(code.row_keys.hidden(*id)),
        _ => Err(SqlError::internal("a hidden row id is not an int8")),
    }
}
