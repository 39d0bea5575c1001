//! Looks up names for the constants that the binder evaluates.

use crate::built_in_names::{hides_built_in, type_named};
use crate::context::BindContext;
use catalog::shadowing::NameScope;
use catalog::{Privileges, Securable};
use expr::SessionFacts;
use expr::session_facts::{ConnectionInfo, ObjectNames};
use std::sync::atomic::{AtomicBool, Ordering};

/// What literals of type regclass and the like may ask while a statement is bound.
pub(crate) struct BindFacts<'a> {
    pub context: &'a BindContext<'a>,
    /// A view or a default is being bound. Its creator has looked up the names in it.
    pub is_stored_text: AtomicBool,
}

impl BindFacts<'_> {
    pub fn name_scope(&self) -> NameScope<'_> {
        let BindContext { catalog, database, search_path, rights, .. } = self.context;
        NameScope { catalog, database: *database, search_path, rights }
    }

    /// Stored text qualifies the objects of users, so none of them hides a built-in one there.
    fn binds_stored_text(&self) -> bool {
        self.is_stored_text.load(Ordering::Relaxed) || self.context.rights.is_for_stored_text()
    }
}

impl SessionFacts for BindFacts<'_> {
    fn check_cancel(&self) -> ::expr::Result<()> {
        (self.context.interrupt)()
    }

    fn connection_info(&self) -> &dyn ConnectionInfo {
        self
    }

    fn object_names(&self) -> &dyn ObjectNames {
        self
    }
}

impl ConnectionInfo for BindFacts<'_> {
    fn current_user(&self) -> String {
        self.context.user.to_string()
    }

    fn current_database(&self) -> String {
        let own = self.context.catalog.database(self.context.database);
        own.map_or_else(String::new, |d| d.name.clone())
    }
}

impl ObjectNames for BindFacts<'_> {
    fn authorize_lookup(&self, name: &str) -> ::expr::Result<()> {
        let parts = syntax::identifiers(name).unwrap_or_default();
        let schema = parts.iter().nth_back(1).and_then(|schema| self.namespace_oid(schema));
        let Some(schema) = schema.filter(|_| !self.is_stored_text.load(Ordering::Relaxed)) else {
            return Ok(());
        };
        let BindContext { rights, catalog, .. } = self.context;

        rights.require(Privileges::USAGE, Securable::Schema(schema), catalog)
    }

    fn relation_oid(&self, name: &str) -> Option<u32> {
        let parts = syntax::identifiers(name)?;
        let (schema, name) = match parts.as_slice() {
            [name] => (None, name),
            [.., schema, name] => (Some(schema.as_str()), name),
            [] => return None,
        };
        let context = self.context;
        let found = context.catalog.resolve(context.database, context.search_path, schema, name)?;
        Some(found.oid())
    }

    fn relation_name(&self, oid: u32) -> Option<String> {
        Some(self.context.catalog.relation_by_oid(oid)?.name().to_string())
    }

    fn type_oid(&self, name: &str) -> ::expr::Result<Option<u32>> {
        let scope = self.name_scope();
        if self.binds_stored_text()
            && let Some(oid) = type_named(NameScope { search_path: &[], ..scope }, name)?
        {
            return Ok(Some(oid));
        }
        type_named(scope, name)
    }

    fn hides_built_in(&self, name: &str, routine: u32, built_in: u32) -> ::expr::Result<bool> {
        Ok(!self.binds_stored_text() && hides_built_in(self.name_scope(), name, routine, built_in)?)
    }

    fn type_name(&self, oid: u32) -> Option<String> {
        let BindContext { catalog, database, search_path, .. } = self.context;
        catalog::deparse::Names::new(*database, search_path).placed_type(catalog, oid)
    }

    fn routines_named(&self, name: &str) -> Vec<(u32, Vec<u32>)> {
        let BindContext { catalog, database, search_path, .. } = self.context;
        catalog::deparse::Names::new(*database, search_path)
            .overloads(catalog, &syntax::identifiers(name).unwrap_or_default())
    }

    fn routine_name(&self, oid: u32, with_arguments: bool) -> Option<String> {
        let BindContext { catalog, database, search_path, .. } = self.context;
        catalog::deparse::Names::new(*database, search_path).regproc(catalog, oid, with_arguments)
    }

    fn operator_name(&self, ty: &datum::SqlType, oid: u32) -> Option<String> {
        let BindContext { catalog, database, search_path, .. } = self.context;
        let names = catalog::deparse::Names::new(*database, search_path);
        names.regoper(catalog, ty, oid, ::expr::regoper::is_built_in)
    }

    fn search_object_oid(&self, ty: &datum::SqlType, name: &str) -> Option<u32> {
        let BindContext { catalog, database, search_path, .. } = self.context;
        let search_path = if self.binds_stored_text() { &[][..] } else { search_path };
        let (class, parts) = (catalog::text_search::class_named_by(ty), syntax::identifiers(name)?);
        Some(catalog.resolve_search_object(class, *database, search_path, &parts)?.oid)
    }

    fn search_object_name(&self, ty: &datum::SqlType, oid: u32) -> Option<String> {
        let BindContext { catalog, database, search_path, .. } = self.context;
        catalog::deparse::Names::new(*database, search_path).regsearch(catalog, ty, oid)
    }

    fn search_definitions(&self, only: Option<u32>) -> Vec<(u32, datum::search::Definition)> {
        self.context.catalog.search_definitions(self.context.database, only)
    }

    fn namespace_oid(&self, name: &str) -> Option<u32> {
        find_written(name, self.binds_stored_text(), |name| {
            self.context.catalog.schema_oid(self.context.database, name)
        })
    }

    fn namespace_name(&self, oid: u32) -> Option<String> {
        self.context.catalog.schema_name(oid).map(str::to_string)
    }

    fn role_oid(&self, name: &str) -> Option<u32> {
        find_written(name, self.binds_stored_text(), |name| {
            self.context.catalog.role_named(name).map(|r| r.oid)
        })
    }

    fn role_name(&self, oid: u32) -> Option<String> {
        self.context.catalog.role(oid).map(|r| r.name.clone())
    }
}

/// Finds the object that one identifier names. Stored definitions may have it without the quotes that it needs.
fn find_written(text: &str, is_stored: bool, find: impl Fn(&str) -> Option<u32>) -> Option<u32> {
    let parsed = match syntax::identifiers(text).as_deref() {
        Some([name]) => find(name),
        _ => None,
    };
    if is_stored { find(text).or(parsed) } else { parsed.or_else(|| find(text)) }
}
