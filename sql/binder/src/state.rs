//! The binder: what names and types mean, and the plan that follows.
//!
//! ```text
//! scope.rs    which columns are visible, and the queries around      types.rs   type names
//! expr.rs     expressions          call.rs     functions, aggregates, windows
//! subquery.rs subqueries in expressions, as Applies still to be placed
//! from.rs     FROM                 join.rs     JOIN          outer_join.rs  subqueries in its ON
//! query.rs    set operations, ORDER BY, LIMIT
//! select.rs   SELECT               group.rs    GROUP BY and aggregates
//! locking.rs  FOR UPDATE           collation.rs  COLLATE
//! keys.rs     expressions that repeat a key     set_calls.rs  set-returning calls in a select list
//! cte.rs      WITH                 cte_order.rs  the order of its items
//! window.rs   windows              hypothetical.rs  rank(...) WITHIN GROUP
//! insert.rs, update.rs, target.rs  statements that change rows
//! merge.rs, conflict.rs  MERGE, ON CONFLICT     updatable.rs  writes through views
//! copy.rs, session.rs, split.rs    the other statements
//! table.rs, alter.rs, ddl.rs, index.rs, database.rs, role.rs, grant.rs  schema changes
//! view.rs, defined_types.rs, extension.rs  more of them            domains.rs  the constraints of domains
//! defined_collations.rs  CREATE COLLATION          facts.rs  name lookups for constants
//! routine_call.rs, inline.rs  calls of user-defined routines       variables.rs  their variables
//! deparse/    definitions as text
//! ```
//!
//! One idea carries the rest: while the expressions of a query level are bound, an aggregate, a window call, a
//! set-returning call or a subquery in them is replaced by a *placeholder*, an `Expr::Column` with
//! an index beyond every real one ([`scope::Placeholder`]). When the level's relational tree is
//! assembled, each placeholder becomes the column where the node below delivers the value.

mod alter;
pub(crate) mod built_in_names;
mod built_in_routines;
mod call;
mod catalog_update;
mod collation;
mod condition;
mod conflict;
mod copy;
mod cte;
mod cte_order;
mod cte_traversal;
mod database;
mod ddl;
mod defined_casts;
mod defined_collations;
mod defined_operators;
mod defined_types;
pub(crate) mod deparse;
mod domains;
mod equality;
mod exists;
mod expr;
mod extension;
mod facts;
mod failing_constant;
mod from;
mod from_function;
mod grant;
mod group;
mod hypothetical;
mod index;
mod indirection;
mod inheritance;
pub(crate) mod inline;
mod insert;
mod instead;
mod jobs;
mod join;
mod keys;
mod locking;
mod log_positions;
mod merge;
mod outer_join;
pub(crate) mod partitions;
mod policy;
mod query;
mod record_fields;
mod returning;
mod role;
pub(crate) mod routine_call;
mod scope;
mod select;
mod session;
mod set_calls;
mod spelling;
mod split;
mod sql_json;
mod subquery;
mod system_columns;
mod table;
mod target;
mod typed_text;
mod types;
mod updatable;
mod update;
pub(crate) mod variables;
mod view;
mod window;

use crate::authorize::{Requirement, authorize};
use crate::context::BindContext;
use ::expr::{EvalContext, ParamTypes, Resolver};
use catalog::{Oid, Privileges, Relation, Securable, ViewDescriptor};
use cte::CteBinding;
use datum::{ColumnType, Datum, SqlType};
use deparse::notes::Notes;
use facts::BindFacts;
use plan::optimize::Plans;
use plan::{OutColumn, Plan, Planned, QueryPlan, Rel, RelationUse, Tag};
use scope::{Level, Witnesses};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use syntax::ast::{Locking, ObjectName, Pos, Stmt};
use syntax::{PlanError, Positions, Result, Statement};
use system_columns::Mentioned;

/// Binds one statement.
///
/// # Errors
/// PostgreSQL's, with positions in the statement's own text.
pub fn bind(statement: &Statement, context: &BindContext<'_>) -> Result<Planned> {
    let free = context.param_types.len();
    let (planned, values) = bind_once(
        statement,
        context,
        Some(free),
        Witnesses::Omitted,
        National::Unmet,
        &Mentioned::new(),
    )?;
    let free = match values {
        // They have taken numbers that the statement's own parameters have.
        ValuesFirst::Computed if planned.params.len() > free => Some(planned.params.len()),
        ValuesFirst::Forgotten => None,
        ValuesFirst::None | ValuesFirst::Computed => return Ok(planned),
    };
    Ok(bind_once(statement, context, free, Witnesses::Omitted, National::Unmet, &Mentioned::new())?
        .0)
}

