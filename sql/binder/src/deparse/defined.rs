//! The operators and casts of the catalog. Stored text calls them by name, and the other styles show their syntax.

use super::expr::{Parent, Shape, Text};
use super::{Printer, Style};
use crate::query::scalar::routine_call::{choose, overload_mark, pattern};
use catalog::Oid;
use catalog::deparse::qualified;
use catalog::routine::RoutineDescriptor;
use datum::SqlType;
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{Expr as Ast, ExprKind};

impl Printer<'_> {
    /// `None` unless `ast` applies an operator or a cast of the catalog.
    pub(super) fn defined_syntax(&mut self, ast: &Ast) -> Result<Option<Text>> {
        let (pos, operands): (_, Vec<&Ast>) = match &ast.kind {
            ExprKind::Unary(op, arg) => (op.pos, vec![&**arg]),
            ExprKind::Binary(op, left, right) => (op.pos, vec![&**left, &**right]),
            ExprKind::Call(call) => {
                (call.name.pos(), call.args.iter().map(|arg| &arg.value).collect())
            }
            _ => return Ok(None),
        };
        let catalog = self.catalog;
        let Some((oid, types)) = self.notes.routines.get(&pos).cloned() else { return Ok(None) };
        let Some(routine) = catalog.routine(oid).filter(|own| own.is_syntax()) else {
            return Ok(None);
        };
        let mut texts = Vec::with_capacity(operands.len());
        for (operand, ty) in operands.into_iter().zip(&types) {
            let text = self.converted(operand, Some(ty))?;
            // With the exact types, no later overload can capture the call.
            let is_spelled = self.style == Style::Stored
                && *ty != self.type_of(operand)
                && *ty != SqlType::Record;
            texts.push(if is_spelled { self.cast_of(text, &ty.clone().into()) } else { text });
        }
        Ok(Some(self.applied(routine, texts, &types)))
    }

    /// `text` is that of `ast`, which a cast of the catalog may convert.
    pub(super) fn with_defined_cast(&self, ast: &Ast, text: Text) -> Result<Text> {
        let Some((oid, _)) = self.notes.cast_of(ast) else { return Ok(text) };
        let missing =
            |oid: Oid| SqlError::new(sqlstate::INTERNAL_ERROR, format!("cast {oid} is gone"));
        let cast = self.catalog.routine(*oid).ok_or_else(|| missing(*oid))?;
        let types =
            Vec::from_iter(cast.inputs().filter_map(|own| Some(own.ty.concrete()?.ty.clone())));
        Ok(self.applied(cast, vec![text], &types))
    }

    fn applied(
        &self,
        routine: &RoutineDescriptor,
        mut operands: Vec<Text>,
        types: &[SqlType],
    ) -> Text {
        if self.style == Style::Stored {
            let name = qualified(self.catalog, routine.schema, &routine.name);
            let mark =
                self.mark_among_overloads(routine, types).map(|mark| format!("/*{mark:020}*/"));
            let args = Vec::from_iter(operands.into_iter().map(|own| own.sql)).join(", ");
            return Text::atom(format!("{name}({}{args})", mark.unwrap_or_default()));
        }
        if let (Some(_), Some(to), 1) = (routine.cast(), routine.returns.concrete(), operands.len())
        {
            return self.cast_of(operands.remove(0), to);
        }
        // An operator of pg_catalog comes first in every search path.
        let patterns = Vec::from_iter(routine.inputs().map(|own| pattern(&own.ty)));
        let is_hidden =
            expr::registry::operators(&routine.name).iter().any(|own| own.args == patterns);
        let names = if is_hidden {
            catalog::deparse::Names::qualifying(routine.database)
        } else {
            self.names
        };
        let symbol = routine.qualified_symbol(self.catalog, names);
        let symbol = if symbol == routine.name { symbol } else { format!("OPERATOR({symbol})") };
        let within = |text: Text| self.within(text, Parent::Other(Shape::Operator, true));
        let mut words = Vec::from_iter(operands.into_iter().map(within));
        words.insert(words.len().saturating_sub(1), symbol);
        let sql = words.join(" ");
        Text {
            sql: if self.style == Style::Pretty { sql } else { format!("({sql})") },
            shape: Shape::Operator,
        }
    }

    /// Which overload a stored call means, if the types of its arguments do not tell.
    fn mark_among_overloads(&self, routine: &RoutineDescriptor, types: &[SqlType]) -> Option<u64> {
        let catalog = self.catalog;
        let all = catalog.resolve_routines(
            routine.database,
            &[],
            catalog.schema_name(routine.schema),
            &routine.name,
        );
        let args =
            Vec::from_iter(types.iter().map(|ty| expr::Expr::column(0, catalog.current_type(ty))));
        let chosen =
            choose(&routine.name, &all, None, &args, &expr::CallOptions::default()).ok().flatten();
        let is_chosen = chosen.is_some_and(|own| all[own.overload].oid == routine.oid);
        (!is_chosen).then(|| overload_mark(routine, catalog))
    }
}
