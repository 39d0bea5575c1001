//! JSON objects as rows: `json_populate_record`, `json_to_record`, their `recordset` forms and their jsonb twins.
//!
//! An object's members are matched with the row's fields by name. Nested objects and arrays fill
//! composite types and arrays; any other value goes through its field's input function.

use crate::args::mismatch;
use crate::json_text;
use crate::operators::{as_text, own};
use crate::rows::check_rows;
use datum::{ArrayDim, ArrayValue, ColumnType, Datum, Jsonb, SqlType, field_name};
use expr::cast::parse_input;
use expr::registry::Registry;
use expr::{BoundFunction, EvalResult, Invocation, Result, Volatility};
use metering::Metered;
use sql_error::{SqlError, sqlstate};
use std::collections::HashMap;
use std::sync::Arc;

/// The most dimensions of an array.
const DIMENSIONS_MAX: usize = 6;

pub(crate) fn register(r: &mut Registry) {
    r.volatility(Volatility::Stable);
    for signature in ["json_to_record(json) record", "jsonb_to_record(jsonb) record"] {
        r.set(signature, |args, call| Ok(vec![columns(Json::of(args, 0)?, &Datum::Null, call)?]));
    }
    for signature in ["json_to_recordset(json) record", "jsonb_to_recordset(jsonb) record"] {
        r.set(signature, |args, call| {
            if args[0].is_null() {
                return Ok(Vec::new());
            }
            let objects = objects(Json::of(args, 0)?, call)?;
            objects.into_iter().map(|object| columns(object, &Datum::Null, call)).collect()
        })
        .strict = false;
    }
    for signature in [
        "json_populate_record(anyelement, json) anyelement",
        "json_populate_record(anyelement, json, bool) anyelement",
        "jsonb_populate_record(anyelement, jsonb) anyelement",
    ] {
        r.lenient(signature, |args, call| {
            let shape = Shape::of_call(&args[0], call)?;
            match args[1] {
                Datum::Null => Ok(args[0].clone()),
                _ => Ok(shape.record(shape.fill(Json::of(args, 1)?, &args[0], call)?)),
            }
        });
    }
    for signature in [
        "json_populate_recordset(anyelement, json) anyelement",
        "json_populate_recordset(anyelement, json, bool) anyelement",
        "jsonb_populate_recordset(anyelement, jsonb) anyelement",
    ] {
        r.set(signature, populate_recordset).strict = false;
    }
    r.volatility(Volatility::Immutable);
}

pub(crate) fn register_late(r: &mut Registry) {
    r.lenient("jsonb_populate_record_valid(anyelement, jsonb) bool", is_valid).volatility =
        Volatility::Stable;
}

fn is_valid(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    fn has_domain(ty: &ColumnType) -> bool {
        let own = ty.ty.element_type().unwrap_or_else(|| ty.ty.clone());
        ty.domain.is_some() || own.composite().is_some_and(|row| row.fields.iter().any(has_domain))
    }
    let Some(row) = call.bound.arg_types.first() else { return mismatch(args) };
    // Only the planner knows the constraints of domains.
    if has_domain(row) {
        return Err(SqlError::not_supported("jsonb_populate_record_valid for a type with domains"));
    }
    let populating = BoundFunction { ty: row.clone(), ..call.bound.clone() };
    let call = Invocation { ctx: call.ctx, bound: &populating };
    let shape = Shape::of_call(&args[0], &call)?;
    if args[1].is_null() {
        return Ok(true.into());
    }
    match shape.fill(Json::of(args, 1)?, &args[0], &call) {
        Ok(_) => Ok(true.into()),
        Err(error) if error.sqlstate.starts_with("22") => Ok(false.into()),
        Err(error) => Err(error),
    }
}

fn populate_recordset(args: &[Datum], call: &Invocation<'_>) -> Result<Vec<Vec<Datum>>> {
    let shape = Shape::of_call(&args[0], call)?;
    if args[1].is_null() {
        return Ok(Vec::new());
    }
    let row = |object| {
        let fields = shape.fill(object, &args[0], call)?;
        Ok(if has_column_list(call) { fields } else { vec![shape.record(fields)] })
    };
    objects(Json::of(args, 1)?, call)?.into_iter().map(row).collect()
}

/// A JSON array or object as a SQL array or row, for JSON_QUERY.
pub(crate) fn jsonb_as(json: &Jsonb, ty: &ColumnType, call: &Invocation<'_>) -> EvalResult {
    Field { name: "", call }.convert(Json::Binary(json), ty, &Datum::Null)
}

