//! The state that all parts of the binder share, and its lookups of relations and schemas.

use crate::context::BindContext;
use crate::facts::BindFacts;
use crate::findings::{Findings, Requirement};
use crate::notes::Notes;
use crate::scope::{Clause, Level, Scope, Witnesses};
use catalog::shadowing::NameScope;
use catalog::{Oid, Privileges, Relation, Securable, ViewDescriptor};
use expr::Resolver;
use plan::{Collation, CteId, Field, Plan, SourceId};
use sql_error::SqlError;
use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use syntax::ast::{Locking, ObjectName, Pos};
use syntax::{Positions, Result};

/// How `N'text'` is read. It is of type `character`; but where that does not fit, as for a date, the statement is bound
/// again with such literals untyped. Stored defaults, checks and views may rely on that.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum National {
    Unmet,
    Typed,
    Untyped,
}

/// The state of binding one statement. The functions that bind its parts take it as their first argument.
pub(crate) struct Binder<'a> {
    pub context: &'a BindContext<'a>,
    pub facts: &'a BindFacts<'a>,
    /// For positions; `None` while text that the user did not write is bound (views, defaults).
    pub text: Option<Positions<'a>>,
    pub resolver: Resolver<'a>,
    /// Query levels around what is bound, outermost first. Between two lies one Apply.
    pub levels: Vec<Level>,
    pub ctes: Vec<CteBinding>,
    pub found: Findings,
    pub next_cte: u32,
    pub search_path: Vec<String>,
    /// A default, check or generation expression is being bound. Its columns need no privilege.
    pub in_stored_expr: bool,
    pub view_depth: usize,
    /// Whose text is bound.
    pub view: Option<Arc<ViewDescriptor>>,
    /// Defaults bound so far, by table and ordinal: rows of one INSERT share them.
    pub defaults: HashMap<(Oid, usize), ::expr::Expr>,
    /// Levels from here on are neighbours in the FROM list that is bound.
    pub from_base: usize,
    /// Where what FROM joins is told apart, to be locked: the clauses that speak of it.
    pub locking: Option<Vec<Locking>>,
    pub next_source: u32,
    /// See `failing_constant::own_clauses`.
    pub own_clauses: [Option<usize>; 2],
    /// The statement has hints, so it takes no path that bypasses the optimizer.
    pub is_hinted: bool,
    /// The CTEs met so far that run before the body, for `Plan::WithWrites`.
    pub writes: Vec<(plan::CteId, plan::WithPart)>,
    /// Subqueries that run first, for `Plan::WithValues`, and the number of the next one's value; `None`: none may.
    pub values: Vec<Plan>,
    pub free_param: Option<usize>,
    /// Of the operands that are bound so far of the current expression.
    pub collation: plan::Collation,
    pub witnesses: Witnesses,
    pub scanned_system_columns: Mentioned,
    /// If there are any, the statement must be bound again.
    pub missed_system_columns: Mentioned,
    pub national: National,
    /// While text is bound that is to be printed.
    pub notes: RefCell<Option<Notes>>,
    pub policies: PolicyState,
    /// The functions whose bodies are being bound, outermost first.
    pub inlined: Vec<Oid>,
    pub variables: Option<Arc<syntax::Variables>>,
}

/// The cost of binding one node, in the units of `expr::work`.
pub(crate) const STEP_UNITS: usize = 8 * ::expr::work::STEP;

/// A view may read views that read views ...
const VIEW_DEPTH_MAX: usize = 100;