/// How `N'text'` is read. It is of type `character`; but where that does not fit, as for a date, the statement is bound
/// again with such literals untyped. Stored defaults, checks and views may rely on that.
#[derive(Clone, Copy, PartialEq, Eq)]
enum National {
    Unmet,
    Typed,
    Untyped,
}

/// What became of subqueries that were to run first.
enum ValuesFirst {
    None,
    Computed,
    /// The statement is of a kind that has no place for them.
    Forgotten,
}

/// `free`: the first number that no parameter has.
fn bind_once(
    statement: &Statement,
    context: &BindContext<'_>,
    free: Option<usize>,
    witnesses: Witnesses,
    national: National,
    system_columns: &Mentioned,
) -> Result<(Planned, ValuesFirst)> {
    let declared = context
        .param_types
        .iter()
        .map(|ty| (*ty != SqlType::Unknown).then(|| context.catalog.current_type(ty)));
    let declared = declared.collect();
    let params = ParamTypes::new(declared);
    let facts = BindFacts { context, is_stored_text: AtomicBool::default() };
    let eval = EvalContext::new(context.types, &facts);
    let mut binder = Binder::new(&facts, &statement.text, Resolver::new(&eval, &params));
    binder.free_param = free;
    binder.own_condition = failing_constant::own_condition(&statement.ast);
    binder.witnesses = witnesses;
    binder.ignored.clone_from(&statement.ignored);
    binder.national = national;
    binder.scanned_system_columns.clone_from(system_columns);
    if let Some(scope) = &statement.scope {
        binder.enter_routine(scope, &statement.ast);
    }
    let bound = binder.statement(&statement.ast);
    if !binder.missed_system_columns.is_empty() {
        let all = &binder.missed_system_columns | system_columns;
        return bind_once(statement, context, free, witnesses, national, &all);
    }
    let mut planned = match bound {
        Err(error)
            if binder.national == National::Typed
                && matches!(error.sqlstate, "42804" | "42846" | "42883") =>
        {
            let untyped =
                bind_once(statement, context, free, witnesses, National::Untyped, system_columns);
            return untyped.map_err(|_| error);
        }
        planned => planned?,
    };
    if binder.witnesses == Witnesses::Missed {
        return bind_once(statement, context, free, Witnesses::Added, national, system_columns);
    }
    if context.rights.is_enforced() {
        authorize(&planned.plan, &binder.needed, context)?;
    }
    // The expressions of an index are bound as a query of its table that never runs.
    if !context.rights.is_for_stored_text() {
        binder.refuse_unpopulated(&planned.plan)?;
    }
    planned.ignored = std::mem::take(&mut binder.ignored);
    let values = match (binder.values.is_empty(), binder.free_param == free) {
        (false, _) => ValuesFirst::Forgotten,
        (true, false) => ValuesFirst::Computed,
        (true, true) => ValuesFirst::None,
    };
    planned.param_modifiers = params.take_modifiers();
    planned.params = params.finish().map_err(PlanError::from)?;
    planned.cacheable &= !binder.resolver.is_session_dependent();
    planned.uses = binder.uses();
    planned.routines = binder.all_routines.iter().copied().collect();
    planned.types = binder.types.borrow().iter().copied().collect();
    planned.calls_routines = binder.calls_routines;
    planned.is_volatile_query = session::is_volatile_query(&mut planned.plan);
    planned.cursor_variable = statement.cursor_variable();
    planned.variables =
        binder.variables_read.iter().copied().chain(planned.cursor_variable).collect();
    planned.depends_on_literals = binder.depends_on_literals;
    planned.failure = binder.failure.take();
    planned.notifies = binder.notifies;
    planned.params.iter().for_each(|ty| binder.note_since(ty.since()));
    planned.is_late = binder.is_late.get();
    planned.acts_until_end = binder.acts_until_end;
    if let Some(as_of) = &statement.as_of {
        if !reads_only(&planned.plan) {
            let what = format!("AS OF SYSTEM TIME in {}", planned.tag.0);
            return Err(PlanError::unsupported(what));
        }
        planned.as_of = Some(as_of.clone());
    }
    Ok((planned, values))
}

