//! The text of `regclass` and the other aliases of `oid`, at any depth of arrays and records.
//!
//! Their text is a name, which only a catalog can look up. So the caller gives the lookup, and this module finds the values.

use crate::types::defined::{Composite, DefinedKind};
use crate::{ArrayValue, ColumnType, Datum, DefinedType, RecordValue, SqlType, TypeContext};
use metering::Metered;
use sql_error::SqlError;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The name of the object with an OID, if there is one.
pub type NameLookup<'a> = &'a dyn Fn(&SqlType, u32) -> Option<String>;

impl SqlType {
    /// Whether [`is_reg`](Self::is_reg) holds for this type, or for an element or a declared field at any depth.
    /// An `aclitem` counts too, because its input looks up roles.
    pub fn contains_reg(&self) -> bool {
        match self {
            Self::Array(element) => element.contains_reg(),
            Self::Defined(defined) => defined
                .composite()
                .is_some_and(|own| own.fields.iter().any(|field| field.ty.contains_reg())),
            Self::Aclitem => true,
            _ => self.is_reg(),
        }
    }

    /// The same for a value of it. The fields of an anonymous record may have any type.
    pub fn may_contain_reg(&self) -> bool {
        match self {
            Self::Record => true,
            Self::Array(element) => element.may_contain_reg(),
            _ => self.contains_reg(),
        }
    }
}

/// `value` with names in place of its OIDs. The result is only fit for [`crate::text::format`].
#[inline]
pub fn with_names<'a>(value: &'a Datum, ty: &SqlType, lookup: NameLookup<'_>) -> Cow<'a, Datum> {
    if !matches!(value, Datum::Oid(_) | Datum::Array(_) | Datum::Record(_)) {
        return Cow::Borrowed(value);
    }
    let named = Namer { lookup, shared: BTreeMap::new() }.value(value, ty);
    named.map_or(Cow::Borrowed(value), Cow::Owned)
}

/// As [`crate::text::parse`], with `lookup` for each name.
///
/// # Errors
/// Those of both.
pub fn parse<E: From<SqlError>>(
    ty: &ColumnType,
    input: &str,
    ctx: &TypeContext,
    lookup: &dyn Fn(&SqlType, &str) -> Result<Datum, E>,
) -> Result<Datum, E> {
    with_oids(&crate::text::parse(&with_text_for_reg(ty), input, ctx)?, &ty.ty, lookup)
}

/// Its methods return `None` for a value that stays as it is.
struct Namer<'a> {
    lookup: NameLookup<'a>,
    /// By address. Nested records can share a value exponentially often, so each is visited once.
    shared: BTreeMap<usize, Option<Datum>>,
}

impl Namer<'_> {
    fn value(&mut self, value: &Datum, ty: &SqlType) -> Option<Datum> {
        match value {
            Datum::Oid(oid) if ty.is_reg() => (self.lookup)(ty, *oid).map(Datum::from),
            Datum::Array(array) => {
                let element = ty.element_type().filter(SqlType::may_contain_reg)?;
                let items = self.items(&array.items, std::iter::repeat(&element))?;
                Some(Datum::Array(Arc::new(ArrayValue {
                    element,
                    dims: array.dims.clone(),
                    items,
                })))
            }
            Datum::Record(record) if record.types.iter().any(SqlType::may_contain_reg) => {
                let fields = self.items(&record.fields, record.types.iter())?;
                let types = record.types.clone();
                Some(Datum::Record(Arc::new(RecordValue { names: None, types, fields, of: None })))
            }
            _ => None,
        }
    }

    fn items<'t>(
        &mut self,
        items: &[Datum],
        types: impl Iterator<Item = &'t SqlType>,
    ) -> Option<Vec<Datum>> {
        let mut named: Option<Vec<Datum>> = None;
        for (at, (item, ty)) in items.iter().zip(types).enumerate() {
            metering::step();
            if let Some(item) = self.item(item, ty) {
                named.get_or_insert_with(|| items.iter().cloned().metered().collect())[at] = item;
            }
        }
        named
    }

    fn item(&mut self, item: &Datum, ty: &SqlType) -> Option<Datum> {
        let address = match item {
            Datum::Array(own) if Arc::strong_count(own) > 1 => Arc::as_ptr(own).addr(),
            Datum::Record(own) if Arc::strong_count(own) > 1 => Arc::as_ptr(own).addr(),
            _ => return self.value(item, ty),
        };
        if let Some(known) = self.shared.get(&address) {
            return known.clone();
        }
        let named = self.value(item, ty);
        self.shared.insert(address, named.clone());
        named
    }
}

fn with_text_for_reg(ty: &ColumnType) -> ColumnType {
    match (&ty.ty, ty.ty.composite()) {
        _ if !ty.ty.contains_reg() => ty.clone(),
        (SqlType::Array(element), _) => with_text_for_reg(&(**element).clone().into()).array(),
        (SqlType::Defined(defined), Some(own)) => {
            let fields = own.names.iter().cloned().zip(own.fields.iter().map(with_text_for_reg));
            let kind = DefinedKind::Composite(Composite::new(fields));
            let name = defined.name.clone();
            SqlType::Defined(Arc::new(DefinedType { oid: defined.oid, name, kind })).into()
        }
        _ => SqlType::Text.into(),
    }
}

fn with_oids<E>(
    value: &Datum,
    ty: &SqlType,
    lookup: &dyn Fn(&SqlType, &str) -> Result<Datum, E>,
) -> Result<Datum, E> {
    metering::step();
    Ok(match (value, ty) {
        _ if !ty.contains_reg() => value.clone(),
        (Datum::Text(name), _) => lookup(ty, name)?,
        (Datum::Array(array), SqlType::Array(element)) => {
            metering::reserve(size_of_val(&array.items[..]));
            let items = array.items.iter().map(|item| with_oids(item, element, lookup));
            let items = items.collect::<Result<_, E>>()?;
            let element = (**element).clone();
            Datum::Array(Arc::new(ArrayValue { element, dims: array.dims.clone(), items }))
        }
        (Datum::Record(record), SqlType::Defined(defined)) => {
            let types = defined.composite().into_iter().flat_map(|own| &own.fields);
            let fields = record.fields.iter().zip(types);
            let fields = fields.map(|(field, ty)| with_oids(field, &ty.ty, lookup));
            defined.record(fields.collect::<Result<_, E>>()?)
        }
        _ => value.clone(),
    })
}
