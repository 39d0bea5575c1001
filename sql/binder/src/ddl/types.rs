//! CREATE, ALTER and DROP of enums, domains, composite types and range types.

use super::role::resolve_role;
use super::table::stored_default;
use crate::definitions::stored_text;
use crate::deparse::Tree;
use crate::planned::ddl;
use crate::query::scalar::collation::declared_collation;
use crate::query::scalar::domains::domain_default;
use crate::query::scalar::row_expr::{NamedType, row_expr};
use crate::scope::Clause;
use crate::state::Binder;
use crate::types::{bind_type, find_type};
use catalog::ViewColumn;
use catalog::types::TypeDescriptor;
use datum::ColumnType;
use plan::{DdlPlan, Planned};
use schema_changes::table::typed;
use schema_changes::{NewCheck, NewRange, NewType, NewTypeKind, TypeChange};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;
use syntax::Result;
use syntax::ast::{
    AlterTypeAction, ColumnClause, ColumnConstraint, ConstraintClause, ConstraintClauseKind, Ident,
    ObjectName, TypeEdit, TypeName, TypeStmt,
};

pub(super) fn type_statement(binder: &mut Binder<'_>, stmt: &TypeStmt) -> Result<Planned> {
    let (name, kind, tag) = match stmt {
        TypeStmt::CreateEnum { name, labels } => {
            (name, NewTypeKind::Enum(labels.clone()), "CREATE TYPE")
        }
        TypeStmt::CreateComposite { name, attributes } => {
            let attributes = attributes.iter().map(|clause| bind_attribute(binder, clause));
            (name, NewTypeKind::Composite(attributes.collect::<Result<_>>()?), "CREATE TYPE")
        }
        TypeStmt::CreateRange { name, options } => {
            (name, NewTypeKind::Range(new_range(binder, options)?), "CREATE TYPE")
        }
        TypeStmt::CreateDomain { name, clause } => {
            (name, new_domain(binder, clause)?, "CREATE DOMAIN")
        }
        TypeStmt::Alter { name, is_domain, actions, for_tables } => {
            let ty = defined_type(binder, name, *is_domain)?;
            let changes = actions.iter().map(|action| type_change(binder, ty, action));
            let changes: Vec<TypeChange> = changes.collect::<Result<_>>()?;
            let has_tables = !typed::tables_of(binder.context.catalog, ty.oid).is_empty();
            if has_tables && for_tables.is_none() && changes.iter().any(TypeChange::is_of_attribute)
            {
                let message = format!(
                    "cannot alter type \"{}\" because it is the type of a typed table",
                    ty.name
                );
                return Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_hint("Use ALTER ... CASCADE to alter the typed tables too."));
            }
            let plan = DdlPlan::AlterType { ty: ty.oid, changes, for_tables: for_tables.clone() };
            return Ok(ddl(plan, if *is_domain { "ALTER DOMAIN" } else { "ALTER TYPE" }));
        }
        TypeStmt::Drop { names, is_domain, if_exists, cascade } => {
            return drop_types(binder, names, *is_domain, *if_exists, *cascade);
        }
    };
    let new = NewType { schema: binder.creation_schema(name)?, name: name.name().to_owned(), kind };
    Ok(ddl(DdlPlan::CreateType(new), tag))
}

/// The type after the OF of a table, and its attributes.
///
/// # Errors
/// 42704, or 42809 unless CREATE TYPE has made it as a composite type.
pub(super) fn type_of_table<'a>(
    binder: &Binder<'a>,
    name: &ObjectName,
) -> Result<(ColumnType, &'a [catalog::ViewColumn])> {
    let ty = defined_type(binder, name, false)?;
    match (&ty.kind, &ty.linked) {
        (catalog::types::TypeKind::Composite(attributes), Some(linked)) => {
            Ok((linked.clone(), attributes))
        }
        _ => {
            let message = format!("type {} is not a composite type", ty.name);
            Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message))
        }
    }
}

/// # Errors
/// 42704 if there is no such type, 42809 if it is built in, a row type, or no domain where one is wanted.
pub(super) fn defined_type<'a>(
    binder: &Binder<'a>,
    name: &ObjectName,
    is_domain: bool,
) -> Result<&'a Arc<TypeDescriptor>> {
    let missing =
        || SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist"));
    let (ty, catalog) = (find_type(binder, name)?.ok_or_else(missing)?, binder.context.catalog);
    match catalog.defined_type(ty.oid()) {
        Some(found) if !is_domain || found.domain().is_some() => Ok(found),
        _ if is_domain => {
            Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("{ty} is not a domain")))
        }
        _ if catalog.relation_by_oid(ty.oid()).is_some() && ty.defined_oid().is_some() => {
            Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("{ty} is a table's row type"))
                .with_hint("Use ALTER TABLE instead."))
        }
        _ => Err(SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("{ty} is not an enum, a domain or a composite type"),
        )),
    }
}