/// What `'text'::ty` is.
///
/// # Errors
/// Of the type's input function.
pub fn constant(ty: &SqlType, text: &str, context: &BindContext<'_>) -> Result<Datum> {
    let facts = BindFacts { context, is_stored_text: AtomicBool::default() };
    let eval = EvalContext::new(context.types, &facts);
    Ok(::expr::cast::parse_input(&ColumnType::plain(ty.clone()), text, &eval)?)
}

/// Whether the statement is one that may read the past.
fn reads_only(plan: &Plan) -> bool {
    match plan {
        Plan::Oltp(_) | Plan::Query(_) | Plan::DeclareCursor(_) => true,
        Plan::WithValues { body, .. } => reads_only(body),
        Plan::Explain(explain) => reads_only(&explain.plan.plan),
        Plan::Copy(copy) => !matches!(copy.direction, plan::CopyDirection::From(_)),
        _ => false,
    }
}

pub(crate) struct Binder<'a> {
    pub(crate) context: &'a BindContext<'a>,
    facts: &'a BindFacts<'a>,
    /// For positions; `None` while text that the user did not write is bound (views, defaults).
    text: Option<Positions<'a>>,
    pub(crate) resolver: Resolver<'a>,
    /// Query levels around what is bound, outermost first. Between two lies one Apply.
    pub(crate) levels: Vec<Level>,
    pub(crate) ctes: Vec<CteBinding>,
    next_cte: u32,
    search_path: Vec<String>,
    uses: BTreeMap<Oid, std::collections::BTreeSet<usize>>,
    needed: BTreeSet<Requirement>,
    /// A default, check or generation expression is being bound. Its columns need no privilege.
    in_stored_expr: bool,
    view_depth: usize,
    /// Whose text is bound.
    view: Option<Arc<ViewDescriptor>>,
    /// Defaults bound so far, by table and ordinal: rows of one INSERT share them.
    defaults: HashMap<(Oid, usize), ::expr::Expr>,
    /// Levels from here on are neighbours in the FROM list that is bound.
    from_base: usize,
    /// Where what FROM joins is told apart, to be locked: the clauses that speak of it.
    locking: Option<Vec<Locking>>,
    next_source: u32,
    /// A call was bound that makes the plan's flags of these names true.
    notifies: bool,
    acts_until_end: bool,
    is_late: Cell<bool>,
    depends_on_literals: bool,
    /// See [`failing_constant::own_condition`].
    own_condition: Option<usize>,
    /// For [`Planned::failure`].
    failure: Option<::expr::ExprError>,
    /// The CTEs met so far that run before the body, for `Plan::WithWrites`.
    pub(crate) writes: Vec<(plan::CteId, plan::WithPart)>,
    /// Subqueries that run first, for `Plan::WithValues`, and the number of the next one's value; `None`: none may.
    values: Vec<Plan>,
    free_param: Option<usize>,
    /// Of the operands that are bound so far of the current expression.
    collation: plan::Collation,
    witnesses: Witnesses,
    scanned_system_columns: Mentioned,
    /// If there are any, the statement must be bound again.
    missed_system_columns: Mentioned,
    national: National,
    /// For `Planned::ignored`.
    ignored: Vec<String>,
    /// While text is bound that is to be printed.
    notes: RefCell<Option<Notes>>,
    policies: policy::PolicyState,
    /// The routines that the text names.
    pub(crate) routines: BTreeSet<Oid>,
    /// The same with those that inlined bodies and aggregates name.
    all_routines: BTreeSet<Oid>,
    /// For `Planned::types`.
    types: RefCell<BTreeSet<Oid>>,
    /// Some call of a routine has not been inlined.
    calls_routines: bool,
    /// The functions whose bodies are being bound, outermost first.
    inlined: Vec<Oid>,
    variables: Option<Arc<syntax::Variables>>,
    variables_read: BTreeSet<usize>,
}

/// The cost of binding one node, in the units of `expr::work`.
const STEP_UNITS: usize = 8 * ::expr::work::STEP;

/// A view may read views that read views ...
const VIEW_DEPTH_MAX: usize = 100;

