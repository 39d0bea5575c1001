//! Binds a recorded statement on any catalog, and prices it with the optimizer.

use crate::input::{Author, Budget, Database};
use catalog::statistics::TableStatistics;
use catalog::{Catalog, IndexId, Oid, TableDescriptor};
use datum::{Datum, SqlType};
use executor::table_code::TableCodes;
use expr::{EvalContext, Expr, SessionFacts};
use plan::optimize::{AccessRequest, Environment, Optimizer, Tables};
use plan::physical::{Estimate, Op};
use plan::{
    Access, CopyDirection, OltpPlan, Plan, Planned, Rel, TargetSource, WithPart, WriteOp, WritePlan,
};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A read is unselective from this share of its table on, if that is also this many rows.
const SELECTIVE_SHARE_MAX: f64 = 0.03;
const SELECTIVE_ROWS: f64 = 200.0;

pub(crate) struct Planner<'a> {
    pub database: Database<'a>,
    pub budget: &'a dyn Budget,
}

/// A statement with what it takes to bind it.
pub(crate) struct Parsed {
    pub syntax: syntax::Statement,
    pub author: Author,
    pub param_types: Vec<SqlType>,
    /// Empty if they are unknown. The plan is then the generic one.
    pub values: Vec<Datum>,
}

/// The plan of one execution.
#[derive(Clone, Default)]
pub(crate) struct Priced {
    /// In the optimizer's unit, roughly a microsecond. It covers the reads.
    pub cost: f64,
    /// The OIDs of the indexes that it reads.
    pub indexes: BTreeSet<Oid>,
    /// Those of them through which it reads a large share of a table, in no wanted order.
    pub unselective: BTreeSet<Oid>,
}

pub(crate) type Listener<'a> = &'a dyn Fn(AccessRequest<'_>, &EvalContext<'_>);

/// Lets planning be interrupted, and offers nothing else: a call of a routine fails.
impl SessionFacts for Interrupts<'_> {
    fn check_cancel(&self) -> SqlResult<()> {
        self.0.check()?;
        if self.0.spent() >= 1.0 {
            return Err(SqlError::new(sqlstate::QUERY_CANCELED, "the advisor is out of time"));
        }
        Ok(())
    }
}

struct Interrupts<'a>(&'a dyn Budget);

impl Planner<'_> {
    pub fn is_out_of_time(&self) -> bool {
        self.budget.spent() >= 1.0
    }

    /// Tells a failure of one statement or candidate, which is `None`, from the end of the whole search.
    ///
    /// # Errors
    /// The asking statement is cancelled.
    pub fn attempt<T>(&self, result: SqlResult<T>) -> SqlResult<Option<T>> {
        self.budget.check().map(|()| result.ok())
    }

    /// # Errors
    /// 42601, also unless the text is one statement.
    pub fn parse(&self, sql: &str) -> SqlResult<syntax::Statement> {
        let interrupt = || self.budget.check();
        let mut all = syntax::parse_interruptible(sql, catalog::TABLE_OPTIONS, &interrupt)?;
        all.pop().filter(|_| all.is_empty()).ok_or_else(|| SqlError::syntax("not one statement"))
    }

    /// Without `optimizer`, the binder leaves every condition in its filter.
    pub fn bind(
        &self,
        statement: &Parsed,
        catalog: &Catalog,
        optimizer: Option<&dyn Optimizer>,
    ) -> SqlResult<Planned> {
        let author = &statement.author;
        let context = binder::BindContext {
            catalog,
            database: self.database.oid,
            search_path: &author.search_path,
            param_types: &statement.param_types,
            types: self.database.types,
            user: &author.name,
            session_user: &author.name,
            rights: &author.rights,
            row_security: true,
            privilege_rules: self.database.types.version,
            optimizer,
            interrupt: &|| self.budget.check(),
        };
        binder::bind(&statement.syntax, &context)
    }

    /// The plan that the statement would get if `catalog` were the real one.
    pub fn price(&self, statement: &Parsed, catalog: &Catalog) -> SqlResult<Priced> {
        let planned = self.bind(statement, catalog, Some(self.database.optimizer))?;
        self.walk(&planned.plan, &statement.values, catalog, None)
    }

    /// Tells `listener` what each read of `plan` asks of its table. `plan` is bound without an optimizer.
    pub fn listen(&self, plan: &Plan, values: &[Datum], listener: Listener<'_>) -> SqlResult<()> {
        self.walk(plan, values, self.database.catalog, Some(listener)).map(drop)
    }

    fn walk(
        &self,
        plan: &Plan,
        values: &[Datum],
        catalog: &Catalog,
        listener: Option<Listener<'_>>,
    ) -> SqlResult<Priced> {
        let interrupts = Interrupts(self.budget);
        let database = Database { catalog, ..self.database };
        let eval = EvalContext::new(database.types, &interrupts)
            .with_params(values)
            .with_statement_timestamp(database.types.now);
        let tables =
            Assumed { listener: listener.map(|own| (own, &eval)), ..Assumed::new(database) };
        let mut pricer = Pricer {
            optimizer: database.optimizer,
            env: Environment { tables: &tables, eval: &eval, options: database.options },
            is_listening: listener.is_some(),
            priced: Priced::default(),
        };
        pricer.plan(plan)?;
        Ok(pricer.priced)
    }
}

