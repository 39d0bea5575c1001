//! INSERT, UPDATE, DELETE and MERGE, which the bodies of routines may have. INSERT always gets its list of columns.

use super::query::LEVEL;
use super::{Printer, Style};
use crate::notes::Qualifier;
use crate::query::write::indirection::Part;
use catalog::Oid;
use datum::keywords::quote_identifier;
use datum::{ColumnType, SqlType};
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{
    AssignedColumn, Assignment, ConflictTarget, Delete, Expr as Ast, ExprKind, Ident, Indirection,
    Insert, InsertFrom, Merge, MergeAction, MergeMatch, ObjectName, OnConflictClause, Overriding,
    Query, ReturningClause, SetExpr, Stmt, Update, With,
};

impl Printer<'_> {
    pub(super) fn statement(&mut self, statement: &Stmt) -> Result<String> {
        match statement {
            Stmt::Query(query) => self.subquery(query),
            Stmt::Insert(insert) => self.insert(insert),
            Stmt::Update(update) => self.update(update),
            Stmt::Delete(delete) => self.delete(delete),
            Stmt::Merge(merge) => self.merge(merge),
            _ => Err(SqlError::new(
                sqlstate::INTERNAL_ERROR,
                "a utility statement cannot be printed",
            )),
        }
    }

    pub(super) fn insert(&mut self, insert: &Insert) -> Result<String> {
        self.write(insert.with.as_ref(), &insert.table, |p, table| {
            if insert.on_conflict.as_ref().is_some_and(|clause| clause.update.is_some()) {
                p.taken.insert("excluded".to_owned(), None);
            }
            let target = p.target(table, false, insert.alias.as_ref(), " AS");
            let (source, width) = match &insert.source {
                InsertFrom::DefaultValues => (" DEFAULT VALUES".to_owned(), 0),
                InsertFrom::Query(query) => p.inserted_rows(table, &insert.columns, query)?,
            };
            let columns = p.inserted_columns(table, &insert.columns, width)?;
            let mut sql =
                format!("INSERT INTO {target}{columns}{}{source}", overriding(insert.overriding));
            if let Some(clause) = &insert.on_conflict {
                sql += &p.on_conflict(table, clause)?;
            }
            Ok(sql + &p.returning(&insert.returning)?)
        })
    }

    pub(super) fn update(&mut self, update: &Update) -> Result<String> {
        self.write(update.with.as_ref(), &update.table, |p, table| {
            Ok(format!(
                "UPDATE {} SET {}{}{}{}",
                p.target(table, update.only, update.alias.as_ref(), ""),
                p.assignments(table, &update.set)?,
                p.sources("FROM", &update.from)?,
                p.changed_rows(update.filter.as_ref(), update.current_of.as_ref())?,
                p.returning(&update.returning)?
            ))
        })
    }

    pub(super) fn delete(&mut self, delete: &Delete) -> Result<String> {
        self.write(delete.with.as_ref(), &delete.table, |p, table| {
            Ok(format!(
                "DELETE FROM {}{}{}{}",
                p.target(table, delete.only, delete.alias.as_ref(), ""),
                p.sources("USING", &delete.using)?,
                p.changed_rows(delete.filter.as_ref(), delete.current_of.as_ref())?,
                p.returning(&delete.returning)?
            ))
        })
    }

    pub(super) fn merge(&mut self, merge: &Merge) -> Result<String> {
        self.write(merge.with.as_ref(), &merge.table, |p, table| {
            let mut sql = format!(
                "MERGE INTO {}{}{}ON {}",
                p.target(table, merge.only, merge.alias.as_ref(), ""),
                p.sources("USING", std::slice::from_ref(&merge.source))?,
                p.line(-5),
                p.converted(&merge.on, Some(&SqlType::Bool))?.sql
            );
            for clause in &merge.clauses {
                let when = match clause.when {
                    MergeMatch::Matched => "MATCHED",
                    MergeMatch::NotByTarget => "NOT MATCHED",
                    MergeMatch::NotBySource => "NOT MATCHED BY SOURCE",
                };
                sql += &format!("{}WHEN {when}", p.line(-5));
                if let Some(condition) = &clause.condition {
                    let condition = p.converted(condition, Some(&SqlType::Bool))?.sql;
                    sql += &format!("{}AND {condition}", p.line(-4));
                }
                sql += &format!("{}THEN {}", p.line(-4), p.merge_action(table, &clause.action)?);
            }
            Ok(sql + &p.returning(&merge.returning)?)
        })
    }

    fn merge_action(&mut self, table: Oid, action: &MergeAction) -> Result<String> {
        Ok(match action {
            MergeAction::Nothing => "DO NOTHING".to_owned(),
            MergeAction::Delete => "DELETE".to_owned(),
            MergeAction::Update(set) => format!("UPDATE SET {}", self.assignments(table, set)?),
            MergeAction::Insert { values, .. } if values.is_empty() => {
                "INSERT DEFAULT VALUES".to_owned()
            }
            MergeAction::Insert { columns, overriding: kind, values } => {
                let values = self.written_row(table, columns, values)?;
                let columns = self.inserted_columns(table, columns, values.len())?;
                let (kind, line) = (overriding(*kind), self.line(-3));
                format!("INSERT{columns}{kind}{line}VALUES ({})", values.join(", "))
            }
        })
    }

    /// `with`, and what `rest` prints for the target.
    fn write(
        &mut self,
        with: Option<&With>,
        target: &ObjectName,
        rest: impl FnOnce(&mut Self, Oid) -> Result<String>,
    ) -> Result<String> {
        let table = self.notes.relations.get(&target.pos()).copied();
        let table = table
            .ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "a target was not bound"))?;
        self.note_target_columns(table);
        self.over_tables(true, |p| {
            let with = with.map_or(Ok(String::new()), |with| p.with(with))?;
            Ok(format!("{with} {}", p.indented(LEVEL, |p| rest(p, table))?))
        })
    }

    /// `keyword` goes before an alias.
    fn target(&mut self, table: Oid, only: bool, alias: Option<&Ident>, keyword: &str) -> String {
        let name = self.names.relation(self.catalog, table).unwrap_or_default();
        let alias = match alias {
            Some(alias) => Some(self.item_alias(alias, &[])),
            None => {
                let own = self.claim_name(table);
                let qualifier = self.qualifier(&Qualifier::Relation(table, Some(0)));
                (qualifier != quote_identifier(&own)).then_some(qualifier)
            }
        };
        let alias = alias.map_or_else(String::new, |alias| format!("{keyword} {alias}"));
        format!("{}{name}{alias}", if only { "ONLY " } else { "" })
    }

    /// The source of an INSERT, and its number of columns. That is zero if it is not known.
    fn inserted_rows(
        &mut self,
        table: Oid,
        columns: &[AssignedColumn],
        query: &Query,
    ) -> Result<(String, usize)> {
        if let Query { with: None, body: SetExpr::Values(rows), limit: None, offset: None, .. } =
            query
            && query.order.is_empty()
        {
            let (start, comma) = match rows.len() {
                1 => (self.line(-6), ", "),
                _ => (" ".to_owned(), ","),
            };
            let mut width = 0;
            let rows = self.list(rows, |p, row| {
                let values = p.written_row(table, columns, row)?;
                width = values.len();
                Ok(format!("({})", values.join(comma)))
            })?;
            return Ok((format!("{start}VALUES {rows}"), width));
        }
        let (sql, outputs) = self.query_within(query, &[], None)?;
        Ok((format!(" {sql}"), if self.notes.has_open_star { 0 } else { outputs.len() }))
    }

    /// The values for `columns`, or for the first columns of the table if there are none.
    fn written_row(
        &mut self,
        table: Oid,
        columns: &[AssignedColumn],
        values: &[Ast],
    ) -> Result<Vec<String>> {
        let types: Vec<Option<ColumnType>> = if columns.is_empty() {
            let row = self.bound_in.column_type(table);
            let fields = row.iter().filter_map(|row| row.ty.composite());
            fields.flat_map(|own| own.fields.iter().cloned().map(Some)).collect()
        } else {
            columns.iter().map(|column| self.assigned_type(table, column)).collect()
        };
        self.items(values, |p, at, ast| p.assigned(ast, types.get(at).and_then(Option::as_ref)))
    }

    fn assigned_type(&self, table: Oid, column: &AssignedColumn) -> Option<ColumnType> {
        let row = self.bound_in.column_type(table)?;
        let row = row.ty.composite()?;
        let at = row.names.iter().position(|own| **own == *column.name.name)?;
        Part { name: "", path: &column.path, pos: 0 }.ty(&row.fields[at])
    }

    fn inserted_columns(
        &mut self,
        table: Oid,
        given: &[AssignedColumn],
        width: usize,
    ) -> Result<String> {
        let list = if given.is_empty() {
            let names = self.bound_columns(table).into_iter().take(width);
            self.list(names, |p, name| Ok(quote_identifier(&p.renamed(table, &name)).into_owned()))?
        } else {
            self.list(given, |p, column| p.assigned_column(table, column))?
        };
        Ok(if list.is_empty() { list } else { format!(" ({list})") })
    }

    fn assigned_column(&mut self, table: Oid, column: &AssignedColumn) -> Result<String> {
        let mut sql = quote_identifier(&self.renamed(table, &column.name.name)).into_owned();
        for (at, step) in column.path.iter().enumerate() {
            sql += &match step {
                Indirection::Subscript(subscript) => self.bracketed(subscript)?,
                Indirection::Field(field) => {
                    let row = AssignedColumn {
                        name: column.name.clone(),
                        path: column.path[..at].into(),
                    };
                    let row = self.assigned_type(table, &row).map_or(0, |row| row.ty.oid());
                    format!(".{}", quote_identifier(&self.renamed(row, &field.name)))
                }
            };
        }
        Ok(sql)
    }

    fn assignments(&mut self, table: Oid, list: &[Assignment]) -> Result<String> {
        self.list(list, |p, Assignment { columns, value, multiple }| {
            let names = p.list(columns, |p, column| p.assigned_column(table, column))?;
            Ok(match &value.kind {
                ExprKind::Row(fields) if *multiple => {
                    let values = p.written_row(table, columns, fields)?;
                    format!("({names}) = ROW({})", values.join(", "))
                }
                ExprKind::Scalar(query) if *multiple => {
                    format!("({names}) = ({})", p.subquery(query)?)
                }
                _ => {
                    let ty = columns.first().and_then(|column| p.assigned_type(table, column));
                    format!("{names} = {}", p.assigned(value, ty.as_ref())?)
                }
            })
        })
    }

    fn on_conflict(&mut self, table: Oid, clause: &OnConflictClause) -> Result<String> {
        let target = match &clause.target {
            None => String::new(),
            Some(ConflictTarget::Constraint(name)) => {
                format!(" ON CONSTRAINT {}", self.constraint_name(table, &name.name))
            }
            Some(ConflictTarget::Columns { columns, classes, filter }) => {
                let around = std::mem::replace(&mut self.qualifies_columns, false);
                let keys = columns.iter().zip(classes).map(|(key, class)| {
                    let class =
                        class.as_ref().map(|own| format!(" {}", quote_identifier(&own.name)));
                    Ok(self.exprs(std::slice::from_ref(key), None)? + &class.unwrap_or_default())
                });
                let keys = keys.collect::<Result<Vec<String>>>().map(|own| own.join(", "));
                let filter = self.filter(filter.as_ref());
                self.qualifies_columns = around;
                format!("({}){}", keys?, filter?)
            }
        };
        let action = match &clause.update {
            None => "NOTHING".to_owned(),
            Some((set, filter)) => {
                let set = self.assignments(table, set)?;
                format!("UPDATE SET {set}{}", self.filter(filter.as_ref())?)
            }
        };
        Ok(format!(" ON CONFLICT{target} DO {action}"))
    }

    fn constraint_name(&self, table: Oid, name: &str) -> String {
        let renamed = || {
            let oid = self.bound_in.table(table)?.constraint_named(name)?.oid;
            let mut constraints = self.catalog.table(table)?.constraints.iter();
            Some(constraints.find(|own| own.oid == oid)?.name.as_str())
        };
        quote_identifier(renamed().unwrap_or(name)).into_owned()
    }

    fn changed_rows(&mut self, filter: Option<&Ast>, cursor: Option<&Ident>) -> Result<String> {
        let Some(cursor) = cursor else { return self.filter(filter) };
        Ok(format!("{}WHERE CURRENT OF {}", self.line(-6), quote_identifier(&cursor.name)))
    }

    fn returning(
        &mut self,
        ReturningClause { items, aliases }: &ReturningClause,
    ) -> Result<String> {
        if items.is_empty() {
            return Ok(String::new());
        }
        let alias = |(word, alias): (&str, &Option<Ident>)| {
            Some(format!("{word} AS {}", quote_identifier(&alias.as_ref()?.name)))
        };
        let aliases = Vec::from_iter(["OLD", "NEW"].into_iter().zip(aliases).filter_map(alias));
        let with = if aliases.is_empty() {
            String::new()
        } else {
            format!(" WITH ({})", aliases.join(", "))
        };
        let literals = (self.style != Style::Stored).then_some(&SqlType::Text);
        Ok(format!("{}RETURNING{with}{}", self.line(-6), self.select_list(items, &[], literals)?.0))
    }
}

fn overriding(kind: Option<Overriding>) -> &'static str {
    match kind {
        None => "",
        Some(Overriding::System) => " OVERRIDING SYSTEM VALUE",
        Some(Overriding::User) => " OVERRIDING USER VALUE",
    }
}