impl<'a> Binder<'a> {
    fn new(facts: &'a BindFacts<'a>, text: &'a str, resolver: Resolver<'a>) -> Self {
        let context = facts.context;
        Self {
            context,
            facts,
            text: Some(Positions::new(text)),
            resolver,
            levels: Vec::new(),
            ctes: Vec::new(),
            next_cte: 0,
            search_path: context.search_path.to_vec(),
            uses: BTreeMap::new(),
            needed: BTreeSet::new(),
            in_stored_expr: false,
            view_depth: 0,
            view: None,
            defaults: HashMap::new(),
            from_base: 0,
            locking: None,
            next_source: 0,
            notifies: false,
            acts_until_end: false,
            is_late: Cell::default(),
            depends_on_literals: false,
            own_condition: None,
            failure: None,
            writes: Vec::new(),
            values: Vec::new(),
            free_param: None,
            collation: Default::default(),
            witnesses: Witnesses::Omitted,
            scanned_system_columns: Mentioned::new(),
            missed_system_columns: Mentioned::new(),
            national: National::Unmet,
            ignored: Vec::new(),
            notes: RefCell::default(),
            policies: policy::PolicyState::default(),
            routines: BTreeSet::new(),
            all_routines: BTreeSet::new(),
            types: RefCell::default(),
            calls_routines: false,
            inlined: Vec::new(),
            variables: None,
            variables_read: BTreeSet::new(),
        }
    }

    /// A position as errors carry it.
    pub(crate) fn at(&self, pos: Pos) -> Option<u32> {
        self.text.as_ref().map(|text| text.of(pos as usize))
    }

    pub(crate) fn error(
        &self,
        sqlstate: &'static str,
        message: impl Into<String>,
        pos: Pos,
    ) -> PlanError {
        PlanError::new(sqlstate, message).at(self.at(pos))
    }

    /// Has the client warned that a part of the statement has no effect.
    pub(crate) fn ignore(&mut self, what: impl std::fmt::Display, why: &str) {
        self.ignored.push(syntax::ignored_text(what, why));
    }

    /// For [`Planned::is_late`].
    pub(crate) fn note_since(&self, since: datum::Since) {
        self.is_late.set(self.is_late.get() || since.0 > core_domain::version::PREVIOUS);
    }

    pub(crate) fn fresh_cte(&mut self) -> plan::CteId {
        self.next_cte += 1;
        plan::CteId(self.next_cte)
    }

    /// Runs `inner` on a stack that suffices for the deepest text the parser lets through.
    pub(crate) fn deeper<T>(&mut self, inner: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.resolver.ctx.charge(STEP_UNITS)?;
        plan::stack::with_stack(|| inner(self))
    }

    // ---- names ----

