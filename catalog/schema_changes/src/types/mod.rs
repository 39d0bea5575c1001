//! CREATE and ALTER of enums, domains and composite types.

use super::name::free_name;
use super::{CatalogChange, DropBehavior, NewCheck, NewRange, Validation};
use crate::BoundSql;
use crate::persistence::ObjectKey;
use crate::types::{
    DomainCheck, DomainDescriptor, Label, LayoutChanges, TypeDescriptor, TypeKind, contains_type,
};
use crate::virtual_tables::class;
use crate::{CatalogError, ColumnDescriptor, Oid, Result, TableDescriptor, ViewColumn};
use datum::defined::EnumLabel;
use datum::text::NAME_BYTES_MAX;
use datum::{ColumnType, SqlType};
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

impl CatalogChange {
    /// # Errors
    /// 42710 for a name that is taken, and as [`alter_type`](Self::alter_type) for the parts.
    pub fn create_type(&mut self, new: NewType) -> Result<Oid> {
        self.expect_permanent_schema(new.schema, &new.name)?;
        self.expect_free_type_name(new.schema, &new.name)?;
        let (kind, changes): (_, Vec<_>) = match new.kind {
            NewTypeKind::Range(range) => return self.create_range(new.schema, new.name, range),
            NewTypeKind::Enum(labels) => {
                let add = |name| TypeChange::AddLabel { name, beside: None, if_not_exists: false };
                (TypeKind::Enum(Vec::new()), labels.into_iter().map(add).collect())
            }
            NewTypeKind::Composite(attributes) => {
                self.expect_free_name(new.schema, &new.name)?;
                let changes = attributes.into_iter().map(TypeChange::AddAttribute);
                (TypeKind::Composite(Vec::new()), changes.collect())
            }
            NewTypeKind::Domain { base, not_null, default, checks, collation } => {
                let domain =
                    DomainDescriptor { base, not_null, default, collation, checks: Vec::new() };
                (TypeKind::Domain(domain), checks.into_iter().map(TypeChange::AddCheck).collect())
            }
        };
        let oid = self.allocate_oid();
        let mut ty = self.new_type(oid, new.schema, new.name, kind);
        changes.iter().try_for_each(|change| self.change_type(&mut ty, change))?;
        self.put_type(ty);
        Ok(oid)
    }

    pub(super) fn new_type(
        &self,
        oid: Oid,
        schema: Oid,
        name: String,
        kind: TypeKind,
    ) -> TypeDescriptor {
        let (database, owner, layout_changes) =
            (self.database, self.role, LayoutChanges::default());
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
    pub fn alter_type(&mut self, oid: Oid, change: &TypeChange) -> Result<()> {
        let mut ty = self.edit_type(oid)?;
        let dropped = match change {
            TypeChange::DropAttribute { name, .. } => {
                ty.attributes().iter().position(|attribute| attribute.name == *name)
            }
            _ => None,
        };
        self.change_type(&mut ty, change)?;
        if matches!(change, TypeChange::DropAttribute { .. } | TypeChange::RetypeAttribute(_)) {
            ty.raise_layout(dropped);
        }
        self.follow_counterpart(&ty)?;
        self.put_type(ty);
        Ok(())
    }

    fn change_type(&mut self, ty: &mut TypeDescriptor, change: &TypeChange) -> Result<()> {
        use TypeChange as C;
        let (oid, name) = (ty.oid, ty.name.clone());
        let is_not = |kind: &str| CatalogError::new("42809", format!("{name} is not {kind}"));
        match (change, &mut ty.kind) {
            (C::Rename(to), _) => {
                self.expect_free_type_name(ty.schema, to)?;
                ty.name.clone_from(to);
            }
            (C::SetSchema(schema), _) if *schema == ty.schema => {}
            (C::SetSchema(schema), _) => {
                self.expect_permanent_schema(*schema, &name)?;
                self.expect_free_type_name(*schema, &name)?;
                ty.schema = *schema;
            }
            (C::Owner(role), _) => ty.owner = *role,
            (C::AddLabel { .. } | C::RenameLabel { .. }, TypeKind::Enum(labels)) => {
                self.change_labels(labels, change)?;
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
                    self.change_attributes(oid, &name, attributes, change)?
                }
                _ => return Err(is_not("a composite type")),
            },
            (_, TypeKind::Domain(domain)) => self.change_domain(oid, &name, domain, change)?,
            _ => return Err(is_not("a domain")),
        }
        Ok(())
    }

