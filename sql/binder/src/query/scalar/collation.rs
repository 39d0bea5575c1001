//! The collations of expressions, and what follows from them for functions and sort keys.
//!
//! While an expression is bound, `Binder::collation` collects the collations of its operands. A function is then told
//! which characters are letters, and a function that orders its arguments is told their order. Only a
//! nondeterministic collation changes equality: see `equality.rs`.

use super::bind_expr;
use super::equality::{
    compare_by_keys, is_nondeterministic, needs_bytes, not_supported_for, replace_by_keys,
};
use crate::state::Binder;
use catalog::Oid;
use catalog::collation::{CollationDescriptor, DEFAULT_COLLATION};
use catalog::deparse::Names;
use datum::{ColumnType, SqlType, TextOrder};
use expr::{BoundFunction, Ctype, Expr};
use plan::{Collation, Field, SortKey, innermost};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;
use syntax::Result;
use syntax::ast::{Expr as Ast, ObjectName, OrderItem, Pos};

const USE_COLLATE: &str = "Use the COLLATE clause to set the collation explicitly.";

/// How one item of an ORDER BY sorts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sorting {
    descending: bool,
    nulls_first: bool,
    order: Option<TextOrder>,
}

impl Sorting {
    pub(crate) fn key(&self, expr: Expr) -> SortKey {
        let expr = expr.sort_key(self.order.as_ref());
        SortKey { expr, descending: self.descending, nulls_first: self.nulls_first }
    }

    pub(crate) fn is_by_bytes(&self) -> bool {
        self.order.is_none()
    }
}

/// What `inner` answers, and the collation of the expressions that it binds.
pub(crate) fn collated<'a, T>(
    binder: &mut Binder<'a>,
    inner: impl FnOnce(&mut Binder<'a>) -> Result<T>,
) -> Result<(T, Collation)> {
    let around = std::mem::take(&mut binder.collation);
    let result = inner(binder);
    let own = std::mem::replace(&mut binder.collation, around);
    Ok((result?, own))
}

/// `arg COLLATE name`.
pub(super) fn bind_collate(
    binder: &mut Binder<'_>,
    arg: Expr,
    name: &ObjectName,
    pos: Pos,
) -> Result<Expr> {
    let arg = binder.resolver.default_unknown(arg)?;
    let oid = collation_for_type(binder, name, arg.sql_type(), pos)?;
    binder.note(|notes| _ = notes.collations.insert(name.pos(), oid));
    binder.collation = Collation::Explicit(oid);
    Ok(arg)
}

/// `COLLATION FOR (arg)`.
pub(super) fn collation_for(binder: &mut Binder<'_>, arg: &Ast) -> Result<Expr> {
    let (bound, collation) = collated(binder, |b| bind_expr(b, arg))?;
    expect_collatable(binder, bound.sql_type(), arg.pos)?;
    let is_known = !bound.is_unknown() && !matches!(collation, Collation::Conflict(..));
    let names = Names::new(binder.context.database, &binder.search_path);
    let oid = collation.oid().unwrap_or(DEFAULT_COLLATION);
    let name = names.collation(binder.context.catalog, oid).filter(|_| is_known);
    Ok(name.map_or_else(|| Expr::null(SqlType::Text), Expr::text))
}

// ---- names ----

pub(crate) fn find_collation<'a>(
    binder: &Binder<'a>,
    name: &ObjectName,
) -> Result<&'a CollationDescriptor> {
    binder.check_database(name)?;
    let (catalog, database) = (binder.context.catalog, binder.context.database);
    let found = match name.schema() {
        None => catalog.resolve_collation(database, &binder.search_path, name.name()),
        Some(schema) => {
            if !is_stored_text(binder) {
                binder.check_usage(name)?;
            }
            catalog.collation_in(binder.schema(schema, name.pos())?, name.name())
        }
    };
    found.ok_or_else(|| {
        let message = format!("collation \"{name}\" for encoding \"UTF8\" does not exist");
        binder.error(sqlstate::UNDEFINED_OBJECT, message, name.pos())
    })
}

/// What a column of type `ty` has that is declared with `COLLATE name`, or without. `None`: the type's own.
pub(crate) fn declared_collation(
    binder: &Binder<'_>,
    name: Option<&ObjectName>,
    ty: &ColumnType,
) -> Result<Option<Oid>> {
    match name {
        Some(name) => collation_for_type(binder, name, &ty.ty, name.pos()).map(Some),
        None => Ok(ty.domain.as_ref().and_then(|domain| domain.collation)),
    }
}

