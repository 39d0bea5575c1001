//! The row of a table as a row of its parent or of the type that it is OF: `child::parent`.

use crate::state::Binder;
use datum::{ColumnType, SqlType};
use expr::Expr;
use sql_error::SqlError;
use syntax::Result;

/// Whether `from` is the row type of a table that descends from `to`, or is OF it. For stored text, it was so once.
pub(super) fn is_kind_of(binder: &Binder<'_>, from: &SqlType, to: &SqlType) -> bool {
    let catalog = binder.context.catalog;
    let Some((own, wanted)) =
        from.composite().zip(to.composite()).filter(|_| from.oid() != to.oid())
    else {
        return false;
    };
    if binder.in_stored_text() && wanted.names.iter().all(|name| own.names.contains(name)) {
        return true;
    }
    let of = catalog.table(from.oid()).and_then(|own| own.of_type.as_ref());
    of.is_some_and(|own| own.0.oid() == to.oid())
        || catalog.table_tree(to.oid()).iter().any(|own| own.oid == from.oid())
}

/// Takes the fields by name. Call it only if [`is_kind_of`] holds.
pub(super) fn as_row_of_parent(binder: &Binder<'_>, value: Expr, to: &SqlType) -> Result<Expr> {
    if value.is_volatile() {
        return Err(SqlError::unsupported("a cast of a volatile row to the type of its parent"));
    }
    let resolver = &binder.resolver;
    let names = to.composite().into_iter().flat_map(|own| own.names.iter());
    let fields = names.map(|name| resolver.field(resolver.repeat(&value)?, name, None));
    let ty = ColumnType::plain(to.clone());
    let row = resolver.cast(resolver.row(fields.collect::<Result<_>>()?)?, &ty, None)?;
    let branches = vec![(resolver.is_null_value(value, false)?, Expr::null(ty.clone()))];
    Ok(Expr::Case { branches, otherwise: Some(Box::new(row)), ty })
}
