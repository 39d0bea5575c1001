//! LIKE in CREATE TABLE.

use crate::query::write::instead::view_as_table;
use crate::state::Binder;
use crate::types::find_type;
use catalog::types::TypeKind;
use catalog::{ConstraintKind, IndexDescriptor, Relation, TableDescriptor};
use catalog::{Privileges, Securable, ViewDescriptor};
use schema_changes::{
    AutoIncrement, Like, NewCheck, NewColumn, NewExclusion, NewIndex, NewIndexColumn,
    NewKeyConstraint, NewTable, SequenceOptions,
};
use sql_error::SqlError;
use std::sync::Arc;
use syntax::Result;
use syntax::ast::ObjectName;

/// A view or a composite type is a table with only its columns.
pub(super) fn like_source(binder: &Binder<'_>, name: &ObjectName) -> Result<Arc<TableDescriptor>> {
    let (catalog, rights) = (binder.context.catalog, binder.context.rights);
    if binder.find_relation(name)?.is_none()
        && let Some(ty) = find_type(binder, name)?.and_then(|own| catalog.defined_type(own.oid()))
        && matches!(ty.kind, TypeKind::Composite(_))
    {
        rights.require(Privileges::USAGE, Securable::Type(ty.oid), catalog)?;
        let view = ViewDescriptor {
            oid: ty.oid,
            columns: ty.attributes().to_vec(),
            ..ViewDescriptor::default()
        };
        return Ok(Arc::new(view_as_table(&view)));
    }
    let relation = binder.relation(name)?;
    let source = match &relation {
        Relation::Table(table) => Arc::clone(table),
        Relation::View(view) => Arc::new(view_as_table(view)),
        Relation::Virtual(_) => {
            return Err(
                SqlError::unsupported("LIKE of a system relation").at(binder.at(name.pos()))
            );
        }
        Relation::Index(..) | Relation::Sequence(_) => {
            let message = format!("relation \"{}\" is invalid in LIKE clause", relation.name());
            return Err(binder.error(sql_error::sqlstate::WRONG_OBJECT_TYPE, message, name.pos()));
        }
    };
    rights.require(Privileges::SELECT, Securable::Relation(source.oid), catalog)?;
    Ok(source)
}