/// What a column declares that is made from a query's.
///
/// # Errors
/// 42P22 with `message` if collations conflict in it.
pub(crate) fn derived_collation(
    field: &Field,
    message: impl FnOnce() -> String,
) -> Result<Option<Oid>> {
    match field.collation {
        Collation::Conflict(..) if field.ty.ty.is_collatable() => {
            Err(SqlError::new(sqlstate::INDETERMINATE_COLLATION, message()).with_hint(USE_COLLATE))
        }
        Collation::Explicit(oid) | Collation::Implicit(oid) => Ok(Some(oid)),
        _ => Ok(None),
    }
}

fn collation_for_type(
    binder: &Binder<'_>,
    name: &ObjectName,
    ty: &SqlType,
    pos: Pos,
) -> Result<Oid> {
    expect_collatable(binder, ty, pos)?;
    let found = find_collation(binder, name)?;
    if *innermost(ty) == SqlType::Citext && !found.locale.is_deterministic() {
        return Err(not_supported_for("type citext"));
    }
    Ok(found.oid)
}

fn expect_collatable(binder: &Binder<'_>, ty: &SqlType, pos: Pos) -> Result<()> {
    if ty.is_collatable() {
        return Ok(());
    }
    Err(binder.error(
        sqlstate::DATATYPE_MISMATCH,
        format!("collations are not supported by type {}", ty.name()),
        pos,
    ))
}

// ---- functions and operators ----

/// Tells the operator or function at the top of `expr` that its operands have this collation.
pub(super) fn apply_collation(
    binder: &Binder<'_>,
    expr: &mut Expr,
    collation: &Collation,
) -> Result<()> {
    if compare_by_keys(binder, expr, collation)? {
        return Ok(());
    }
    match expr {
        Expr::Call { func, .. } | Expr::AnyAll { op: func, .. } => {
            tell_function(binder, func, collation)
        }
        Expr::RowCompare { pairs, .. } => {
            pairs.iter_mut().enumerate().try_for_each(|(at, pair)| {
                let collation = field_collation(binder, collation, at);
                if replace_by_keys(
                    binder,
                    &pair.equal,
                    [&mut pair.left, &mut pair.right],
                    &collation,
                )? {
                    return Ok(());
                }
                tell_function(binder, pair.less.as_mut().unwrap_or(&mut pair.equal), &collation)
            })
        }
        Expr::Extreme { order, ty, .. } => {
            *order = text_order(binder, collation, &ty.ty)?;
            Ok(())
        }
        _ => Ok(()),
    }
}

pub(super) fn tell_function(
    binder: &Binder<'_>,
    function: &mut Arc<BoundFunction>,
    collation: &Collation,
) -> Result<()> {
    let Some(ty) = function.arg_types.iter().map(|ty| &ty.ty).find(|ty| may_hold_text(ty)) else {
        return Ok(());
    };
    if is_nondeterministic(binder, collation)?
        && let Some(what) = needs_bytes(function)
    {
        let has_form =
            *ty != SqlType::Citext && binder.context.types.version == datum::PgVersion::V18;
        let def =
            collated_form(function).filter(|_| has_form).ok_or_else(|| not_supported_for(what))?;
        let order = text_order(binder, collation, ty)?;
        *function =
            Arc::new(BoundFunction { def: expr::FuncRef(def), order, ..(**function).clone() });
        return Ok(());
    }
    let (mut order, mut ctype) = (None, Ctype::default());
    match function.def.name {
        "<" | "<=" | ">" | ">=" | "min" | "max" | "width_bucket" | "array_sort"
        | "array_larger" | "array_smaller" => order = text_order(binder, collation, ty)?,
        "=" | "<>" if is_harmless(binder, collation) => {}
        "=" | "<>" => _ = single(binder, collation, "string comparison")?,
        name @ ("lower" | "upper" | "initcap" | "casefold") => {
            ctype = ctype_of(binder, collation, &format!("{name}() function"))?
        }
        "~~*" | "!~~*" => ctype = ctype_of(binder, collation, "ILIKE")?,
        name if matches!(name, "~" | "~*" | "!~" | "!~*" | "substring" | "substring_similar")
            || name.starts_with("regexp_") =>
        {
            // `substring` takes a pattern only in some of its forms.
            match ctype_of(binder, collation, "regular expression") {
                Err(_) if name == "substring" => {}
                found => ctype = found?,
            }
        }
        _ => {}
    }
    if (&function.order, function.ctype) != (&order, ctype) {
        let function = Arc::make_mut(function);
        (function.order, function.ctype) = (order, ctype);
    }
    Ok(())
}

