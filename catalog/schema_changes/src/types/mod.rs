//! CREATE and ALTER of enums, domains and composite types.

pub(crate) mod range;

use crate::grant;
use crate::{CatalogChange, NewCheck, NewRange, Validation};
use catalog::Securable;
use catalog::builtin::class;
use catalog::naming::free_name;
use catalog::partition::HashVersion;
use catalog::snapshot::references;
use catalog::types::{
    DomainCheck, DomainDescriptor, Label, LayoutChanges, TypeDescriptor, TypeKind, contains_type,
};
use catalog::{
    BoundSql, ColumnDescriptor, CommentKey, IndexDescriptor, ObjectKey, Oid, Result,
    TableDescriptor, ViewColumn, sql_text, temporary,
};
use datum::defined::EnumLabel;
use datum::text::NAME_BYTES_MAX;
use datum::{ColumnType, SqlType};
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeSet;

const ATTRIBUTES_MAX: usize = 1600;
/// Every statement that reads a label looks through them.
const LABELS_MAX: usize = 10_000;

#[derive(Clone, Debug)]
pub struct NewType {
    pub schema: Oid,
    pub name: String,
    pub kind: NewTypeKind,
}

#[derive(Clone, Debug)]
pub enum NewTypeKind {
    Enum(Vec<String>),
    Composite(Vec<ViewColumn>),
    Domain {
        base: ColumnType,
        not_null: bool,
        not_null_name: Option<String>,
        default: Option<BoundSql>,
        checks: Vec<NewCheck>,
        collation: Option<Oid>,
    },
    Range(NewRange),
}

#[derive(Clone, Debug)]
pub enum TypeChange {
    Rename(String),
    SetSchema(Oid),
    Owner(Oid),
    /// `beside`: an existing label, and whether the new one comes after it.
    AddLabel {
        name: String,
        beside: Option<(String, bool)>,
        if_not_exists: bool,
    },
    RenameLabel {
        from: String,
        to: String,
    },
    AddAttribute(ViewColumn),
    DropAttribute {
        name: String,
        if_exists: bool,
    },
    RetypeAttribute(ViewColumn),
    RenameAttribute {
        from: String,
        to: String,
    },
    SetDefault(Option<BoundSql>),
    SetNotNull(bool),
    /// With the constraint's name.
    AddNotNull(String),
    AddCheck(NewCheck),
    DropCheck {
        name: String,
        if_exists: bool,
    },
    RenameCheck {
        from: String,
        to: String,
    },
    ValidateCheck(String),
}

impl TypeChange {
    pub fn is_of_attribute(&self) -> bool {
        matches!(
            self,
            Self::AddAttribute(_)
                | Self::DropAttribute { .. }
                | Self::RetypeAttribute(_)
                | Self::RenameAttribute { .. }
        )
    }

    /// Whether stored SQL text may name what it changes.
    pub fn affects_definitions(&self) -> bool {
        matches!(
            self,
            Self::Rename(_)
                | Self::SetSchema(_)
                | Self::RenameLabel { .. }
                | Self::RenameAttribute { .. }
                | Self::DropAttribute { .. }
                | Self::RetypeAttribute(_)
        )
    }
}

/// # Errors
/// 42710 for a name that is taken, and as [`alter_type`] for the parts.
pub fn create_type(change: &mut CatalogChange, new: NewType) -> Result<Oid> {
    change.expect_permanent_schema(new.schema, &new.name)?;
    expect_free_type_name(change, new.schema, &new.name)?;
    let (kind, changes): (_, Vec<_>) = match new.kind {
        NewTypeKind::Range(range) => {
            let oid = range::create_range(change, new.schema, new.name, range)?;
            grant::apply_default_acl(change, Securable::Type(oid), new.schema);
            return Ok(oid);
        }
        NewTypeKind::Enum(labels) => {
            let add = |name| TypeChange::AddLabel { name, beside: None, if_not_exists: false };
            (TypeKind::Enum(Vec::new()), labels.into_iter().map(add).collect())
        }
        NewTypeKind::Composite(attributes) => {
            change.expect_free_name(new.schema, &new.name)?;
            let changes = attributes.into_iter().map(TypeChange::AddAttribute);
            (TypeKind::Composite(Vec::new()), changes.collect())
        }
        NewTypeKind::Domain { base, not_null, not_null_name, default, checks, collation } => {
            let not_null_name = not_null_name.filter(|_| !change.has_older_nodes);
            let domain = DomainDescriptor {
                base,
                not_null,
                not_null_name,
                default,
                collation,
                checks: Vec::new(),
            };
            (TypeKind::Domain(domain), checks.into_iter().map(TypeChange::AddCheck).collect())
        }
    };
    let oid = change.allocate_oid();
    let mut ty = new_type(change, oid, new.schema, new.name, kind);
    changes.iter().try_for_each(|action| change_type(change, &mut ty, action))?;
    change.put_type(ty);
    grant::apply_default_acl(change, Securable::Type(oid), new.schema);
    Ok(oid)
}

