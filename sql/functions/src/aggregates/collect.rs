//! array_agg, string_agg, json(b)_agg, json(b)_object_agg: aggregates that keep every value.

use super::{first, foreign_state};
use crate::json_build;
use datum::{ColumnType, Datum, Jsonb, SqlType};
use expr::limits::check_bytes;
use expr::registry::Registry;
use expr::{Accumulator, EvalContext, EvalResult, Result, stack_arrays};
use sql_error::SqlError;
use std::collections::HashSet;

pub(super) fn register(r: &mut Registry) {
    r.aggregate("array_agg(anynonarray) anyarray", |bound| {
        let element = bound.ty.ty.element_type().unwrap_or(SqlType::Text);
        Box::new(Arrays { element, items: Vec::new(), bytes: Bytes::default(), nested: false })
    });
    r.aggregate("array_agg(anyarray) anyarray", |bound| {
        let element = bound.ty.ty.element_type().unwrap_or(SqlType::Text);
        Box::new(Arrays { element, items: Vec::new(), bytes: Bytes::default(), nested: true })
    });
    r.aggregate("string_agg(text, text) text", |_| Box::new(Joined::new(true)));
    r.aggregate("string_agg(bytea, bytea) bytea", |_| Box::new(Joined::new(false)));
    for (signature, binary) in
        [("json_agg(anyelement) json", false), ("jsonb_agg(anyelement) jsonb", true)]
    {
        let new: super::New = if binary {
            |bound| Box::new(JsonList::of(bound, true))
        } else {
            |bound| Box::new(JsonList::of(bound, false))
        };
        r.aggregate(signature, new);
    }
    r.aggregate("json_object_agg(any, any) json", |bound| Box::new(JsonMap::of(bound, false)));
    r.aggregate("jsonb_object_agg(any, any) jsonb", |bound| Box::new(JsonMap::of(bound, true)));
}

/// The `_strict` forms omit NULL values, and the `_unique` forms refuse a repeated key.
pub(super) fn register_late(r: &mut Registry) {
    r.aggregate("json_agg_strict(anyelement) json", |bound| Box::new(JsonList::of(bound, false)));
    r.aggregate("jsonb_agg_strict(anyelement) jsonb", |bound| Box::new(JsonList::of(bound, true)));
    for suffix in ["strict", "unique", "unique_strict"] {
        let signature = |ty: &str| -> &'static str {
            format!("{ty}_object_agg_{suffix}(any, any) {ty}").leak()
        };
        r.aggregate(signature("json"), |bound| Box::new(JsonMap::of(bound, false)));
        r.aggregate(signature("jsonb"), |bound| Box::new(JsonMap::of(bound, true)));
    }
}

/// Bytes of the values that a state keeps.
#[derive(Default)]
struct Bytes(usize);

impl Bytes {
    fn grow(&mut self, bytes: usize) -> Result<()> {
        self.0 += bytes;
        check_bytes(self.0)
    }
}

struct Arrays {
    element: SqlType,
    items: Vec<Datum>,
    bytes: Bytes,
    /// Arrays go in; an array of one dimension more comes out.
    nested: bool,
}

impl Accumulator for Arrays {
    fn update(&mut self, args: &[Datum], _: &EvalContext<'_>) -> Result<()> {
        let value = first(args);
        if self.nested && value.is_null() {
            return Err(SqlError::new("22004", "cannot accumulate null arrays"));
        }
        self.bytes.grow(value.size_bytes())?;
        self.items.push(value.clone());
        Ok(())
    }

    fn into_state(self: Box<Self>) -> Vec<Datum> {
        self.items
    }

    fn merge(&mut self, state: Vec<Datum>) -> Result<()> {
        self.bytes.grow(state.iter().map(Datum::size_bytes).sum())?;
        self.items.extend(state);
        Ok(())
    }

    fn finish(&self, _: &EvalContext<'_>) -> EvalResult {
        if self.items.is_empty() {
            return Ok(Datum::Null);
        }
        if self.nested {
            return stack_arrays(self.element.clone(), self.items.clone()).map_err(|_| {
                SqlError::new("2202E", "cannot accumulate arrays of different dimensionality")
            });
        }
        Ok(Datum::array(self.element.clone(), self.items.clone()))
    }

