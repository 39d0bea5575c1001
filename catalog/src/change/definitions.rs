//! Keeps stored SQL text true when something that it names is renamed or moved.

use super::CatalogChange;
use crate::definitions::Definition;
use crate::{Catalog, CatalogError, Result};

impl CatalogChange {
    /// `respell` gets each definition of `before`, the catalog that this change started from, and the catalog as it
    /// is now. It returns the new text of those that name something that has changed.
    ///
    /// # Errors
    /// 0A000 if a definition no longer `binds`: a name in it has become ambiguous, or is gone from one side of a USING.
    pub fn respell_definitions(
        &mut self,
        before: &Catalog,
        respell: impl Fn(Definition<'_>, &Catalog) -> Option<String>,
        binds: impl Fn(Definition<'_>, &Catalog) -> bool,
    ) -> Result<()> {
        self.link_types()?;
        let after = self.catalog.clone();
        let mut sound = std::collections::HashSet::new();
        for (oid, place, definition) in before.definitions_of(self.database) {
            let is_gone =
                after.type_place(self.database, oid).is_none() && after.routine(oid).is_none();
            if is_gone
                || self.is_local && !crate::temporary::is_temporary(oid)
                || !binds(definition, before)
            {
                continue;
            }
            sound.insert((oid, place));
            let Some(sql) = respell(definition, &after) else { continue };
            if after.routine(oid).is_some() {
                self.alter_routine(oid, |own| {
                    own.definition_mut(place).into_iter().for_each(|text| text.clone_from(&sql))
                })?;
            } else if after.table(oid).is_some() {
                let mut table = self.edit_table(oid)?;
                table.definition_mut(place).into_iter().for_each(|text| text.clone_from(&sql));
                self.put_table(table);
            } else if after.view(oid).is_some() {
                let mut view = self.edit_view(oid)?;
                view.definition_mut(place).into_iter().for_each(|text| text.clone_from(&sql));
                self.put_view(view);
            } else {
                let mut ty = self.edit_type(oid)?;
                ty.definition_mut(place).into_iter().for_each(|text| text.clone_from(&sql));
                self.put_type(ty);
            }
        }
        let mut all = self.catalog.definitions_of(self.database).into_iter();
        match all.find(|(oid, place, text)| {
            sound.contains(&(*oid, *place)) && !binds(*text, &self.catalog)
        }) {
            Some((oid, ..)) => {
                let name =
                    self.catalog.type_place(self.database, oid).map_or("", |place| place.name);
                let name = self.catalog.routine(oid).map_or(name, |routine| &routine.name);
                Err(CatalogError::unsupported(format_args!(
                    "this change, which would break the definition of \"{name}\","
                )))
            }
            None => Ok(()),
        }
    }
}
