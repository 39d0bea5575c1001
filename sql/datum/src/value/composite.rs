//! Values of composite types.

use crate::types::defined::{Composite, DefinedType};
use crate::{Datum, RecordValue, Result, SqlType};
use std::sync::Arc;

impl DefinedType {
    /// A value of this composite type. Fields that were added after `fields` was stored are NULL.
    pub fn record(self: &Arc<Self>, mut fields: Vec<Datum>) -> Datum {
        let Some(composite) = self.composite() else { return Datum::Null };
        fields.resize(composite.fields.len(), Datum::Null);
        Datum::Record(Arc::new(RecordValue {
            names: Some(composite.names.clone()),
            types: composite.types.clone(),
            fields,
            of: Some(self.clone()),
        }))
    }
}

impl RecordValue {
    /// The field that `ty` has at `index`. If the type is altered while a routine runs, a plan and a value can have different
    /// definitions of it. A field that this value lacks is NULL.
    ///
    /// # Errors
    /// 42804 if it has another type there.
    pub fn field(&self, ty: &SqlType, index: usize) -> Result<Datum> {
        let at = match self.other_definition(ty) {
            Some((own, wanted)) => own.find_field(wanted, index)?,
            None => Some(index),
        };
        Ok(at.and_then(|at| self.fields.get(at)).cloned().unwrap_or_default())
    }

    /// Its own definition and that of `ty`, if they are of one type and may differ.
    fn other_definition<'a>(&'a self, ty: &'a SqlType) -> Option<(&'a Composite, &'a Composite)> {
        let (own, wanted) = (self.of.as_ref()?, ty.defined()?);
        let may_differ = own.oid == wanted.oid && !Arc::ptr_eq(own, wanted);
        own.composite().zip(wanted.composite()).filter(|_| may_differ)
    }
}