    /// # Errors
    /// 42P01 `relation "x" does not exist`, 3F000 for a schema, 0A000 for another database.
    pub(crate) fn relation(&self, name: &ObjectName) -> Result<Relation<'a>> {
        self.find_relation(name)?.ok_or_else(|| {
            self.error("42P01", format!("relation \"{name}\" does not exist"), name.pos())
        })
    }

    pub(crate) fn find_relation(&self, name: &ObjectName) -> Result<Option<Relation<'a>>> {
        self.check_database(name)?;
        // The names in a view were looked up by its creator.
        if self.view.is_none() && !self.policies.is_binding() {
            self.check_usage(name)?;
        }
        let found = self.context.catalog.resolve(
            self.context.database,
            &self.search_path,
            name.schema(),
            name.name(),
        );
        if let (Some(own), None) = (&found, name.schema())
            && !self.binds_stored_text()
        {
            self.name_scope().admit_relation(own.oid(), name.name())?;
        }
        self.note(|notes| {
            notes.relations.extend(found.as_ref().map(|own| (name.pos(), own.oid())))
        });
        Ok(found)
    }

    /// # Errors
    /// 42501 if the name has a schema that the role may not use.
    fn check_usage(&self, name: &ObjectName) -> Result<()> {
        let catalog = self.context.catalog;
        let Some(schema) =
            name.schema().and_then(|name| catalog.schema_oid(self.context.database, name))
        else {
            return Ok(());
        };
        let usable =
            self.context.rights.require(Privileges::USAGE, Securable::Schema(schema), catalog);
        usable.map_err(|error| PlanError::from(error).at(self.at(name.pos())))
    }

    pub(crate) fn check_database(&self, name: &ObjectName) -> Result<()> {
        let Some(given) = name.database() else { return Ok(()) };
        let own = self.context.catalog.database(self.context.database);
        if own.is_some_and(|own| own.name == given) {
            return Ok(());
        }
        let message = format!("cross-database references are not implemented: \"{name}\"");
        Err(self.error("0A000", message, name.pos()))
    }

    /// The schema in which to create `name`.
    pub(crate) fn creation_schema(&self, name: &ObjectName) -> Result<Oid> {
        self.check_database(name)?;
        match name.schema() {
            None => Ok(self
                .context
                .catalog
                .creation_schema(self.context.database, &self.search_path)?),
            Some(schema) => self.schema(schema, name.pos()),
        }
    }

    pub(crate) fn schema(&self, name: &str, pos: Pos) -> Result<Oid> {
        let found = self.context.catalog.schema_oid(self.context.database, name);
        found.ok_or_else(|| self.error("3F000", format!("schema \"{name}\" does not exist"), pos))
    }

    pub(crate) fn note_use(&mut self, relation: Oid, column: Option<usize>) {
        let columns = self.uses.entry(relation).or_default();
        columns.extend(column);
    }

    /// Notes a use that reads the column with this ordinal, or no particular one.
    pub(crate) fn note_read(&mut self, relation: Oid, column: Option<usize>) {
        self.note_use(relation, column);
        self.need(Privileges::SELECT, relation, column);
    }

    /// Notes a privilege that the statement needs on a column, or on any column if none is given.
    pub(crate) fn need(&mut self, privilege: Privileges, relation: Oid, column: Option<usize>) {
        if !self.in_stored_expr && self.context.rights.is_enforced() {
            let view = self.view.as_ref().filter(|view| !view.options.security_invoker);
            let definer = view.map(|view| view.owner);
            self.needed.insert(Requirement { definer, relation, privilege, column });
        }
    }

    /// The same for each of `columns`.
    pub(crate) fn need_each(&mut self, privilege: Privileges, relation: Oid, columns: &[usize]) {
        self.need(privilege, relation, None);
        columns.iter().for_each(|column| self.need(privilege, relation, Some(*column)));
    }

    fn uses(&self) -> Vec<RelationUse> {
        let list = self.uses.iter();
        list.map(|(relation, columns)| RelationUse {
            relation: *relation,
            columns: columns.iter().copied().collect(),
        })
        .collect()
    }

    // ---- statements ----

    pub(crate) fn statement(&mut self, stmt: &Stmt) -> Result<Planned> {
        match stmt {
            Stmt::Empty => Ok(planned(Plan::Empty, Tag(""))),
            Stmt::Query(query) => {
                let rel = self.top_query(query)?;
                self.plan_query(rel)
            }
            Stmt::Insert(insert) => self.insert_statement(insert),
            Stmt::Update(update) => self.update_statement(update),
            Stmt::Delete(delete) => self.delete_statement(delete),
            Stmt::Merge(merge) => self.merge_statement(merge),
            Stmt::Copy(copy) => self.copy(copy),
            Stmt::Call(call) => self.call_statement(call),
            Stmt::Do { language, body } => self.do_statement(language.as_deref(), body),
            other => match self.session_statement(other)? {
                Some(planned) => Ok(planned),
                None => self.ddl_statement(other),
            },
        }
    }

    /// A bound query as a plan: by key where one table and its keys suffice, else relational.
    pub(crate) fn plan_query(&mut self, rel: Rel) -> Result<Planned> {
        let columns = out_columns(&rel);
        let plan = query_plan(rel, self.context, self.resolver.ctx)?;
        Ok(self.select_planned(columns, plan))
    }

    /// The same, always for the relational engine.
    pub(crate) fn relational_planned(&mut self, rel: Rel) -> Result<Planned> {
        let columns = out_columns(&rel);
        let plan = relational_plan(rel, self.resolver.ctx)?;
        Ok(self.select_planned(columns, plan))
    }

    fn select_planned(&mut self, columns: Vec<OutColumn>, plan: Plan) -> Planned {
        let plan = self.after_what_comes_first(plan);
        Planned { columns: Some(columns), cacheable: true, ..planned(plan, Tag("SELECT")) }
    }

    /// `body`, with the writing CTEs and the subqueries that were met on the way.
    pub(crate) fn after_what_comes_first(&mut self, body: Plan) -> Plan {
        let writes = std::mem::take(&mut self.writes);
        let plan = match writes.is_empty() {
            true => body,
            false => Plan::WithWrites { writes, body: Box::new(body) },
        };
        let queries = std::mem::take(&mut self.values);
        match (queries.is_empty(), self.free_param) {
            (false, Some(free)) => {
                let first = free - queries.len();
                Plan::WithValues { first, queries, body: Box::new(plan) }
            }
            _ => plan,
        }
    }

    fn in_stored_text(&self) -> bool {
        self.facts.is_stored_text.load(Ordering::Relaxed)
    }

    /// Binds text of the catalog's (a view, a default) in the same statement, with no outer scope.
    pub(crate) fn apart<T>(
        &mut self,
        search_path: Option<Vec<String>>,
        inner: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        if self.view_depth >= VIEW_DEPTH_MAX {
            return Err(PlanError::new("54001", "stack depth limit exceeded"));
        }
        self.view_depth += 1;
        let (text, notes) = (self.text.take(), self.notes.take());
        let levels = std::mem::take(&mut self.levels);
        let ctes = std::mem::take(&mut self.ctes);
        // What such text depends on was settled when it was stored: it does not keep this plan from
        // being shared.
        let own = self.resolver.apart();
        let resolver = std::mem::replace(&mut self.resolver, own);
        // A temporary relation must not take the place of one that the text was written for.
        let search_path = match self.context.catalog.temporary_version() {
            0 => search_path,
            _ => {
                let mut path = search_path.unwrap_or_else(|| self.search_path.clone());
                path.retain(|name| !syntax::schema::names_temporary_schema(name));
                path.push(syntax::schema::TEMPORARY_ALIAS.to_owned());
                Some(path)
            }
        };
        let old_path = search_path.map(|path| std::mem::replace(&mut self.search_path, path));
        let was_stored = self.facts.is_stored_text.swap(true, Ordering::Relaxed);
        let variables = self.variables.take();
        let result = self.deeper(inner);
        self.variables = variables;
        self.facts.is_stored_text.store(was_stored, Ordering::Relaxed);
        if let Some(path) = old_path {
            self.search_path = path;
        }
        self.resolver = resolver;
        self.ctes = ctes;
        self.levels = levels;
        self.text = text;
        self.notes.replace(notes);
        self.view_depth -= 1;
        result
    }
}