fn has_column_list(call: &Invocation<'_>) -> bool {
    *call.result_type() == SqlType::Record && !call.bound.columns.is_empty()
}

fn columns(object: Json<'_>, base: &Datum, call: &Invocation<'_>) -> Result<Vec<Datum>> {
    Shape::of_call(base, call)?.fill(object, base, call)
}

fn objects<'a>(array: Json<'a>, call: &Invocation<'_>) -> Result<Vec<Json<'a>>> {
    let name = call.bound.def.name;
    let elements = array.elements()?.ok_or_else(|| {
        let what = match (array, array.kind()) {
            (Json::Binary(_), _) => "a non-array",
            (_, "object") => "an object",
            _ => "a scalar",
        };
        SqlError::invalid_parameter(format!("cannot call {name} on {what}"))
    })?;
    check_rows(elements.len())?;
    if elements.iter().any(|element| element.kind() != "object") {
        let message = format!("argument of {name} must be an array of objects");
        return Err(SqlError::invalid_parameter(message));
    }
    Ok(elements)
}

/// A part of a `json`, which keeps its spelling, or of a `jsonb`.
#[derive(Clone, Copy)]
enum Json<'a> {
    Text(&'a str),
    Binary(&'a Jsonb),
}

impl<'a> Json<'a> {
    fn of(args: &'a [Datum], index: usize) -> Result<Self> {
        match &args[index] {
            Datum::Json(text) => Ok(Self::Text(text.trim())),
            Datum::Jsonb(json) => Ok(Self::Binary(json)),
            _ => mismatch(args),
        }
    }

    fn kind(self) -> &'static str {
        match self {
            Self::Text(text) => json_text::type_of(text),
            Self::Binary(json) => json.type_name(),
        }
    }

    fn elements(self) -> Result<Option<Vec<Self>>> {
        Ok(match self {
            Self::Text(text) => json_text::elements(text)?
                .map(|all| all.into_iter().map(Self::Text).metered().collect()),
            Self::Binary(Jsonb::Array(items)) => {
                Some(items.iter().map(Self::Binary).metered().collect())
            }
            Self::Binary(_) => None,
        })
    }

    /// Of equal keys the last one counts.
    fn members(self) -> Result<Option<HashMap<String, Self>>> {
        Ok(match self {
            Self::Text(text) => json_text::members(text)?
                .map(|all| all.into_iter().map(|(key, value)| (key, Self::Text(value))).collect()),
            Self::Binary(Jsonb::Object(object)) => {
                metering::reserve(metering::ALLOWANCE * size_of_val(object.entries()));
                let entries = object.entries().iter();
                Some(entries.map(|(key, value)| (key.to_string(), Self::Binary(value))).collect())
            }
            Self::Binary(_) => None,
        })
    }

    /// A string without its quotes; anything else as JSON.
    fn unquoted(self) -> EvalResult {
        match self {
            Self::Text(text) => Ok(json_text::unquote(text)?.into()),
            Self::Binary(json) => Ok(as_text(Some(json))),
        }
    }
}

/// The fields of the row that is being filled.
struct Shape {
    ty: SqlType,
    fields: Vec<(Arc<str>, ColumnType)>,
}

impl Shape {
    fn of_composite(ty: &SqlType) -> Option<Self> {
        let composite = ty.composite()?;
        let fields = composite.names.iter().cloned().zip(composite.fields.iter().cloned());
        Some(Self { ty: ty.clone(), fields: fields.collect() })
    }

    /// From the result type, else from the column definition list, else from the first argument's value.
    fn of_call(base: &Datum, call: &Invocation<'_>) -> Result<Self> {
        let (name, ty) = (call.bound.def.name, call.result_type());
        let fields = match base {
            _ if *ty != SqlType::Record => {
                let message = format!("first argument of {name} must be a row type");
                return Self::of_composite(ty).ok_or_else(|| SqlError::datatype_mismatch(message));
            }
            Datum::Record(base) if has_column_list(call) => {
                if !call.bound.columns.iter().map(|(_, ty)| &ty.ty).eq(&*base.types) {
                    let message = "function return row and query-specified return row do not match";
                    return Err(SqlError::datatype_mismatch(message));
                }
                call.bound.columns.clone()
            }
            _ if has_column_list(call) => call.bound.columns.clone(),
            Datum::Record(base) => {
                let name = |at| Arc::from(field_name(base.names.as_deref(), at));
                let types = base.types.iter().cloned().map(ColumnType::plain);
                (0..).map(name).zip(types).collect()
            }
            _ => {
                let message = format!("could not determine row type for result of {name}");
                return Err(SqlError::unsupported_text(message).with_hint(
                    "Provide a non-null record argument, or call the function in the FROM clause \
                     using a column definition list.",
                ));
            }
        };
        Ok(Self { ty: SqlType::Record, fields })
    }