/// The tables of a catalog that may have hypothetical indexes.
pub(crate) struct Assumed<'a> {
    database: Database<'a>,
    /// The node's own cache must not get such tables.
    codes: TableCodes,
    listener: Option<(Listener<'a>, &'a EvalContext<'a>)>,
}

impl<'a> Assumed<'a> {
    pub fn new(database: Database<'a>) -> Self {
        Self { database, codes: TableCodes::default(), listener: None }
    }
}

impl Tables for Assumed<'_> {
    fn statistics(&self, table: &TableDescriptor) -> Option<Arc<TableStatistics>> {
        (self.database.statistics)(table)
    }

    fn statistics_version(&self) -> u64 {
        0
    }

    fn index_predicate(&self, table: &Arc<TableDescriptor>, index: IndexId) -> Option<Expr> {
        self.codes.get(table, self.database.catalog).ok()?.index(index).ok()?.predicate.clone()
    }

    fn index_expressions(&self, table: &Arc<TableDescriptor>, index: IndexId) -> Option<Vec<Expr>> {
        let code = self.codes.get(table, self.database.catalog).ok()?;
        Some(code.index(index).ok()?.expressions.clone())
    }

    fn note_request(&self, request: AccessRequest<'_>) {
        if let Some((listener, eval)) = self.listener {
            listener(request, eval);
        }
    }
}

/// Adds up the reads of a statement's parts.
struct Pricer<'a> {
    optimizer: &'a dyn Optimizer,
    env: Environment<'a>,
    /// The binder has chosen no access, so each is chosen here.
    is_listening: bool,
    priced: Priced,
}