    fn change_labels(&mut self, labels: &mut Vec<Label>, change: &TypeChange) -> Result<()> {
        let position = |labels: &[Label], name: &str| {
            labels.iter().position(|label| label.name == name).ok_or_else(|| {
                CatalogError::new("22023", format!("\"{name}\" is not an existing enum label"))
            })
        };
        match change {
            TypeChange::AddLabel { name, if_not_exists: true, .. }
                if position(labels, name).is_ok() =>
            {
                self.notice(format!("enum label \"{name}\" already exists, skipping"));
            }
            TypeChange::AddLabel { name, beside, .. } => {
                check_new_label(labels, name)?;
                if labels.len() >= LABELS_MAX {
                    let message = format!("enums can have at most {LABELS_MAX} labels");
                    return Err(CatalogError::new("54000", message));
                }
                let at = match beside {
                    Some((other, is_after)) => position(labels, other)? + usize::from(*is_after),
                    None => labels.len(),
                };
                let key = |at: usize| labels.get(at).map(|label| label.key.as_slice());
                let key = EnumLabel::key_between(at.checked_sub(1).and_then(key), key(at));
                labels.insert(at, Label { oid: self.allocate_oid(), name: name.clone(), key });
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
        &mut self,
        oid: Oid,
        ty: &str,
        attributes: &mut Vec<ViewColumn>,
        change: &TypeChange,
    ) -> Result<()> {
        let position = |attributes: &[ViewColumn], name: &str| {
            let at = attributes.iter().position(|attribute| attribute.name == name);
            at.ok_or_else(|| CatalogError::no_column(name, ty))
        };
        let expect_free = |attributes: &[ViewColumn], name: &str| match position(attributes, name) {
            Ok(_) => {
                let message = format!("column \"{name}\" of relation \"{ty}\" already exists");
                Err(CatalogError::new("42701", message))
            }
            Err(_) => Ok(()),
        };
        match change {
            TypeChange::AddAttribute(new) => {
                expect_free(attributes, &new.name)?;
                if attributes.len() >= ATTRIBUTES_MAX {
                    let message = format!("tables can have at most {ATTRIBUTES_MAX} columns");
                    return Err(CatalogError::new("54011", message));
                }
                self.refuse_if_indexed_whole(oid)?;
                self.refuse_if_hashed_whole(oid)?;
                attributes.push(new.clone());
            }
            TypeChange::DropAttribute { name, if_exists } => match position(attributes, name) {
                Err(error) if *if_exists => self.notice(format!("{}, skipping", error.message)),
                at => {
                    let at = at?;
                    self.rewrite_tables_storing(oid)?;
                    self.take_attribute(oid, attributes, at);
                }
            },
            TypeChange::RetypeAttribute(new) => {
                let at = position(attributes, &new.name)?;
                self.refuse_if_stored(oid)?;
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
    pub(super) fn remove_attribute(
        &mut self,
        oid: Oid,
        attributes: &mut Vec<ViewColumn>,
        at: usize,
    ) -> Result<()> {
        self.refuse_if_stored(oid)?;
        self.take_attribute(oid, attributes, at);
        Ok(())
    }

    /// Later attributes move up, and their comments with them.
    fn take_attribute(&mut self, oid: Oid, attributes: &mut Vec<ViewColumn>, at: usize) {
        let key = |at: usize| crate::CommentKey {
            class: class::RELATION,
            object: oid,
            sub: at as i32 + 1,
        };
        for at in at..attributes.len() {
            self.set_comment(key(at), self.catalog.comment(key(at + 1)).map(str::to_owned));
        }
        attributes.remove(at);
    }

    fn change_domain(
        &mut self,
        oid: Oid,
        ty: &str,
        domain: &mut DomainDescriptor,
        change: &TypeChange,
    ) -> Result<()> {
        let not_null = domain.not_null_name(ty);
        let checks = &mut domain.checks;
        let position = |checks: &[DomainCheck], name: &str| {
            checks.iter().position(|check| check.name == name).ok_or_else(|| {
                let message = format!("constraint \"{name}\" of domain \"{ty}\" does not exist");
                CatalogError::new("42704", message)
            })
        };
        let expect_free = |checks: &[DomainCheck], name: &str| match position(checks, name) {
            Ok(_) => {
                let message = format!("constraint \"{name}\" for domain \"{ty}\" already exists");
                Err(CatalogError::new("42710", message))
            }
            Err(_) => Ok(()),
        };
        match change {
            TypeChange::SetDefault(default) => domain.default.clone_from(default),
            TypeChange::SetNotNull(not_null) => {
                if *not_null && !domain.not_null {
                    self.validate_domain(oid, None)?;
                }
                domain.not_null = *not_null;
            }
            TypeChange::AddCheck(new) => {
                let unused = || free_name(ty, "", "check", |name| position(checks, name).is_ok());
                let name = new.name.clone().unwrap_or_else(unused);
                expect_free(checks, &name)?;
                let (sql, validated) = (new.sql.clone(), !new.not_valid);
                let check = DomainCheck { oid: self.allocate_oid(), name, sql, validated };
                if validated {
                    self.validate_domain(oid, Some(check.oid))?;
                }
                checks.push(check);
            }
            TypeChange::DropCheck { name, if_exists: false } if Some(name) == not_null.as_ref() => {
                domain.not_null = false;
            }
            TypeChange::DropCheck { name, if_exists } => match position(checks, name) {
                Err(error) if *if_exists => self.notice(format!("{}, skipping", error.message)),
                at => self.drop_comments(class::CONSTRAINT, checks.remove(at?).oid, None),
            },
            TypeChange::RenameCheck { from, to } => {
                let at = position(checks, from)?;
                expect_free(checks, to)?;
                checks[at].name.clone_from(to);
            }
            TypeChange::ValidateCheck(name) => {
                let at = position(checks, name)?;
                checks[at].validated = true;
                self.validate_domain(oid, Some(checks[at].oid))?;
            }
            _ => {}
        }
        checks.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(())
    }

    /// Has every column of the domain tested against one check, or against NOT NULL.
    fn validate_domain(&mut self, domain: Oid, check: Option<Oid>) -> Result<()> {
        let mut validations = Vec::new();
        for (table, column) in self.columns_containing(domain) {
            let mut bases =
                std::iter::successors(column.ty.own_domain(), |own| own.base.own_domain());
            if !bases.any(|own| own.oid == domain) {
                return Err(self.used_by(domain, table, column));
            }
            validations.push(Validation::Domain {
                table: table.oid,
                column: column.id,
                domain,
                check,
            });
        }
        self.update.validations.append(&mut validations);
        Ok(())
    }

    fn columns_containing(
        &self,
        ty: Oid,
    ) -> impl Iterator<Item = (&TableDescriptor, &ColumnDescriptor)> {
        let tables: Vec<_> = self.catalog.containing([ty]).tables().collect();
        let columns =
            tables.into_iter().flat_map(|table| table.columns.iter().map(move |c| (&**table, c)));
        columns.filter(move |(_, column)| contains_type(&column.ty, ty))
    }

    /// Asks for a rewrite of each table that stores values of `ty`, which is about to lose a field.
    ///
    /// # Errors
    /// 0A000 if such values are keys, or if a rewrite would not reach all of them.
    fn rewrite_tables_storing(&mut self, ty: Oid) -> Result<()> {
        self.refuse_if_indexed_whole(ty)?;
        let mut tables = BTreeSet::new();
        for (table, column) in self.columns_containing(ty) {
            let mut keys = table.indexes.iter().flat_map(|index| &index.columns);
            if keys.any(|key| key.column == column.id)
                || table.is_partitioned()
                || table.materialized.is_some()
                || crate::temporary::is_temporary(table.oid)
                || is_within_range(&column.ty.ty, ty)
            {
                return Err(self.used_by(ty, table, column));
            }
            tables.insert(table.oid);
        }
        for oid in tables {
            let mut table = self.edit_table(oid)?;
            for column in table.columns.iter_mut().filter(|own| contains_type(&own.ty, ty)) {
                // The rewrite stores it in every row.
                column.missing = None;
            }
            self.rewrite(&mut table)?;
            self.put_table(table);
        }
        Ok(())
    }

    /// Stored composite values have their fields by position, so only a new field leaves them readable.
    pub(super) fn refuse_if_stored(&self, ty: Oid) -> Result<()> {
        match self.columns_containing(ty).next() {
            Some((table, column)) => Err(self.used_by(ty, table, column)),
            None => self.refuse_if_indexed_whole(ty),
        }
    }

    /// An expression over a whole composite value, such as `IS NOT NULL`, changes with the type's fields. Its index would not.
    pub(super) fn refuse_if_indexed_whole(&self, ty: Oid) -> Result<()> {
        for table in self.catalog.containing([ty]).tables() {
            let reads_whole = |sql: &BoundSql| {
                table.columns.iter().filter(|column| contains_type(&column.ty, ty)).any(|column| {
                    let without_fields = sql.replace(
                        &format!("({}).", datum::keywords::quote_identifier(&column.name)),
                        "().",
                    );
                    super::name::mentions_column(&without_fields, &table.name, &column.name)
                })
            };
            let uses = |index: &&crate::IndexDescriptor| {
                index.predicate.iter().any(reads_whole)
                    || index
                        .expressions
                        .iter()
                        .any(|key| contains_type(&key.ty, ty) || reads_whole(&key.sql))
            };
            if let Some(index) = table.indexes.iter().find(uses) {
                return Err(CatalogError::unsupported(format_args!(
                    "changing the fields of a type whose whole values index \"{}\" computes with",
                    index.name
                )));
            }
        }
        Ok(())
    }

    fn used_by(&self, ty: Oid, table: &TableDescriptor, column: &ColumnDescriptor) -> CatalogError {
        let name = self.catalog.type_place(self.database, ty).map_or("", |place| place.name);
        let column = format!("column \"{}.{}\"", table.name, column.name);
        let message = match self.catalog.table(ty) {
            Some(_) => format!("cannot alter table \"{name}\" because {column} uses its row type"),
            None => format!("cannot alter type \"{name}\" because {column} uses it"),
        };
        CatalogError::new("0A000", message)
    }

    /// DROP TYPE and DROP DOMAIN.
    ///
    /// # Errors
    /// 2BP01 for a row type, an array type, a built-in type, and one that other objects depend on.
    pub fn drop_types(&mut self, oids: &[Oid], behavior: DropBehavior) -> Result<()> {
        if let Some(oid) = oids.iter().find(|oid| self.catalog.defined_type(**oid).is_none()) {
            let name = self.catalog.column_type(*oid).map_or_else(String::new, |ty| ty.name());
            let reason = match (self.catalog.relation_by_oid(*oid), name.strip_suffix("[]")) {
                (Some(relation), _) => format!("{} {name} requires it", relation.kind()),
                (None, Some(element)) => format!("type {element} requires it"),
                (None, None) => "it is required by the database system".to_owned(),
            };
            return Err(CatalogError::new(
                "2BP01",
                format!("cannot drop type {name} because {reason}"),
            ));
        }
        let mut named = oids.iter().filter_map(|oid| self.catalog.defined_type(*oid));
        let alone = named.find_map(|ty| match &ty.kind {
            TypeKind::Multirange(range) if !oids.contains(&range.oid()) => Some((&ty.name, range)),
            _ => None,
        });
        if let Some((name, range)) = alone {
            let message = format!("cannot drop type {name} because type {range} requires it");
            return Err(CatalogError::new("2BP01", message)
                .hint(format!("You can drop type {range} instead.")));
        }
        let targets: Vec<_> =
            oids.iter().map(|oid| super::dependency::Object::Type(*oid)).collect();
        self.drop_objects(&targets, behavior)
    }

    /// Gives columns the new definitions of the types that this change has touched. Call it before `finish`.
    ///
    /// # Errors
    /// 42P16 for a type that contains itself, 54001 for one that is too complex.
    pub fn link_types(&mut self) -> Result<()> {
        let changed = self.touched.iter().filter_map(|key| key.holder());
        // TRUNCATE or a new index leaves the row type as it is. Its users keep their records, so they need no lock.
        let changes_type = self.touched.iter().any(|key| match *key {
            ObjectKey::Table(oid) | ObjectKey::View(oid) => {
                self.before.row_columns(oid) != self.catalog.row_columns(oid)
            }
            other => matches!(other, ObjectKey::Type(_)),
        });
        let replaced = self.catalog.link_types(&changed.collect(), u64::from(changes_type))?;
        self.touched.extend(replaced);
        Ok(())
    }

    pub(super) fn expect_free_type_name(&self, schema: Oid, name: &str) -> Result<()> {
        match self.catalog.type_in(schema, name) {
            Some(_) => Err(CatalogError::new("42710", format!("type \"{name}\" already exists"))),
            None => Ok(()),
        }
    }

    pub(super) fn edit_type(&self, oid: Oid) -> Result<TypeDescriptor> {
        let missing = || CatalogError::new("42704", format!("type with OID {oid} does not exist"));
        Ok(TypeDescriptor::clone(self.catalog.defined_type(oid).ok_or_else(missing)?))
    }

    pub(super) fn put_type(&mut self, ty: TypeDescriptor) {
        self.touched.insert(ObjectKey::Type(ty.oid));
        self.catalog.put_type(ty);
    }

    pub(super) fn remove_type(&mut self, oid: Oid) {
        let Some(ty) = self.catalog.remove_type(oid) else { return };
        self.touched.insert(ObjectKey::Type(oid));
        self.drop_comments(class::TYPE, oid, None);
        self.drop_comments(class::RELATION, oid, None);
        for check in ty.domain().iter().flat_map(|domain| &domain.checks) {
            self.drop_comments(class::CONSTRAINT, check.oid, None);
        }
    }
}

fn check_new_label(labels: &[Label], name: &str) -> Result<()> {
    if name.len() > NAME_BYTES_MAX {
        let error = CatalogError::new("42602", format!("invalid enum label \"{name}\""));
        return Err(error.detail(format!("Labels must be {NAME_BYTES_MAX} bytes or less.")));
    }
    match labels.iter().any(|label| label.name == name) {
        true => Err(CatalogError::new("42710", format!("enum label \"{name}\" already exists"))),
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