    fn size_bytes(&self) -> usize {
        64 + self.bytes.0
    }
}

/// `string_agg` of text or of bytea. The first value's delimiter is not used.
struct Joined {
    is_text: bool,
    joined: Option<Vec<u8>>,
    /// What `merge` puts before the other state's bytes.
    first_delimiter: Vec<u8>,
}

impl Joined {
    fn new(is_text: bool) -> Self {
        Self { is_text, joined: None, first_delimiter: Vec::new() }
    }

    fn bytes<'a>(&self, value: &'a Datum) -> Option<&'a [u8]> {
        if self.is_text { value.as_str().map(str::as_bytes) } else { value.as_bytes() }
    }

    fn add(&mut self, value: &[u8], delimiter: &[u8]) -> Result<()> {
        match &mut self.joined {
            Some(joined) => {
                check_bytes(joined.len() + delimiter.len() + value.len())?;
                joined.extend_from_slice(delimiter);
                joined.extend_from_slice(value);
            }
            None => {
                self.first_delimiter = delimiter.to_vec();
                self.joined = Some(value.to_vec());
            }
        }
        Ok(())
    }
}

impl Accumulator for Joined {
    fn update(&mut self, args: &[Datum], _: &EvalContext<'_>) -> Result<()> {
        let Some(value) = self.bytes(first(args)) else { return Ok(()) };
        let delimiter = args.get(1).and_then(|arg| self.bytes(arg)).unwrap_or_default();
        self.add(value, delimiter)
    }

    fn into_state(self: Box<Self>) -> Vec<Datum> {
        vec![self.joined.map_or(Datum::Null, Datum::bytea), Datum::bytea(self.first_delimiter)]
    }

    fn merge(&mut self, state: Vec<Datum>) -> Result<()> {
        match &state[..] {
            [Datum::Null, _] => Ok(()),
            [Datum::Bytea(joined), Datum::Bytea(delimiter)] => self.add(joined, delimiter),
            _ => Err(foreign_state()),
        }
    }

    fn finish(&self, _: &EvalContext<'_>) -> EvalResult {
        Ok(match &self.joined {
            None => Datum::Null,
            Some(joined) if self.is_text => {
                Datum::text(std::str::from_utf8(joined).expect("joined from text"))
            }
            Some(joined) => Datum::bytea(joined),
        })
    }

    fn size_bytes(&self) -> usize {
        64 + self.first_delimiter.len() + self.joined.as_ref().map_or(0, Vec::capacity)
    }
}

/// `json_agg`: `[1, 2]` on one line, rows of records each on a line of their own.
struct JsonList {
    ty: ColumnType,
    binary: bool,
    omits_nulls: bool,
    values: Vec<Datum>,
    bytes: Bytes,
}

impl JsonList {
    fn of(bound: &expr::BoundFunction, binary: bool) -> Self {
        Self {
            ty: bound.arg_types.first().cloned().unwrap_or_else(|| SqlType::Text.into()),
            binary,
            omits_nulls: bound.def.name.ends_with("_strict"),
            values: Vec::new(),
            bytes: Bytes::default(),
        }
    }
}

impl Accumulator for JsonList {
    fn update(&mut self, args: &[Datum], _: &EvalContext<'_>) -> Result<()> {
        self.bytes.grow(first(args).size_bytes())?;
        self.values.push(first(args).clone());
        Ok(())
    }

    fn into_state(self: Box<Self>) -> Vec<Datum> {
        self.values
    }

    fn merge(&mut self, state: Vec<Datum>) -> Result<()> {
        self.bytes.grow(state.iter().map(Datum::size_bytes).sum())?;
        self.values.extend(state);
        Ok(())
    }

    fn finish(&self, ctx: &EvalContext<'_>) -> EvalResult {
        if self.values.is_empty() {
            return Ok(Datum::Null);
        }
        let values = self.values.iter().filter(|value| !(self.omits_nulls && value.is_null()));
        if self.binary {
            let items = values
                .map(|value| json_build::to_jsonb(value, &self.ty.ty, ctx))
                .collect::<Result<_>>()?;
            return Ok(Datum::Jsonb(Jsonb::Array(items).into()));
        }
        let between = match &self.ty.ty {
            ty if ty.is_record() || ty.is_array() => ", \n ",
            _ => ", ",
        };
        let mut out = String::from("[");
        for (index, value) in values.enumerate() {
            if index > 0 {
                out.push_str(between);
            }
            json_build::write_json(value, &self.ty.ty, ctx, &mut out)?;
        }
        out.push(']');
        Ok(Datum::Json(out.into()))
    }

