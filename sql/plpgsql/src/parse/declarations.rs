//! The DECLARE section: variables, aliases and bound cursors, and the ways to write a type.

use super::Parser;
use super::tokens::syntax;
use crate::ast::{BoundCursor, Declaration, SqlKind, VariableId};
use catalog::Relation;
use datum::keywords::quote_identifier;
use datum::{ColumnType, SqlType};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

impl Parser<'_> {
    pub(super) fn declarations(&mut self) -> SqlResult<Vec<Declaration>> {
        let mut declarations = Vec::new();
        while self.word() != "begin" {
            if self.accept("declare") {
                continue;
            }
            if self.word() == "<<" {
                return Err(syntax("block label must be placed before DECLARE, not after"));
            }
            let line = self.line();
            let name = self.new_name()?;
            if self.accept("alias") {
                self.alias(&name)?;
            } else if matches!(self.word(), "cursor" | "scroll" | "no") {
                let variable = self.bound_cursor(&name)?;
                declarations.push(Declaration { line, variable, default: None });
            } else {
                declarations.push(self.variable(&name, line)?);
            }
            self.expect(";")?;
        }
        Ok(declarations)
    }

    fn new_name(&mut self) -> SqlResult<String> {
        self.host.eval().charge(expr::work::STEP * self.variables.len())?;
        let name = self.name()?;
        if self.names.is_local(self.scope, &name) {
            return Err(syntax(format!("duplicate declaration at or near \"{name}\"")));
        }
        if self.variable_named(std::slice::from_ref(&name)).is_some() {
            let message = format!("variable \"{name}\" shadows a previously defined variable");
            self.shadowing.report(SqlError::new(sqlstate::DUPLICATE_ALIAS, message), self.host)?;
        }
        Ok(name)
    }

    fn alias(&mut self, name: &str) -> SqlResult<()> {
        self.expect("for")?;
        let original = self.target_name()?;
        let id = self.variable_named(&original).ok_or_else(|| {
            SqlError::new(
                sqlstate::UNDEFINED_OBJECT,
                format!("variable \"{}\" does not exist", original.join(".")),
            )
        })?;
        self.add_name(name, id);
        Ok(())
    }

    fn variable(&mut self, name: &str, line: u32) -> SqlResult<Declaration> {
        let is_constant = self.accept("constant");
        let collation = self.borrowed_collation();
        let ty = self.data_type()?;
        if ty.ty.is_pseudo() && ty.ty != SqlType::Record {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                format!("variable \"{name}\" has pseudo-type {ty}"),
            ));
        }
        if self.accept("collate") {
            return Err(SqlError::unsupported("COLLATE on a PL/pgSQL variable"));
        }
        let is_not_null = self.accept("not");
        if is_not_null {
            self.expect("null")?;
        }
        let has_default = self.accept(":=") || self.accept("=") || self.accept("default");
        let default = has_default.then(|| self.expression(&[";"])).transpose()?;
        if is_not_null && !has_default {
            return Err(SqlError::new(
                sqlstate::NULL_VALUE_NOT_ALLOWED,
                format!(
                    "variable \"{name}\" must have a default value, since it's declared NOT NULL"
                ),
            ));
        }
        let variable = self.declare(name, ty);
        self.variables[variable].collation = collation;
        self.variables[variable].is_constant = is_constant;
        self.variables[variable].is_not_null = is_not_null;
        Ok(Declaration { line, variable, default })
    }

    fn bound_cursor(&mut self, name: &str) -> SqlResult<VariableId> {
        let scroll = self.scroll()?;
        self.expect("cursor")?;
        let outer = self.scope;
        self.begin_level(Some(name), false);
        let mut arguments = Vec::new();
        if self.accept("(") {
            arguments = self.separated(",", |p| {
                let (name, ty) = (p.new_name()?, p.data_type()?);
                Ok(p.declare(&name, ty))
            })?;
            self.expect(")")?;
        }
        if !self.accept("is") {
            self.expect("for")?;
        }
        let query = self.cursor_query(scroll)?;
        self.scope = outer;
        let variable = self.declare(name, SqlType::Refcursor.into());
        self.variables[variable].cursor = Some(Arc::new(BoundCursor { arguments, query }));
        Ok(variable)
    }

    fn data_type(&mut self) -> SqlResult<ColumnType> {
        let first = self.at;
        let name = self.dotted_name();
        if !name.is_empty() && self.accept("%") {
            let ty = if self.accept("rowtype") {
                self.row_type(&name)?
            } else {
                self.expect("type")?;
                self.type_of(&name).ok_or_else(|| {
                    syntax(format!("invalid type name \"{}\"", self.text_since(first)))
                })?
            };
            if self.accept("[") || self.accept("array") {
                return Err(sql_error::SqlError::unsupported("an array of %TYPE or %ROWTYPE"));
            }
            return Ok(ty);
        }
        self.at = first;
        let ends = [";", ",", ")", "collate", "not", ":=", "=", "default"];
        match self.skip_until(&ends, SqlKind::Expression)? {
            "" => Err(self.error_here("missing data type declaration")),
            text => self.host.type_named(text).map_err(|error| error.within(text)),
        }
    }

    /// `name%ROWTYPE`. System tables have no row types, so `record` stands in for them.
    fn row_type(&self, name: &[String]) -> SqlResult<ColumnType> {
        let relation = self.relation(name);
        if let Some(Relation::Virtual(_)) = relation {
            return Ok(SqlType::Record.into());
        }
        relation
            .and_then(|relation| self.host.catalog().column_type(relation.oid()))
            .or_else(|| {
                self.host.type_named(&quoted(name)).ok().filter(|ty| ty.ty.composite().is_some())
            })
            .ok_or_else(|| SqlError::no_relation(&name.join(".")))
    }

    /// The collation that comes with the next type, if that is `name%TYPE`. It consumes nothing.
    fn borrowed_collation(&mut self) -> Option<u32> {
        let first = self.at;
        let name = self.dotted_name();
        let is_borrowed = !name.is_empty() && self.accept("%") && self.accept("type");
        self.at = first;
        let (column, relation) = name.split_last().filter(|_| is_borrowed)?;
        if let Some(variable) = self.variable_named(&name) {
            return self.variables[variable].collation;
        }
        let row = self.row_type(relation).ok()?;
        let at = row.ty.composite()?.names.iter().position(|own| **own == **column)?;
        self.host.catalog().field_collation(row.ty.oid(), at)
    }

    /// `name%TYPE`, of a variable or of a relation's column.
    fn type_of(&self, name: &[String]) -> Option<ColumnType> {
        if let Some(variable) = self.variable_named(name) {
            return Some(self.variables[variable].ty.clone());
        }
        let (column, relation) = name.split_last()?;
        if let Some(Relation::Virtual(table)) = self.relation(relation) {
            return Some(table.columns[table.column_index(column)?].ty.clone().into());
        }
        let row = self.row_type(relation).ok()?;
        let composite = row.ty.composite()?;
        let at = composite.names.iter().position(|own| **own == **column)?;
        Some(composite.fields[at].clone())
    }

    fn relation(&self, name: &[String]) -> Option<Relation<'_>> {
        let oid = self.host.eval().facts.object_names().relation_oid(&quoted(name))?;
        self.host.catalog().relation_by_oid(oid)
    }
}

fn quoted(name: &[String]) -> String {
    let parts: Vec<_> = name.iter().map(|part| quote_identifier(part)).collect();
    parts.join(".")
}