fn new_type(
    change: &CatalogChange,
    oid: Oid,
    schema: Oid,
    name: String,
    kind: TypeKind,
) -> TypeDescriptor {
    let (database, owner, layout_changes) =
        (change.database, change.role, LayoutChanges::default());
    TypeDescriptor {
        oid,
        database,
        schema,
        name,
        owner,
        kind,
        layout: 0,
        layout_changes,
        linked: None,
    }
}

/// # Errors
/// 42809 for a change that is for another kind of type; otherwise as PostgreSQL.
pub fn alter_type(change: &mut CatalogChange, oid: Oid, action: &TypeChange) -> Result<()> {
    let mut ty = change.edit_type(oid)?;
    let dropped = match action {
        TypeChange::DropAttribute { name, .. } => {
            ty.attributes().iter().position(|attribute| attribute.name == *name)
        }
        _ => None,
    };
    change_type(change, &mut ty, action)?;
    if matches!(action, TypeChange::DropAttribute { .. } | TypeChange::RetypeAttribute(_)) {
        ty.raise_layout(dropped);
    }
    range::follow_counterpart(change, &ty)?;
    change.put_type(ty);
    Ok(())
}

fn change_type(
    change: &mut CatalogChange,
    ty: &mut TypeDescriptor,
    action: &TypeChange,
) -> Result<()> {
    use TypeChange as C;
    let (oid, name) = (ty.oid, ty.name.clone());
    let is_not =
        |kind: &str| SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("{name} is not {kind}"));
    match (action, &mut ty.kind) {
        (C::Rename(to), _) => {
            expect_free_type_name(change, ty.schema, to)?;
            ty.name.clone_from(to);
        }
        (C::SetSchema(schema), _) if *schema == ty.schema => {}
        (C::SetSchema(schema), _) => {
            change.expect_permanent_schema(*schema, &name)?;
            expect_free_type_name(change, *schema, &name)?;
            ty.schema = *schema;
        }
        (C::Owner(role), _) => {
            for oid in ty.counterpart().into_iter().chain([ty.oid]) {
                grant::transfer_acls(change, Securable::Type(oid), *role);
            }
            ty.owner = *role;
        }
        (C::AddLabel { .. } | C::RenameLabel { .. }, TypeKind::Enum(labels)) => {
            change_labels(change, labels, action)?;
        }
        (C::AddLabel { .. } | C::RenameLabel { .. }, _) => return Err(is_not("an enum")),
        (
            C::AddAttribute(_)
            | C::DropAttribute { .. }
            | C::RetypeAttribute(_)
            | C::RenameAttribute { .. },
            kind,
        ) => match kind {
            TypeKind::Composite(attributes) => {
                change_attributes(change, oid, &name, attributes, action)?
            }
            _ => return Err(is_not("a composite type")),
        },
        (_, TypeKind::Domain(domain)) => change_domain(change, oid, &name, domain, action)?,
        _ => return Err(is_not("a domain")),
    }
    Ok(())
}

fn change_labels(
    change: &mut CatalogChange,
    labels: &mut Vec<Label>,
    action: &TypeChange,
) -> Result<()> {
    let position = |labels: &[Label], name: &str| {
        labels.iter().position(|label| label.name == name).ok_or_else(|| {
            SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("\"{name}\" is not an existing enum label"),
            )
        })
    };
    match action {
        TypeChange::AddLabel { name, if_not_exists: true, .. }
            if position(labels, name).is_ok() =>
        {
            change.notice(format!("enum label \"{name}\" already exists, skipping"));
        }
        TypeChange::AddLabel { name, beside, .. } => {
            check_new_label(labels, name)?;
            if labels.len() >= LABELS_MAX {
                let message = format!("enums can have at most {LABELS_MAX} labels");
                return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
            }
            let at = match beside {
                Some((other, is_after)) => position(labels, other)? + usize::from(*is_after),
                None => labels.len(),
            };
            let key = |at: usize| labels.get(at).map(|label| label.key.as_slice());
            let key = EnumLabel::key_between(at.checked_sub(1).and_then(key), key(at));
            labels.insert(at, Label { oid: change.allocate_oid(), name: name.clone(), key });
        }
        TypeChange::RenameLabel { from, to } => {
            let at = position(labels, from)?;
            check_new_label(labels, to)?;
            labels[at].name.clone_from(to);
        }
        _ => {}
    }
    Ok(())
}