    fn size_bytes(&self) -> usize {
        64 + self.bytes.0
    }
}

struct JsonMap {
    types: [SqlType; 2],
    binary: bool,
    omits_nulls: bool,
    has_unique_keys: bool,
    pairs: Vec<(String, Datum)>,
    bytes: Bytes,
}

impl JsonMap {
    fn of(bound: &expr::BoundFunction, binary: bool) -> Self {
        let ty =
            |index: usize| bound.arg_types.get(index).map_or(SqlType::Text, |ty| ty.ty.clone());
        Self {
            types: [ty(0), ty(1)],
            binary,
            omits_nulls: bound.def.name.ends_with("_strict"),
            has_unique_keys: bound.def.name.contains("_unique"),
            pairs: Vec::new(),
            bytes: Bytes::default(),
        }
    }

    /// The keys of omitted values count too.
    fn check_keys(&self, ctx: &EvalContext<'_>) -> Result<()> {
        let mut seen = HashSet::new();
        for (key, _) in &self.pairs {
            ctx.charge(key.len())?;
            if !seen.insert(key) {
                let message = format!("duplicate JSON object key value: \"{key}\"");
                return Err(SqlError::new("22030", message));
            }
        }
        Ok(())
    }
}

impl Accumulator for JsonMap {
    fn update(&mut self, args: &[Datum], ctx: &EvalContext<'_>) -> Result<()> {
        let [key, value] = args else { return Ok(()) };
        if key.is_null() {
            let message = if self.binary {
                "field name must not be null"
            } else {
                "null value not allowed for object key"
            };
            return Err(SqlError::new(if self.binary { "22023" } else { "22004" }, message));
        }
        let key = json_build::key_text(key, &self.types[0], ctx)?;
        self.bytes.grow(size_of::<String>() + key.len() + value.size_bytes())?;
        self.pairs.push((key, value.clone()));
        Ok(())
    }

    fn into_state(self: Box<Self>) -> Vec<Datum> {
        self.pairs.into_iter().flat_map(|(key, value)| [Datum::text(key), value]).collect()
    }

    fn merge(&mut self, state: Vec<Datum>) -> Result<()> {
        for pair in state.chunks(2) {
            let [Datum::Text(key), value] = pair else { return Err(foreign_state()) };
            self.bytes.grow(size_of::<String>() + key.len() + value.size_bytes())?;
            self.pairs.push((key.to_string(), value.clone()));
        }
        Ok(())
    }

    fn finish(&self, ctx: &EvalContext<'_>) -> EvalResult {
        if self.pairs.is_empty() {
            return Ok(Datum::Null);
        }
        if self.has_unique_keys {
            self.check_keys(ctx)?;
        }
        let pairs = self.pairs.iter().filter(|(_, value)| !(self.omits_nulls && value.is_null()));
        if self.binary {
            let mut entries: Vec<(Box<str>, Jsonb)> = pairs
                .map(|(key, value)| {
                    let value = json_build::to_jsonb(value, &self.types[1], ctx)?;
                    Ok((key.as_str().into(), value))
                })
                .collect::<Result<_>>()?;
            // As in PostgreSQL, jsonb omits JSON's null too.
            entries.retain(|(_, value)| !(self.omits_nulls && matches!(value, Jsonb::Null)));
            return Ok(Datum::Jsonb(Jsonb::object(entries).into()));
        }
        let mut out = String::from("{ ");
        for (index, (key, value)) in pairs.enumerate() {
            if index > 0 {
                out.push_str(", ");
            }
            expr::limits::push_json_string(key, &mut out)?;
            out.push_str(" : ");
            json_build::write_json(value, &self.types[1], ctx, &mut out)?;
        }
        out.push_str(" }");
        Ok(Datum::Json(out.into()))
    }

    fn size_bytes(&self) -> usize {
        64 + self.bytes.0
    }
}