/// By key where one table and its keys suffice, else relational.
fn query_plan(rel: Rel, context: &BindContext<'_>, eval: &EvalContext<'_>) -> Result<Plan> {
    match crate::oltp::oltp_plan(&rel, context) {
        Some(oltp) => Ok(Plan::Oltp(Box::new(oltp))),
        None => relational_plan(rel, eval),
    }
}

fn relational_plan(rel: Rel, eval: &EvalContext<'_>) -> Result<Plan> {
    let rel = crate::simplify::simplify(rel, eval)?;
    let locks_rows = rel.locks_rows();
    Ok(Plan::Query(Box::new(QueryPlan { rel, plans: Plans::default(), locks_rows })))
}

/// A plan that returns no rows and takes no parameters, not to be cached.
pub(crate) fn planned(plan: Plan, tag: Tag) -> Planned {
    let (params, uses) = (Vec::new(), Vec::new());
    let (cacheable, notifies, acts_until_end) = (false, false, false);
    let (columns, as_of) = (None, None);
    Planned {
        plan,
        params,
        param_modifiers: Vec::new(),
        failure: None,
        columns,
        cacheable,
        depends_on_literals: false,
        tag,
        uses,
        routines: Vec::new(),
        types: Vec::new(),
        as_of,
        notifies,
        is_late: false,
        acts_until_end,
        ignored: Vec::new(),
        calls_routines: false,
        is_volatile_query: false,
        variables: Vec::new(),
        cursor_variable: None,
    }
}

pub(crate) fn out_columns(rel: &Rel) -> Vec<OutColumn> {
    rel.fields.iter().map(out_column).collect()
}

pub(crate) fn out_column(field: &plan::Field) -> OutColumn {
    let (table_oid, attnum) = field.origin.unwrap_or((0, 0));
    OutColumn {
        name: field.name.clone(),
        ty: field.ty.clone(),
        table_oid,
        attnum,
        collation: field.collation.oid(),
        field_collations: match &field.collation {
            plan::Collation::Record(fields) => fields.iter().map(plan::Collation::oid).collect(),
            _ => Vec::new(),
        },
    }
}

/// Shared column names, for records.
pub(crate) fn names_of<'n>(names: impl Iterator<Item = &'n str>) -> Vec<Arc<str>> {
    names.map(Arc::from).collect()
}