/// What takes the place of `function` in a nondeterministic collation.
fn collated_form(function: &BoundFunction) -> Option<&'static expr::FunctionDef> {
    let name = match function.def.name {
        "~~" => "collated_like",
        "!~~" => "collated_not_like",
        "position" | "strpos" => "collated_strpos",
        "replace" => "collated_replace",
        "split_part" => "collated_split_part",
        "string_to_array" => "collated_string_to_array",
        _ => return None,
    };
    expr::registry::functions(name).iter().find(|own| own.args.len() == function.arg_types.len())
}

/// Of one field of a record that has this collation.
pub(crate) fn field_collation(binder: &Binder<'_>, record: &Collation, at: usize) -> Collation {
    match record {
        Collation::Record(fields) => fields.get(at).cloned().unwrap_or_default(),
        Collation::Composite(ty) => {
            let declared = binder.context.catalog.field_collation(ty.oid(), at);
            let field = ty.composite().and_then(|composite| composite.fields.get(at));
            field.map_or_else(Collation::default, |field| Collation::of_column(field, declared))
        }
        Collation::Conflict(..) => record.clone(),
        _ => Collation::Default,
    }
}

fn ctype_of(binder: &Binder<'_>, collation: &Collation, purpose: &str) -> Result<Ctype> {
    let oid = single(binder, collation, purpose)?;
    let Some(locale) = binder.context.catalog.locale(binder.context.database, oid) else {
        return Ok(Ctype::Unicode);
    };
    let language = locale.collator.as_ref().map(datum::Collator::language);
    Ok(match (&locale.icu, locale.lc_ctype.as_deref()) {
        (Some(_), _) if matches!(language, Some("tr" | "az")) => Ctype::Turkic,
        (Some(_), _) if binder.resolver.released.of_others => Ctype::Icu,
        (Some(_), _) if language == Some("el") => Ctype::Greek,
        (Some(_), _) if language == Some("lt") => Ctype::Lithuanian,
        (Some(_), _) => Ctype::Icu,
        (None, Some("C" | "POSIX")) => Ctype::Ascii,
        (None, _) => Ctype::Unicode,
    })
}

// ---- orders ----

/// How values of this type and collation sort; ascending without an `item`.
pub(crate) fn sorting(
    binder: &Binder<'_>,
    item: Option<&OrderItem>,
    ty: &SqlType,
    collation: &Collation,
) -> Result<Sorting> {
    if let Some(item) = item {
        refuse_conflict(binder, collation, item.expr.pos)?;
    }
    let descending = item.is_some_and(|item| item.descending);
    let nulls_first = item.and_then(|item| item.nulls_first).unwrap_or(descending);
    let order = match item.filter(|item| item.is_by_bytes) {
        None => text_order(binder, collation, ty)?,
        Some(_) if ty.category() == datum::Category::String => None,
        Some(item) => {
            let (name, symbol) = (ty.name(), if descending { "~>~" } else { "~<~" });
            let message = format!("operator does not exist: {name} {symbol} {name}");
            return Err(binder.error(sqlstate::UNDEFINED_FUNCTION, message, item.expr.pos));
        }
    };
    Ok(Sorting { descending, nulls_first, order })
}

/// `None` if bytes give the order.
pub(crate) fn text_order(
    binder: &Binder<'_>,
    collation: &Collation,
    ty: &SqlType,
) -> Result<Option<TextOrder>> {
    if !may_hold_text(ty) {
        return Ok(None);
    }
    binder.resolver.ctx.charge(expr::work::STEP)?;
    let fields: Vec<&SqlType> = match collation {
        Collation::Record(fields) => vec![&SqlType::Record; fields.len()],
        Collation::Composite(ty) => {
            ty.composite().iter().flat_map(|own| &own.fields).map(|field| &field.ty).collect()
        }
        _ => {
            let oid = single(binder, collation, "string comparison")?;
            let collator = binder.context.catalog.collator(binder.context.database, oid);
            if *innermost(ty) == SqlType::Citext
                && collator.is_some_and(|own| !own.is_deterministic())
            {
                return Err(not_supported_for("type citext"));
            }
            return Ok(collator.cloned().map(TextOrder::All));
        }
    };
    let of_field = |(at, ty)| {
        plan::stack::with_stack(|| text_order(binder, &field_collation(binder, collation, at), ty))
    };
    let orders: Arc<[_]> = fields.into_iter().enumerate().map(of_field).collect::<Result<_>>()?;
    Ok(orders.iter().any(Option::is_some).then_some(TextOrder::Fields(orders)))
}

// ---- conflicts ----