impl<'a> Binder<'a> {
    pub(crate) fn new(facts: &'a BindFacts<'a>, text: &'a str, mut resolver: Resolver<'a>) -> Self {
        let context = facts.context;
        if let Some(database) = context.catalog.database(context.database) {
            resolver.released = expr::ReleasedResults {
                of_hashes: database.results.has_released_hashes(),
                of_others: database.results.are_released(),
            };
        }
        Self {
            context,
            facts,
            text: Some(Positions::new(text)),
            resolver,
            levels: Vec::new(),
            ctes: Vec::new(),
            found: Findings::default(),
            next_cte: 0,
            search_path: context.search_path.to_vec(),
            in_stored_expr: false,
            view_depth: 0,
            view: None,
            defaults: HashMap::new(),
            from_base: 0,
            locking: None,
            next_source: 0,
            own_clauses: [None; 2],
            is_hinted: false,
            writes: Vec::new(),
            values: Vec::new(),
            free_param: None,
            collation: Default::default(),
            witnesses: Witnesses::Omitted,
            scanned_system_columns: Mentioned::new(),
            missed_system_columns: Mentioned::new(),
            national: National::Unmet,
            notes: RefCell::default(),
            policies: PolicyState::default(),
            inlined: Vec::new(),
            variables: None,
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
    ) -> SqlError {
        SqlError::new(sqlstate, message).at(self.at(pos))
    }

    pub(crate) fn fresh_cte(&mut self) -> plan::CteId {
        self.next_cte += 1;
        plan::CteId(self.next_cte)
    }

    pub(crate) fn fresh_source(&mut self) -> SourceId {
        self.next_source += 1;
        SourceId(self.next_source)
    }

    /// Runs `inner` on a stack that suffices for the deepest text the parser lets through.
    pub(crate) fn deeper<T>(&mut self, inner: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.resolver.ctx.charge(STEP_UNITS)?;
        plan::stack::with_stack(|| inner(self))
    }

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
    pub(crate) fn check_usage(&self, name: &ObjectName) -> Result<()> {
        let catalog = self.context.catalog;
        let Some(schema) =
            name.schema().and_then(|name| catalog.schema_oid(self.context.database, name))
        else {
            return Ok(());
        };
        let usable =
            self.context.rights.require(Privileges::USAGE, Securable::Schema(schema), catalog);
        usable.map_err(|error| error.at(self.at(name.pos())))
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

    /// Notes a use that reads the column with this ordinal, or no particular one.
    pub(crate) fn note_read(&mut self, relation: Oid, column: Option<usize>) {
        self.found.note_use(relation, column);
        self.need(Privileges::SELECT, relation, column);
    }

    /// Notes a privilege that the statement needs on a column, or on any column if none is given.
    pub(crate) fn need(&mut self, privilege: Privileges, relation: Oid, column: Option<usize>) {
        if !self.in_stored_expr && self.context.rights.is_enforced() {
            let view = self.view.as_ref().filter(|view| !view.options.security_invoker);
            let definer = view.map(|view| view.owner);
            self.found.needed.insert(Requirement { definer, relation, privilege, column });
        }
    }

    /// The same for each of `columns`.
    pub(crate) fn need_each(&mut self, privilege: Privileges, relation: Oid, columns: &[usize]) {
        self.need(privilege, relation, None);
        columns.iter().for_each(|column| self.need(privilege, relation, Some(*column)));
    }

    pub(crate) fn in_stored_text(&self) -> bool {
        self.facts.is_stored_text.load(Ordering::Relaxed)
    }

    /// Binds text of the catalog's (a view, a default) in the same statement, with no outer scope.
    pub(crate) fn apart<T>(
        &mut self,
        search_path: Option<Vec<String>>,
        inner: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        if self.view_depth >= VIEW_DEPTH_MAX {
            return Err(SqlError::new("54001", "stack depth limit exceeded"));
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

    pub(crate) fn push_level(&mut self, scope: Scope, clause: Clause) {
        self.levels.push(Level::new(scope, clause));
    }

    pub(crate) fn pop_level(&mut self) -> Level {
        self.levels.pop().expect("every pop_level follows its push_level")
    }

    pub(crate) fn level(&mut self) -> &mut Level {
        self.levels.last_mut().expect("expressions are bound at some level")
    }

    /// Runs `inner` with the current level set to another clause.
    pub(crate) fn in_clause<T>(
        &mut self,
        clause: Clause,
        inner: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let old = std::mem::replace(&mut self.level().clause, clause);
        let result = inner(self);
        self.level().clause = old;
        result
    }

    pub(crate) fn note(&self, record: impl FnOnce(&mut Notes)) {
        if let Some(notes) = self.notes.borrow_mut().as_mut() {
            record(notes);
        }
    }

    /// Runs `bind` and returns what it recorded on the way.
    pub(crate) fn noting<T>(
        &mut self,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<(T, Notes)> {
        let around = self.notes.replace(Some(Notes::default()));
        let was_off = std::mem::replace(&mut self.policies.is_off, true);
        let literals = self.resolver.record_literal_types(Some(HashMap::new()));
        let bound = bind(self);
        self.policies.is_off = was_off;
        let mut notes = self.notes.replace(around).unwrap_or_default();
        notes.literal_types = self.resolver.record_literal_types(literals).unwrap_or_default();
        Ok((bound?, notes))
    }

    pub(crate) fn name_scope(&self) -> NameScope<'_> {
        NameScope { search_path: &self.search_path, ..self.facts.name_scope() }
    }

    pub(crate) fn binds_stored_text(&self) -> bool {
        self.in_stored_text()
            || match &self.variables {
                Some(variables) => variables.is_standard_body,
                None => self.context.rights.is_for_stored_text(),
            }
    }

    /// Notes that an operand of the current expression has this collation.
    pub(crate) fn add_collation(&mut self, collation: Collation) {
        if collation != Collation::Default {
            self.collation = std::mem::take(&mut self.collation).merge(collation);
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct CteBinding {
    pub name: String,
    pub id: CteId,
    /// `None` while a recursive query's first term is bound.
    pub fields: Option<Vec<Field>>,
    /// How many of the last `fields` are no part of `*`: those of SEARCH and CYCLE, within the recursive term.
    pub unexpanded: usize,
    /// The fields of the records in its columns, where they are known.
    pub shapes: Vec<Option<std::sync::Arc<datum::RecordShape>>>,
    /// False for a write without RETURNING.
    pub has_rows: bool,
    pub references: usize,
    /// False before its turn in a WITH that is not recursive.
    pub defined: bool,
}

impl CteBinding {
    pub(crate) fn new(name: String, id: CteId, fields: Option<Vec<Field>>) -> Self {
        Self {
            name,
            id,
            fields,
            unexpanded: 0,
            shapes: Vec::new(),
            has_rows: true,
            references: 0,
            defined: true,
        }
    }

    pub(crate) fn is_visible(&self) -> bool {
        self.defined
    }
}

#[derive(Default)]
pub(crate) struct PolicyState {
    /// A definition is being bound, which will not run and must not depend on policies.
    pub is_off: bool,
    /// The tables whose policies are being bound, the innermost last, each with the view that reads it.
    pub open: Vec<(Oid, Option<Oid>)>,
}

impl PolicyState {
    pub(crate) fn is_binding(&self) -> bool {
        !self.open.is_empty()
    }
}

/// The columns that scans are to give, each with its table.
pub(crate) type Mentioned = BTreeSet<(Oid, &'static str)>;