pub(super) fn copy_like(
    binder: &mut Binder<'_>,
    new: &mut NewTable,
    name: &ObjectName,
    including: &[String],
) -> Result<()> {
    let source = like_source(binder, name)?;
    binder.found.note_use(source.oid, None);
    let has = |word: &str| including.iter().any(|w| w == word);
    let catalog = binder.context.catalog;
    new.likes.push(Like {
        source: source.oid,
        has_comments: has("comments"),
        has_statistics: has("statistics"),
    });
    for column in &source.columns {
        let mut copy = NewColumn::new(column.name.clone(), column.ty.clone());
        copy.not_null_name.clone_from(&column.not_null_name);
        if let Some(own) = source.not_null_of(&column.name) {
            let name = (!own.is_valid).then_some(own.name);
            copy.declare_not_null(name, own.scope == catalog::NotNullScope::NoInherit)?;
        }
        copy.collation = column.collation;
        if has("defaults") {
            copy.default.clone_from(&column.default);
        }
        if let (true, Some(generated)) = (has("generated"), &column.generated) {
            let uses = generated.uses.iter().filter_map(|id| source.column(*id));
            let uses = uses.map(|c| c.name.clone()).collect();
            copy.generated = Some((generated.sql.clone(), uses));
            copy.is_virtual = generated.is_virtual;
        }
        // A partition shares the identity of its ancestor.
        let mut shared = catalog
            .ancestors(source.oid)
            .filter_map(|own| own.column_named(&column.name)?.1.identity);
        let is_version_18 = binder.context.types.version == datum::PgVersion::V18;
        let identity = column.identity.or_else(|| shared.next().filter(|_| is_version_18));
        if let (true, Some(identity)) = (has("identity"), identity) {
            let options = catalog.sequence(identity.sequence).map(|sequence| SequenceOptions {
                start: Some(sequence.start),
                increment: Some(sequence.increment),
                min: Some(sequence.min),
                max: Some(sequence.max),
                cache: Some(sequence.cache),
                cycle: Some(sequence.cycle),
                ..SequenceOptions::default()
            });
            let options = options.unwrap_or_default();
            copy.auto = Some(AutoIncrement::Identity { always: identity.always, options });
        }
        new.columns.push(copy);
    }
    let column_names = |ids: &[catalog::ColumnId]| -> Vec<String> {
        ids.iter().filter_map(|id| source.column(*id)).map(|c| c.name.clone()).collect()
    };
    for constraint in &source.constraints {
        match &constraint.kind {
            ConstraintKind::Check(check) if check.is_not_null => {}
            ConstraintKind::Check(check) if has("constraints") => new.checks.push(NewCheck {
                name: Some(constraint.name.clone()),
                sql: check.sql.clone(),
                columns: column_names(&check.columns),
                not_valid: false,
                no_inherit: check.no_inherit,
                not_enforced: check.not_enforced,
                is_not_null: false,
            }),
            ConstraintKind::PrimaryKey { index } | ConstraintKind::Unique { index }
                if has("indexes") =>
            {
                let Some(index) = source.index(*index) else { continue };
                let ids: Vec<_> = index.columns.iter().map(|c| c.column).collect();
                let key = NewKeyConstraint {
                    columns: column_names(&ids),
                    include: column_names(&index.include),
                    nulls_not_distinct: index.nulls_not_distinct,
                    deferrable: constraint.deferrable,
                    initially_deferred: constraint.initially_deferred,
                    options: index.options.clone(),
                    ..NewKeyConstraint::default()
                };
                match index.primary {
                    true => new.primary_key = Some(key),
                    false => new.uniques.push(key),
                }
            }
            ConstraintKind::Check(_)
            | ConstraintKind::PrimaryKey { .. }
            | ConstraintKind::Unique { .. }
            | ConstraintKind::Exclusion { .. }
            | ConstraintKind::ForeignKey(_) => {}
        }
    }
    let is_plain = |index: &&IndexDescriptor| {
        source.constraint_of_index(index.oid).is_none() || !index.exclusion.is_empty()
    };
    for index in source.valid_indexes().filter(|index| has("indexes") && is_plain(index)) {
        let mut expressions = index.expressions.iter();
        let columns = index.columns.iter().zip(source.index_keys(index)).enumerate().map(
            |(at, (place, (name, _)))| {
                let key = (place.column == catalog::ColumnId::EXPRESSION)
                    .then(|| expressions.next())
                    .flatten();
                let class = index.operator_classes.iter().find(|(own, _)| *own == at);
                NewIndexColumn {
                    name: name.to_owned(),
                    expression: key
                        .map(|key| (key.sql.clone(), key.ty.clone(), column_names(&key.columns))),
                    operator_class: class.map(|(_, name)| name.clone()),
                    collation: index
                        .collations
                        .iter()
                        .find(|own| own.at == at)
                        .and_then(|own| Some((own.collation?, own.is_declared))),
                    descending: place.descending,
                    nulls_first: Some(place.nulls_first),
                }
            },
        );
        let copy = NewIndex {
            table: 0,
            name: None,
            unique: index.unique,
            nulls_not_distinct: index.nulls_not_distinct,
            columns: columns.collect(),
            include: column_names(&index.include),
            predicate: index.predicate.clone(),
            method: index.method.clone(),
            options: index.options.clone(),
        };
        match source.constraint_of_index(index.oid) {
            None => new.indexes.push(copy),
            Some(own) => new.exclusions.push(NewExclusion {
                index: copy,
                operators: index.exclusion.clone(),
                temporal: index.temporal,
                deferrable: own.deferrable,
                initially_deferred: own.initially_deferred,
            }),
        }
    }
    Ok(())
}
