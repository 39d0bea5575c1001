//! Views.

use crate::{CatalogChange, NewView, grant, types};
use catalog::{BoundSql, ColumnId};
use catalog::{Oid, Relation, Result, Securable, ViewDescriptor};
use sql_error::SqlError;
use syntax::schema::ViewOptions;

/// CREATE [OR REPLACE] VIEW.
pub fn create_view(change: &mut CatalogChange, new: NewView) -> Result<Oid> {
    change.expect_schema(new.schema, &new.name)?;
    let existing = match change.catalog.relation(new.schema, &new.name) {
        None => None,
        Some(_) if !new.or_replace => {
            return Err(SqlError::duplicate_relation(&new.name));
        }
        Some(Relation::View(view)) => Some(view.clone()),
        Some(other) => {
            let what = format!("\"{}\" is not a view", other.name());
            return Err(SqlError::new("42809", what));
        }
    };
    let mut view = ViewDescriptor {
        oid: 0,
        database: change.database,
        schema: new.schema,
        name: new.name,
        owner: change.role,
        columns: new.columns,
        definition: new.definition,
        search_path: change.search_path.clone(),
        dependencies: new.dependencies,
        version: 0,
        options: new.options,
        triggers: Vec::new(),
        defaults: Vec::new(),
    };
    match &existing {
        None => {
            types::expect_free_type_name(change, view.schema, &view.name)?;
            view.oid = change.allocate_oid();
        }
        Some(old) => {
            check_replacement(old, &view)?;
            view.oid = old.oid;
            view.owner = old.owner;
            view.triggers.clone_from(&old.triggers);
            view.defaults.clone_from(&old.defaults);
            view.version = old.version + 1;
        }
    }
    let oid = view.oid;
    change.put_view(view);
    if existing.is_none() {
        grant::apply_default_acl(change, Securable::Relation(oid), new.schema);
    }
    Ok(oid)
}

/// SET DEFAULT or DROP DEFAULT.
///
/// # Errors
/// 55000 during an upgrade.
pub fn set_view_default(
    change: &mut CatalogChange,
    oid: Oid,
    column: ColumnId,
    default: Option<&BoundSql>,
) -> Result<()> {
    if default.is_some() {
        change.require_upgraded("defaults of views")?;
    }
    let mut view = change.edit_view(oid)?;
    view.defaults.retain(|(own, _)| *own != column);
    view.defaults.extend(default.map(|sql| (column, sql.clone())));
    change.put_view(view);
    Ok(())
}

/// ALTER VIEW ... SET and RESET.
pub fn set_view_options(change: &mut CatalogChange, oid: Oid, options: ViewOptions) -> Result<()> {
    change.put_view(ViewDescriptor { options, ..change.edit_view(oid)? });
    Ok(())
}

/// # Errors
/// 42703 if the view has no column `from`, 42701 if it has one called `to`.
pub(crate) fn rename_view_column(
    change: &mut CatalogChange,
    oid: Oid,
    from: &str,
    to: &str,
) -> Result<()> {
    let mut view = change.edit_view(oid)?;
    let position = |name: &str| view.columns.iter().position(|column| column.name == name);
    let at = position(from).ok_or_else(|| SqlError::no_column(from, &view.name))?;
    if position(to).is_some() {
        let what = format!("column \"{to}\" of relation \"{}\" already exists", view.name);
        return Err(SqlError::new("42701", what));
    }
    to.clone_into(&mut view.columns[at].name);
    change.put_view(view);
    Ok(())
}

fn check_replacement(old: &ViewDescriptor, new: &ViewDescriptor) -> Result<()> {
    if new.columns.len() < old.columns.len() {
        return Err(SqlError::new("42P16", "cannot drop columns from view"));
    }
    for (was, is) in old.columns.iter().zip(&new.columns) {
        if was.name != is.name {
            let what =
                format!("cannot change name of view column \"{}\" to \"{}\"", was.name, is.name);
            let hint =
                "Use ALTER VIEW ... RENAME COLUMN ... to change name of view column instead.";
            return Err(SqlError::new("42P16", what).with_hint(hint));
        }
        // Views of earlier releases have not recorded theirs.
        if was.collation.is_some() && was.ty == is.ty && was.collation != is.collation {
            let what = format!("cannot change collation of view column \"{}\"", was.name);
            return Err(SqlError::new("42P16", what));
        }
        // Earlier releases recorded the base type for COALESCE, CASE and UNION over a domain.
        let gains_domain = was.ty.domain.is_none()
            && was.ty == datum::ColumnType::new(is.ty.ty.clone(), is.ty.typmod);
        if was.ty != is.ty && !gains_domain {
            let what = format!(
                "cannot change data type of view column \"{}\" from {} to {}",
                was.name,
                was.ty.name(),
                is.ty.name()
            );
            return Err(SqlError::new("42P16", what));
        }
    }
    Ok(())
}
