//! Types and values in the plans that nodes send each other. Nothing is stored in this form.
//!
//! Serializing fails for what only the session's own catalog can interpret: the `reg*` types, `aclitem`, and composite types, whose
//! definitions lose the identity of their fields on the way.

use crate::{Datum, SqlType, codec};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

impl Serialize for SqlType {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let (element, mut bytes) = (self.element_type(), Vec::new());
        let element = element.as_ref().unwrap_or(self);
        codec::write_type(self, &mut bytes);
        // Some array types have no OID.
        let is_known = codec::read_type(&mut bytes.as_slice()).as_ref() == Some(self);
        if element.is_reg() && !element.names_search_object()
            || *element == SqlType::Aclitem
            || element.composite().is_some()
            || !is_known
        {
            return Err(ser::Error::custom(format_args!("type {self} is not portable")));
        }
        bytes.serialize(to)
    }
}

impl<'de> Deserialize<'de> for SqlType {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let bytes = Vec::<u8>::deserialize(from)?;
        codec::read_type(&mut bytes.as_slice()).ok_or_else(|| de::Error::custom("a damaged type"))
    }
}

impl Serialize for Datum {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let (ty, mut payload) = (self.natural_type(), Vec::new());
        // Its fields may have any type.
        if ty.element_type().as_ref().unwrap_or(&ty).is_record() {
            return Err(ser::Error::custom("a record is not portable"));
        }
        codec::write_datum(self, &mut payload);
        (!self.is_null()).then_some((ty, payload)).serialize(to)
    }
}

impl<'de> Deserialize<'de> for Datum {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        match Option::<(SqlType, Vec<u8>)>::deserialize(from)? {
            Some((ty, payload)) => codec::read_datum(&ty, &payload).map_err(de::Error::custom),
            None => Ok(Self::Null),
        }
    }
}