/// # Errors
/// 42P21 if two COLLATE clauses have met.
pub(crate) fn refuse_mismatch(binder: &Binder<'_>, collation: &Collation, pos: Pos) -> Result<()> {
    match *collation {
        Collation::Mismatch(a, b) if !is_tolerated(binder, collation) => {
            Err(mismatch(binder, "explicit", a, b).at(binder.at(pos)))
        }
        _ => Ok(()),
    }
}

/// For what is sorted or grouped.
///
/// # Errors
/// 42P21 if any two collations have met.
pub(crate) fn refuse_conflict(binder: &Binder<'_>, collation: &Collation, pos: Pos) -> Result<()> {
    match *collation {
        Collation::Conflict(a, b) if a != b && !is_tolerated(binder, collation) => {
            let hint = "You can choose the collation by applying the COLLATE clause to one or both expressions.";
            Err(mismatch(binder, "implicit", a, b).with_hint(hint).at(binder.at(pos)))
        }
        _ => refuse_mismatch(binder, collation, pos),
    }
}

/// # Errors
/// 42P21 if the recursive term of a query would order a column in another way than the other term does.
pub(crate) fn check_recursive_collation(
    binder: &Binder<'_>,
    name: &str,
    at: usize,
    base: &Field,
    step: &Field,
) -> Result<()> {
    let overall = base.collation.clone().merge(step.collation.clone());
    let order = |collation| text_order(binder, collation, &base.ty.ty).ok();
    if !base.ty.ty.is_collatable() || order(&overall) == order(&base.collation) {
        return Ok(());
    }
    let [base, overall] = [base, step]
        .map(|own| collation_name(binder, own.collation.oid().unwrap_or(DEFAULT_COLLATION)));
    let message = format!(
        "recursive query \"{name}\" column {} has collation \"{base}\" in non-recursive term but collation \"{overall}\" overall",
        at + 1
    );
    Err(SqlError::new(sqlstate::COLLATION_MISMATCH, message)
        .with_hint("Use the COLLATE clause to set the collation of the non-recursive term."))
}

/// The one collation that `purpose` is to use.
fn single(binder: &Binder<'_>, collation: &Collation, purpose: &str) -> Result<Oid> {
    match *collation {
        Collation::Conflict(first, _) | Collation::Mismatch(first, _)
            if is_tolerated(binder, collation) =>
        {
            Ok(first)
        }
        Collation::Mismatch(a, b) => Err(mismatch(binder, "explicit", a, b)),
        Collation::Conflict(..) => {
            let message = format!("could not determine which collation to use for {purpose}");
            Err(SqlError::new(sqlstate::INDETERMINATE_COLLATION, message).with_hint(USE_COLLATE))
        }
        // Another session may have dropped the collation of a temporary table's column.
        Collation::Implicit(oid) if binder.context.catalog.collation(oid).is_none() => {
            Err(SqlError::new(
                sqlstate::UNDEFINED_OBJECT,
                format!("collation with OID {oid} does not exist"),
            ))
        }
        _ => Ok(collation.oid().unwrap_or(DEFAULT_COLLATION)),
    }
}

/// Whether it is a conflict between two collations that both order by bytes.
fn is_harmless(binder: &Binder<'_>, collation: &Collation) -> bool {
    let (Collation::Conflict(a, b) | Collation::Mismatch(a, b)) = *collation else {
        return false;
    };
    a != b
        && [a, b]
            .iter()
            .all(|oid| binder.context.catalog.collator(binder.context.database, *oid).is_none())
}

/// Earlier releases stored views and checks with such conflicts.
fn is_tolerated(binder: &Binder<'_>, collation: &Collation) -> bool {
    is_stored_text(binder) && is_harmless(binder, collation)
}

fn is_stored_text(binder: &Binder<'_>) -> bool {
    binder.facts.is_stored_text.load(std::sync::atomic::Ordering::Relaxed)
}

fn mismatch(binder: &Binder<'_>, kind: &str, a: Oid, b: Oid) -> SqlError {
    let (a, b) = (collation_name(binder, a), collation_name(binder, b));
    SqlError::new(
        sqlstate::COLLATION_MISMATCH,
        format!("collation mismatch between {kind} collations \"{a}\" and \"{b}\""),
    )
}

fn collation_name<'b>(binder: &'b Binder<'_>, oid: Oid) -> &'b str {
    binder.context.catalog.collation(oid).map_or("", |own| &own.name)
}

fn may_hold_text(ty: &SqlType) -> bool {
    ty.is_collatable() || innermost(ty).is_record()
}