fn change_attributes(
    change: &mut CatalogChange,
    oid: Oid,
    ty: &str,
    attributes: &mut Vec<ViewColumn>,
    action: &TypeChange,
) -> Result<()> {
    let position = |attributes: &[ViewColumn], name: &str| {
        let at = attributes.iter().position(|attribute| attribute.name == name);
        at.ok_or_else(|| SqlError::no_column(name, ty))
    };
    let expect_free = |attributes: &[ViewColumn], name: &str| match position(attributes, name) {
        Ok(_) => {
            let message = format!("column \"{name}\" of relation \"{ty}\" already exists");
            Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, message))
        }
        Err(_) => Ok(()),
    };
    match action {
        TypeChange::AddAttribute(new) => {
            expect_free(attributes, &new.name)?;
            if attributes.len() >= ATTRIBUTES_MAX {
                let message = format!("tables can have at most {ATTRIBUTES_MAX} columns");
                return Err(SqlError::new(sqlstate::TOO_MANY_COLUMNS, message));
            }
            refuse_if_indexed_whole(change, oid)?;
            refuse_if_hashed_whole(change, oid)?;
            attributes.push(new.clone());
        }
        TypeChange::DropAttribute { name, if_exists } => match position(attributes, name) {
            Err(error) if *if_exists => change.notice(format!("{}, skipping", error.message)),
            at => {
                let at = at?;
                rewrite_tables_storing(change, oid)?;
                take_attribute(change, oid, attributes, at);
            }
        },
        TypeChange::RetypeAttribute(new) => {
            let at = position(attributes, &new.name)?;
            refuse_if_stored(change, oid)?;
            attributes[at] = new.clone();
        }
        TypeChange::RenameAttribute { from, to } => {
            let at = position(attributes, from)?;
            expect_free(attributes, to)?;
            attributes[at].name.clone_from(to);
        }
        _ => {}
    }
    Ok(())
}

/// For a drop that cascades to the attribute.
pub(crate) fn remove_attribute(
    change: &mut CatalogChange,
    oid: Oid,
    attributes: &mut Vec<ViewColumn>,
    at: usize,
) -> Result<()> {
    refuse_if_stored(change, oid)?;
    take_attribute(change, oid, attributes, at);
    Ok(())
}

/// Later attributes move up, and their comments with them.
fn take_attribute(
    change: &mut CatalogChange,
    oid: Oid,
    attributes: &mut Vec<ViewColumn>,
    at: usize,
) {
    let key = |at: usize| CommentKey { class: class::RELATION, object: oid, sub: at as i32 + 1 };
    for at in at..attributes.len() {
        change.set_comment(key(at), change.catalog.comment(key(at + 1)).map(str::to_owned));
    }
    attributes.remove(at);
}