    /// A field that the object lacks keeps its value in `base`, which is a record or NULL.
    fn fill(&self, object: Json<'_>, base: &Datum, call: &Invocation<'_>) -> Result<Vec<Datum>> {
        let members = object.members()?.ok_or_else(|| {
            let what = if object.kind() == "array" { "an array" } else { "a scalar" };
            SqlError::invalid_parameter(format!("cannot call populate_composite on {what}"))
        })?;
        call.ctx.charge((members.len() + self.fields.len()) * expr::work::STEP)?;
        let field = |(at, (name, ty)): (usize, &(Arc<str>, ColumnType))| {
            let old = if let Datum::Record(base) = base { base.fields.get(at) } else { None };
            let old = old.cloned().unwrap_or_default();
            match members.get(&**name) {
                Some(value) => Field { name, call }.convert(*value, ty, &old),
                None => Ok(old),
            }
        };
        self.fields.iter().enumerate().map(field).collect()
    }

    fn record(&self, values: Vec<Datum>) -> Datum {
        if let Some(defined) = self.ty.defined() {
            return defined.record(values);
        }
        let names = self.fields.iter().map(|(name, _)| name.clone()).collect();
        let types = self.fields.iter().map(|(_, ty)| ty.ty.clone()).collect();
        Datum::named_record(Some(names), types, values)
    }
}

struct Field<'a> {
    name: &'a str,
    call: &'a Invocation<'a>,
}

impl Field<'_> {
    fn convert(&self, value: Json<'_>, ty: &ColumnType, old: &Datum) -> EvalResult {
        let is_string = value.kind() == "string";
        match (value, &ty.ty) {
            _ if value.kind() == "null" => return Ok(Datum::Null),
            (Json::Text(text), SqlType::Json) => return Ok(Datum::Json(text.into())),
            (Json::Text(text), SqlType::Jsonb) => return Ok(own(datum::json::parse(text)?)),
            (Json::Binary(json), SqlType::Jsonb) => return Ok(own(json.clone())),
            (Json::Binary(json), SqlType::Json) => {
                let mut text = String::new();
                datum::json::format(json, &mut text);
                return Ok(Datum::Json(text.into()));
            }
            _ => {}
        }
        if !is_string && let Some(shape) = Shape::of_composite(&ty.ty) {
            return Ok(shape.record(shape.fill(value, old, self.call)?));
        }
        if !is_string && let Some(element) = ty.element().filter(|_| ty.ty.is_array()) {
            return self.array(value, &element);
        }
        parse_input(ty, value.unquoted()?.as_str().unwrap_or_default(), self.call.ctx)
    }

    /// The nesting of the first element decides how many dimensions there are.
    fn array(&self, value: Json<'_>, element: &ColumnType) -> EvalResult {
        let (mut level, mut dims) = (vec![value], Vec::new());
        while dims.is_empty() || level.first().is_some_and(|first| first.kind() == "array") {
            if dims.len() == DIMENSIONS_MAX {
                let message = format!(
                    "number of array dimensions exceeds the maximum allowed ({DIMENSIONS_MAX})"
                );
                return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
            }
            let expected = || {
                SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, "expected JSON array")
                    .with_hint(format!("See the value of key \"{}\".", self.name))
            };
            let rows = level.iter().map(|part| part.elements()?.ok_or_else(expected));
            let rows = rows.collect::<Result<Vec<_>>>()?;
            if rows.iter().any(|row| row.len() != rows[0].len()) {
                return Err(SqlError::new(
                    sqlstate::INVALID_TEXT_REPRESENTATION,
                    "malformed JSON array",
                )
                .with_detail(
                    "Multidimensional arrays must have sub-arrays with matching dimensions.",
                ));
            }
            let length = rows[0].len().try_into().map_err(|_| expr::limits::too_large())?;
            dims.push(ArrayDim { length, lower: 1 });
            metering::reserve(rows.len() * size_of_val(rows[0].as_slice()));
            level = rows.concat();
        }
        let items = level.into_iter().map(|item| self.convert(item, element, &Datum::Null));
        let items = items.collect::<Result<Vec<_>>>()?;
        dims.retain(|_| !items.is_empty());
        Ok(Datum::Array(Arc::new(ArrayValue { element: element.ty.clone(), dims, items })))
    }
}