impl Pricer<'_> {
    fn plan(&mut self, plan: &Plan) -> SqlResult<()> {
        match plan {
            Plan::Query(query) => self.query(&query.rel),
            Plan::Oltp(read) => {
                self.read_by_key(read);
                Ok(())
            }
            Plan::Write(write) => self.write(write),
            Plan::WithWrites { writes, body } => {
                for (_, part) in writes {
                    match part {
                        WithPart::Write(write) => self.write(write)?,
                        WithPart::Query { query, .. } => self.query(&query.rel)?,
                    }
                }
                self.plan(body)
            }
            Plan::WithValues { queries, body, .. } => {
                queries.iter().chain([&**body]).try_for_each(|own| self.plan(own))
            }
            Plan::DeclareCursor(cursor) => self.plan(&cursor.query.plan),
            Plan::Copy(copy) if let CopyDirection::To { query } = &copy.direction => {
                self.plan(&query.plan)
            }
            _ => Ok(()),
        }
    }

    fn query(&mut self, rel: &Rel) -> SqlResult<()> {
        let root = self.optimizer.optimize(rel, self.env)?;
        self.priced.cost += root.estimate.total;
        let mut open = vec![&root];
        while let Some(node) = open.pop() {
            if let Op::Read(read) = &node.op {
                let unordered = if read.keeps_order { 0.0 } else { node.estimate.rows };
                self.note_indexes(&read.table, &read.access, unordered);
            }
            open.extend(node.inputs());
        }
        Ok(())
    }

    fn read_by_key(&mut self, read: &OltpPlan) {
        let Some(table) = &read.table else { return };
        let estimate = match self.is_listening {
            true => self.chosen(table, read.filter.as_ref()),
            false => self.given(table, &read.access, read.filter.as_ref(), read.is_ordered),
        };
        let count = |expr: &Option<Expr>| {
            let known =
                expr.as_ref().filter(|own| matches!(own, Expr::Const(..) | Expr::Param { .. }));
            Some(known?.eval(&[], self.env.eval).ok()?.as_i64()? as f64)
        };
        let wanted = count(&read.limit).map(|limit| limit + count(&read.offset).unwrap_or(0.0));
        self.priced.cost += wanted.map_or(estimate.total, |rows| estimate.until(rows.max(1.0)));
    }

    fn write(&mut self, write: &WritePlan) -> SqlResult<()> {
        if let Some(rel) = write.op.rel() {
            return self.query(rel);
        }
        let source = match &write.op {
            WriteOp::Update(update) => &update.source,
            WriteOp::Delete(delete) => &delete.source,
            WriteOp::Insert(_) | WriteOp::Merge(_) => return Ok(()),
        };
        if let TargetSource::Keys { access, filter, recheck, is_contested, .. } = source {
            let estimate = match *is_contested || self.is_listening {
                true => self.chosen(&write.table, recheck.as_ref()),
                false => self.given(&write.table, access, filter.as_ref(), false),
            };
            self.priced.cost += estimate.total;
        }
        Ok(())
    }

    /// Of the cheapest access to the rows for which `condition` holds.
    fn chosen(&mut self, table: &Arc<TableDescriptor>, condition: Option<&Expr>) -> Estimate {
        let conjuncts = condition.map(|own| self.optimizer.decided(table, own, self.env));
        let choice =
            self.optimizer.choose_access(table, conjuncts.unwrap_or_default(), &[], self.env);
        self.note_indexes(table, &choice.access, choice.estimate.rows);
        choice.estimate
    }

    fn given(
        &mut self,
        table: &Arc<TableDescriptor>,
        access: &Access,
        filter: Option<&Expr>,
        is_ordered: bool,
    ) -> Estimate {
        let estimate = self.optimizer.estimate_access(table, access, filter, self.env);
        self.note_indexes(table, access, if is_ordered { 0.0 } else { estimate.rows });
        estimate
    }

    /// `unordered`: how many rows the access finds, unless their order is wanted.
    fn note_indexes(&mut self, table: &TableDescriptor, access: &Access, unordered: f64) {
        let ids = match access {
            Access::Values(_) | Access::PkGet { .. } => Vec::new(),
            Access::Index { range, .. } => vec![range.index],
            Access::Union(ranges) => ranges.iter().map(|range| range.index).collect(),
            Access::Inverted(scan) => scan.search.matches().iter().map(|own| own.index).collect(),
            Access::Nearest(scan) => vec![scan.index],
        };
        let oids = ids.iter().filter_map(|id| Some(table.index_by_id(*id)?.oid));
        self.priced.indexes.extend(oids.clone());
        let is_large = |rows: f64| unordered > SELECTIVE_ROWS.max(SELECTIVE_SHARE_MAX * rows);
        if self.env.tables.statistics(table).is_some_and(|known| is_large(known.rows)) {
            self.priced.unselective.extend(oids);
        }
    }
}
