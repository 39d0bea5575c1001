//! CREATE VIEW, CREATE MATERIALIZED VIEW and REFRESH.

use super::Binder;
use super::alter::ddl;
use super::deparse::Tree;
use super::deparse::notes::Notes;
use catalog::{BoundSql, ColumnId, Dependency, Relation, ViewColumn};
use plan::{DdlPlan, Plan, Planned, Rel};
use schema_changes::NewView;
use syntax::ast::{Ident, ObjectName, Pos, Query, Stmt};
use syntax::{PlanError, Result, Tok, tokenize};

impl Binder<'_> {
    pub(super) fn new_view(
        &mut self,
        name: &ObjectName,
        columns: &[Ident],
        query: &Query,
        definition: &(String, Pos),
    ) -> Result<NewView> {
        let schema = self.creation_schema(name)?;
        let (rel, definition) = self.view_query(query, definition)?;
        if columns.len() > rel.width() {
            let message = "CREATE VIEW specifies more column names than columns";
            return Err(self.error("42601", message, columns[rel.width()].pos));
        }
        let mut view_columns: Vec<ViewColumn> = Vec::new();
        for (i, field) in rel.fields.iter().enumerate() {
            let name = columns.get(i).map_or_else(|| field.name.clone(), |n| n.name.clone());
            if view_columns.iter().any(|c| c.name == name) {
                let message = format!("column \"{name}\" specified more than once");
                return Err(PlanError::new("42701", message));
            }
            let collation = Self::derived_collation(field, || {
                format!("could not determine which collation to use for view column \"{name}\"")
            })?;
            view_columns.push(ViewColumn { name, ty: field.ty.clone(), collation });
        }
        Ok(NewView {
            schema,
            name: name.name().to_string(),
            columns: view_columns,
            definition,
            dependencies: self.dependencies(),
            or_replace: false,
            options: Default::default(),
        })
    }

    /// The options of a view after SET or RESET.
    pub(super) fn view_options(
        &mut self,
        view: catalog::Oid,
        changes: &[(String, Option<String>)],
    ) -> Result<syntax::schema::ViewOptions> {
        let view = self
            .context
            .catalog
            .view(view)
            .ok_or_else(|| PlanError::unsupported("altering a system view"))?;
        let mut options = view.options;
        for (name, value) in changes {
            syntax::set_view_option(&mut options, name, value.as_deref())?;
        }
        if options.check_option.is_some()
            && let Stmt::Query(query) =
                &*syntax::parse_one(&view.definition, catalog::TABLE_OPTIONS)?.ast
        {
            self.apart(Some(view.search_path.clone()), |b| b.allow_check_option(query))?;
        }
        Ok(options)
    }

    pub(super) fn allow_check_option(&mut self, query: &Query) -> Result<()> {
        let Some(why) = self.why_not_updatable(query)? else { return Ok(()) };
        let message = "WITH CHECK OPTION is supported only on automatically updatable views";
        Err(PlanError::new("0A000", message).hint(why))
    }

    /// The bound query, and its text as the catalog keeps it.
    pub(super) fn view_query(
        &mut self,
        query: &Query,
        (typed, pos): &(String, Pos),
    ) -> Result<(Rel, BoundSql)> {
        let (rel, notes) = self.noting(|b| b.top_query(query))?;
        // Of the statements with a definition, only CREATE MATERIALIZED VIEW sees the variables of a routine.
        if notes.reads_parameters() && self.variables.is_some() {
            let message = "materialized views may not be defined using bound parameters";
            return Err(PlanError::new("0A000", message));
        }
        let sql = self.stored_form(Tree::Query(query, &[]), &notes)?;
        // With all its parentheses it may be nested too deeply to be read back.
        let sql = if syntax::parse_one(&sql, catalog::TABLE_OPTIONS).is_ok() {
            sql
        } else {
            self.qualified_text(typed, *pos, &notes)?
        };
        self.use_returned_columns(&notes, &sql)?;
        Ok((rel, sql))
    }

    /// Makes `sql` depend on the columns that it names of the tables whose rows its functions return.
    fn use_returned_columns(&mut self, notes: &Notes, sql: &str) -> Result<()> {
        let catalog = self.context.catalog;
        for (routine, _) in notes.routines.values() {
            let table = catalog.routine(*routine).and_then(|own| catalog.table(own.returns.oid()));
            let Some(table) = table else { continue };
            for token in tokenize(sql)? {
                if let Tok::Word(name) | Tok::Quoted(name) = &token.tok
                    && let Some((ordinal, _)) = table.column_named(name)
                {
                    self.note_use(table.oid, Some(ordinal));
                }
            }
        }
        Ok(())
    }

    /// The relations and columns that the statement has used so far.
    pub(super) fn dependencies(&self) -> Vec<Dependency> {
        let dependency = |used: plan::RelationUse| {
            let table = self.context.catalog.table(used.relation);
            let columns = used.columns.iter().filter_map(|o| match table {
                Some(table) => table.columns.get(*o).map(|c| c.id),
                None => Some(ColumnId(*o as u16 + 1)),
            });
            Dependency { relation: used.relation, columns: columns.collect() }
        };
        self.uses().into_iter().map(dependency).collect()
    }

    /// The query runs with the privileges of the view's owner.
    pub(super) fn refresh(
        &mut self,
        name: &ObjectName,
        concurrently: bool,
        with_data: bool,
    ) -> Result<Planned> {
        let view = match self.relation(name)? {
            Relation::Table(table) => self.context.catalog.as_view(table.oid),
            _ => None,
        };
        let view = view.ok_or_else(|| {
            PlanError::new("0A000", format!("\"{}\" is not a materialized view", name.name()))
        })?;
        if concurrently && !with_data {
            return Err(PlanError::syntax(
                "CONCURRENTLY and WITH NO DATA options cannot be used together",
            ));
        }
        if concurrently {
            self.ignore("CONCURRENTLY", "readers wait until the refresh has committed");
        }
        let statement = syntax::parse_one(&view.definition, catalog::TABLE_OPTIONS)?;
        let Stmt::Query(query) = &*statement.ast else {
            return Err(PlanError::new("XX000", format!("view \"{}\" is not a query", view.name)));
        };
        self.view = Some(view.clone());
        let rel = self.apart(Some(view.search_path.clone()), |b| b.top_query(query))?;
        self.view = None;
        let types = rel.fields.iter().map(|field| &field.ty.ty);
        if !types.eq(view.columns.iter().map(|column| &column.ty.ty)) {
            return Err(PlanError::new(
                "42804",
                format!(
                    "the query of materialized view \"{}\" no longer has the types of its columns",
                    view.name
                ),
            ));
        }
        let query = with_data.then(|| self.plan_query(rel)).transpose()?.map(Box::new);
        Ok(ddl(DdlPlan::Refresh { table: view.oid, query }, "REFRESH MATERIALIZED VIEW"))
    }

    /// # Errors
    /// 55000 if the plan reads a materialized view that was left without data.
    pub(super) fn refuse_unpopulated(&self, plan: &Plan) -> Result<()> {
        let reads = match plan {
            Plan::Ddl(ddl) => {
                matches!(
                    **ddl,
                    DdlPlan::CreateTableAs { with_data: true, .. }
                        | DdlPlan::Refresh { query: Some(_), .. }
                )
            }
            Plan::Utility(_) => false,
            _ => true,
        };
        let mut tables =
            self.uses.keys().filter(|_| reads).filter_map(|oid| self.context.catalog.table(*oid));
        match tables
            .find(|table| table.materialized.as_ref().is_some_and(|view| !view.is_populated))
        {
            Some(table) => {
                let message =
                    format!("materialized view \"{}\" has not been populated", table.name);
                Err(PlanError::new("55000", message)
                    .hint("Use the REFRESH MATERIALIZED VIEW command."))
            }
            None => Ok(()),
        }
    }
}