fn bind_attribute(binder: &Binder<'_>, clause: &ColumnClause) -> Result<ViewColumn> {
    let ty = bind_type(binder, &clause.ty)?;
    if ty.ty.is_pseudo() {
        let message = format!("column \"{}\" has pseudo-type {ty}", clause.name.name);
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    }
    datum::aclitem::check_column_type(&ty.ty)?;
    let collation = declared_collation(binder, clause.collation.as_ref(), &ty)?;
    Ok(ViewColumn { name: clause.name.name.clone(), ty, collation })
}

fn new_range(binder: &mut Binder<'_>, options: &[(Ident, TypeName)]) -> Result<NewRange> {
    let (mut element, mut collation, mut multirange, mut class) = (None, None, None, None);
    for (at, (option, value)) in options.iter().enumerate() {
        if options[..at].iter().any(|(earlier, _)| earlier.name == option.name) {
            return Err(binder.error(
                sqlstate::SYNTAX_ERROR,
                "conflicting or redundant options",
                option.pos,
            ));
        }
        match option.name.as_str() {
            "subtype" => element = Some(bind_type(binder, value)?),
            "collation" => collation = Some(&value.name),
            "subtype_opclass" => class = Some(value.name.name()),
            "multirange_type_name" => {
                if value.name.schema() == Some("pg_catalog") && bind_type(binder, value).is_ok() {
                    let message = format!("type \"{}\" already exists", value.name.name());
                    return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
                }
                multirange =
                    Some((binder.creation_schema(&value.name)?, value.name.name().to_owned()));
            }
            "subtype_diff" => {
                binder.found.ignore("subtype_diff", "indexes of ranges do not need it")
            }
            "canonical" => {
                return Err(SqlError::unsupported("a canonical function of a range type"));
            }
            other => {
                return Err(SqlError::syntax(format!("type attribute \"{other}\" not recognized")));
            }
        }
    }
    let element =
        element.ok_or_else(|| SqlError::syntax("type attribute \"subtype\" is required"))?;
    if class.is_some_and(|name| {
        !catalog::builtin::btree_classes::is_default_operator_class(name, &element.ty)
    }) {
        return Err(SqlError::unsupported("another subtype_opclass than the default one"));
    }
    Ok(NewRange {
        collation: declared_collation(binder, collation, &element)?,
        element,
        multirange,
    })
}

fn new_domain(binder: &mut Binder<'_>, clause: &ColumnClause) -> Result<NewTypeKind> {
    let base = bind_type(binder, &clause.ty)?;
    if base.ty.is_pseudo() {
        return Err(SqlError::new(
            sqlstate::DATATYPE_MISMATCH,
            format!("\"{base}\" is not a valid base type for a domain"),
        ));
    }
    let collation = declared_collation(binder, clause.collation.as_ref(), &base)?;
    let (mut not_null, mut default, mut checks) = (None, None, Vec::new());
    for constraint in &clause.constraints {
        match constraint {
            ColumnConstraint::NotNull { no_inherit: true, .. } => {
                let message = "not-null constraints for domains cannot be marked NO INHERIT";
                return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
            }
            ColumnConstraint::NotNull { .. } | ColumnConstraint::Null => {
                let is = matches!(constraint, ColumnConstraint::NotNull { .. });
                if *not_null.get_or_insert(is) != is {
                    return Err(SqlError::syntax("conflicting NULL/NOT NULL constraints"));
                }
            }
            ColumnConstraint::Default(_) if default.is_some() => {
                return Err(SqlError::syntax("multiple default expressions"));
            }
            ColumnConstraint::Default(text) => {
                default = Some(stored_default(binder, text, &clause.name.name, &base)?)
            }
            ColumnConstraint::Table(check) => checks.push(domain_check(binder, check, &base)?),
            ColumnConstraint::Identity { .. } | ColumnConstraint::Generated { .. } => {
                return Err(SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "specifying GENERATED not supported for domains",
                ));
            }
        }
    }
    // A domain over a domain starts with that one's default.
    let default = default.or_else(|| domain_default(binder, &base).cloned());
    let not_null_name = clause.constraints.iter().find_map(|own| match own {
        ColumnConstraint::NotNull { name, .. } => Some(name.as_ref()?.name.clone()),
        _ => None,
    });
    let not_null = not_null == Some(true);
    Ok(NewTypeKind::Domain { base, not_null, not_null_name, default, checks, collation })
}