fn change_domain(
    change: &mut CatalogChange,
    oid: Oid,
    ty: &str,
    domain: &mut DomainDescriptor,
    action: &TypeChange,
) -> Result<()> {
    let (not_null, given) = (domain.not_null_name(ty), domain.not_null_name.clone());
    let checks = &mut domain.checks;
    let position = |checks: &[DomainCheck], name: &str| {
        checks.iter().position(|check| check.name == name).ok_or_else(|| {
            let message = format!("constraint \"{name}\" of domain \"{ty}\" does not exist");
            SqlError::new(sqlstate::UNDEFINED_OBJECT, message)
        })
    };
    let expect_free = |checks: &[DomainCheck], name: &str| match position(checks, name) {
        Err(_) if given.as_deref() != Some(name) => Ok(()),
        _ => {
            let message = format!("constraint \"{name}\" for domain \"{ty}\" already exists");
            Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message))
        }
    };
    match action {
        TypeChange::SetDefault(default) => domain.default.clone_from(default),
        TypeChange::SetNotNull(not_null) => {
            if *not_null && !domain.not_null {
                validate_domain(change, oid, None)?;
            }
            domain.not_null = *not_null;
            domain.not_null_name.take_if(|_| !*not_null);
        }
        // As in PostgreSQL, a domain that has the constraint keeps its name.
        TypeChange::AddNotNull(name) if !domain.not_null => {
            expect_free(checks, name)?;
            validate_domain(change, oid, None)?;
            domain.not_null = true;
            domain.not_null_name = (!change.has_older_nodes).then(|| name.clone());
        }
        TypeChange::AddCheck(new) => {
            let unused = || free_name(ty, "", "check", |name| expect_free(checks, name).is_err());
            let name = new.name.clone().unwrap_or_else(unused);
            expect_free(checks, &name)?;
            let (sql, validated) = (new.sql.clone(), !new.not_valid);
            let check = DomainCheck { oid: change.allocate_oid(), name, sql, validated };
            if validated {
                validate_domain(change, oid, Some(check.oid))?;
            }
            checks.push(check);
        }
        TypeChange::DropCheck { name, if_exists }
            if Some(name) == not_null.as_ref()
                && (!if_exists || domain.not_null_name.is_some()) =>
        {
            (domain.not_null, domain.not_null_name) = (false, None);
        }
        TypeChange::DropCheck { name, if_exists } => match position(checks, name) {
            Err(error) if *if_exists => change.notice(format!("{}, skipping", error.message)),
            at => change.drop_comments(class::CONSTRAINT, checks.remove(at?).oid, None),
        },
        TypeChange::RenameCheck { from, to } if Some(from) == not_null.as_ref() => {
            change.require_upgraded("names for the NOT NULL of a domain")?;
            expect_free(checks, to)?;
            domain.not_null_name = Some(to.clone());
        }
        TypeChange::RenameCheck { from, to } => {
            let at = position(checks, from)?;
            expect_free(checks, to)?;
            checks[at].name.clone_from(to);
        }
        TypeChange::ValidateCheck(name) => {
            let at = position(checks, name)?;
            checks[at].validated = true;
            validate_domain(change, oid, Some(checks[at].oid))?;
        }
        _ => {}
    }
    checks.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(())
}

/// Has every column of the domain tested against one check, or against NOT NULL.
fn validate_domain(change: &mut CatalogChange, domain: Oid, check: Option<Oid>) -> Result<()> {
    let mut validations = Vec::new();
    for (table, column) in columns_containing(change, domain) {
        let mut bases = std::iter::successors(column.ty.own_domain(), |own| own.base.own_domain());
        if !bases.any(|own| own.oid == domain) {
            return Err(used_by(change, domain, table, column));
        }
        validations.push(Validation::Domain { table: table.oid, column: column.id, domain, check });
    }
    change.update.validations.append(&mut validations);
    Ok(())
}

fn columns_containing(
    change: &CatalogChange,
    ty: Oid,
) -> impl Iterator<Item = (&TableDescriptor, &ColumnDescriptor)> {
    let tables: Vec<_> = references::containing(&change.catalog, [ty]).tables().collect();
    let columns =
        tables.into_iter().flat_map(|table| table.columns.iter().map(move |c| (&**table, c)));
    columns.filter(move |(_, column)| contains_type(&column.ty, ty))
}

/// Asks for a rewrite of each table that stores values of `ty`, which is about to lose a field.
///
/// # Errors
/// 0A000 if such values are keys, or if a rewrite would not reach all of them.
fn rewrite_tables_storing(change: &mut CatalogChange, ty: Oid) -> Result<()> {
    refuse_if_indexed_whole(change, ty)?;
    let mut tables = BTreeSet::new();
    for (table, column) in columns_containing(change, ty) {
        let mut keys = table.indexes.iter().flat_map(|index| &index.columns);
        if keys.any(|key| key.column == column.id)
            || table.is_partitioned()
            || table.materialized.is_some()
            || temporary::is_temporary(table.oid)
            || is_within_range(&column.ty.ty, ty)
        {
            return Err(used_by(change, ty, table, column));
        }
        tables.insert(table.oid);
    }
    for oid in tables {
        let mut table = change.edit_table(oid)?;
        for column in table.columns.iter_mut().filter(|own| contains_type(&own.ty, ty)) {
            // The rewrite stores it in every row.
            column.missing = None;
        }
        change.rewrite(&mut table)?;
        change.put_table(table);
    }
    Ok(())
}

/// Stored composite values have their fields by position, so only a new field leaves them readable.
pub(crate) fn refuse_if_stored(change: &CatalogChange, ty: Oid) -> Result<()> {
    match columns_containing(change, ty).next() {
        Some((table, column)) => Err(used_by(change, ty, table, column)),
        None => refuse_if_indexed_whole(change, ty),
    }
}

/// An expression over a whole composite value, such as `IS NOT NULL`, changes with the type's fields. Its index would not.
pub(crate) fn refuse_if_indexed_whole(change: &CatalogChange, ty: Oid) -> Result<()> {
    for table in references::containing(&change.catalog, [ty]).tables() {
        let reads_whole = |sql: &BoundSql| {
            table.columns.iter().filter(|column| contains_type(&column.ty, ty)).any(|column| {
                let without_fields = sql.replace(
                    &format!("({}).", datum::keywords::quote_identifier(&column.name)),
                    "().",
                );
                sql_text::mentions_column(&without_fields, &table.name, &column.name)
            })
        };
        let uses = |index: &&IndexDescriptor| {
            index.predicate.iter().any(reads_whole)
                || index
                    .expressions
                    .iter()
                    .any(|key| contains_type(&key.ty, ty) || reads_whole(&key.sql))
        };
        if let Some(index) = table.indexes.iter().find(uses) {
            return Err(SqlError::unsupported(format_args!(
                "changing the fields of a type whose whole values index \"{}\" computes with",
                index.name
            )));
        }
    }
    Ok(())
}

fn used_by(
    change: &CatalogChange,
    ty: Oid,
    table: &TableDescriptor,
    column: &ColumnDescriptor,
) -> SqlError {
    let name = change.catalog.type_place(change.database, ty).map_or("", |place| place.name);
    let column = format!("column \"{}.{}\"", table.name, column.name);
    let message = match change.catalog.table(ty) {
        Some(_) => format!("cannot alter table \"{name}\" because {column} uses its row type"),
        None => format!("cannot alter type \"{name}\" because {column} uses it"),
    };
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
}

pub(crate) fn expect_free_type_name(change: &CatalogChange, schema: Oid, name: &str) -> Result<()> {
    match change.catalog.type_in(schema, name) {
        Some(_) => Err(SqlError::new(
            sqlstate::DUPLICATE_OBJECT,
            format!("type \"{name}\" already exists"),
        )),
        None => Ok(()),
    }
}

pub(crate) fn remove_type(change: &mut CatalogChange, oid: Oid) {
    let Some(ty) = change.catalog.remove_type(oid) else { return };
    change.touched.insert(ObjectKey::Type(oid));
    change.drop_comments(class::TYPE, oid, None);
    grant::drop_acls(change, Securable::Type(oid));
    change.drop_comments(class::RELATION, oid, None);
    for check in ty.domain().iter().flat_map(|domain| &domain.checks) {
        change.drop_comments(class::CONSTRAINT, check.oid, None);
    }
}

fn check_new_label(labels: &[Label], name: &str) -> Result<()> {
    if name.len() > NAME_BYTES_MAX {
        let error = SqlError::new(sqlstate::INVALID_NAME, format!("invalid enum label \"{name}\""));
        return Err(error.with_detail(format!("Labels must be {NAME_BYTES_MAX} bytes or less.")));
    }
    match labels.iter().any(|label| label.name == name) {
        true => Err(SqlError::new(
            sqlstate::DUPLICATE_OBJECT,
            format!("enum label \"{name}\" already exists"),
        )),
        false => Ok(()),
    }
}

/// Whether values of `ty` have ranges whose bounds contain the type `inner`.
fn is_within_range(ty: &SqlType, inner: Oid) -> bool {
    if let SqlType::Array(element) = ty {
        return is_within_range(element, inner);
    }
    if let Some(range) = ty.defined_range() {
        return contains_type(&ColumnType::plain(range.element.clone()), inner)
            || is_within_range(&range.element, inner);
    }
    ty.composite()
        .is_some_and(|own| own.fields.iter().any(|field| is_within_range(&field.ty, inner)))
}

/// A new field of the composite type `ty` would change the hash of values that are stored.
pub(crate) fn refuse_if_hashed_whole(change: &CatalogChange, ty: Oid) -> Result<()> {
    let hashes = |table: &TableDescriptor| {
        table.hash_version() == HashVersion::Composites
            && table.partition_key_parts().iter().any(|part| contains_type(part.ty(table), ty))
    };
    match references::containing(&change.catalog, [ty]).tables().find(|table| hashes(table)) {
        Some(table) => Err(SqlError::unsupported(format_args!(
            "adding a field to a type that table \"{}\" is hash-partitioned by",
            table.name
        ))),
        None => Ok(()),
    }
}