fn domain_check(
    binder: &mut Binder<'_>,
    clause: &ConstraintClause,
    base: &ColumnType,
) -> Result<NewCheck> {
    let refusal =
        |kind: &str| Err(SqlError::syntax(format!("{kind} constraints not possible for domains")));
    let text = match &clause.kind {
        ConstraintClauseKind::Check(_) if clause.enforced.is_some() => {
            let message = "specifying constraint enforceability not supported for domains";
            return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
        }
        ConstraintClauseKind::Check(text) => text,
        ConstraintClauseKind::NotNull(_) => return refusal("column not-null"),
        ConstraintClauseKind::TemporalKey { .. } => return refusal("key"),
        ConstraintClauseKind::Exclusion(_) => return refusal("exclusion"),
        ConstraintClauseKind::PrimaryKey { .. } => return refusal("primary key"),
        ConstraintClauseKind::ForeignKey { .. } => return refusal("foreign key"),
        ConstraintClauseKind::Unique { .. } | ConstraintClauseKind::UsingIndex { .. } => {
            return refusal("unique");
        }
    };
    let row = [NamedType::value(base)];
    let (bound, notes) = binder.noting(|b| row_expr(b, &text.expr, "", &row, Clause::Check))?;
    binder.resolver.coerce_to_boolean(bound, "argument of CHECK")?;
    let sql = stored_text(binder, Tree::OverValue(&text.expr), &notes, text)?;
    let name = clause.name.as_ref().map(|name| name.name.clone());
    Ok(NewCheck { name, sql, not_valid: clause.not_valid, ..NewCheck::default() })
}

fn type_change(
    binder: &mut Binder<'_>,
    ty: &TypeDescriptor,
    action: &AlterTypeAction,
) -> Result<TypeChange> {
    let not_a_domain =
        || SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("{} is not a domain", ty.name));
    let base = || ty.domain().map(|domain| &domain.base).ok_or_else(not_a_domain);
    Ok(match action {
        AlterTypeAction::Plain(edit) => plain_change(edit.clone()),
        AlterTypeAction::SetSchema(schema) => {
            TypeChange::SetSchema(binder.schema(&schema.name, schema.pos)?)
        }
        AlterTypeAction::Owner(role) => TypeChange::Owner(resolve_role(binder, role)?),
        AlterTypeAction::AddAttribute(clause) => {
            TypeChange::AddAttribute(bind_attribute(binder, clause)?)
        }
        AlterTypeAction::RetypeAttribute(clause) => {
            TypeChange::RetypeAttribute(bind_attribute(binder, clause)?)
        }
        AlterTypeAction::SetDefault(text) => {
            TypeChange::SetDefault(Some(stored_default(binder, text, &ty.name, base()?)?))
        }
        AlterTypeAction::AddCheck(clause) => {
            TypeChange::AddCheck(domain_check(binder, clause, base()?)?)
        }
    })
}

fn drop_types(
    binder: &Binder<'_>,
    names: &[TypeName],
    is_domain: bool,
    if_exists: bool,
    cascade: bool,
) -> Result<Planned> {
    let (mut types, mut missing) = (Vec::new(), Vec::new());
    for name in names {
        match bind_type(binder, name) {
            Ok(ty) if is_domain && ty.own_domain().is_none() => {
                return Err(SqlError::new(
                    sqlstate::WRONG_OBJECT_TYPE,
                    format!("\"{}\" is not a domain", name.name),
                ));
            }
            Ok(ty) => types.push(ty.oid()),
            Err(error)
                if if_exists
                    && matches!(
                        error.sqlstate.as_str(),
                        sqlstate::UNDEFINED_OBJECT | sqlstate::INVALID_SCHEMA_NAME
                    ) =>
            {
                missing.push(error.message.clone())
            }
            Err(error) => return Err(error),
        }
    }
    Ok(ddl(
        DdlPlan::DropTypes { types, missing, cascade },
        if is_domain { "DROP DOMAIN" } else { "DROP TYPE" },
    ))
}

fn plain_change(edit: TypeEdit) -> TypeChange {
    match edit {
        TypeEdit::Rename(name) => TypeChange::Rename(name),
        TypeEdit::AddLabel { name, beside, if_not_exists } => {
            TypeChange::AddLabel { name, beside, if_not_exists }
        }
        TypeEdit::RenameLabel { from, to } => TypeChange::RenameLabel { from, to },
        TypeEdit::DropAttribute { name, if_exists } => {
            TypeChange::DropAttribute { name, if_exists }
        }
        TypeEdit::RenameAttribute { from, to } => TypeChange::RenameAttribute { from, to },
        TypeEdit::DropDefault => TypeChange::SetDefault(None),
        TypeEdit::AddNotNull(name) => TypeChange::AddNotNull(name),
        TypeEdit::SetNotNull(is_set) => TypeChange::SetNotNull(is_set),
        TypeEdit::DropCheck { name, if_exists } => TypeChange::DropCheck { name, if_exists },
        TypeEdit::RenameCheck { from, to } => TypeChange::RenameCheck { from, to },
        TypeEdit::ValidateCheck(name) => TypeChange::ValidateCheck(name),
    }
}
