//! Which casts exist (`pg_cast`, and the I/O conversions that stand in for missing ones), and what they do.

pub mod aclitem;
pub mod geometry;
pub mod hstore;
mod records;
mod vectors;

pub use records::redefine;

use crate::context::EvalContext;
use crate::error::{EvalResult, Result};
use crate::routines::{self, display_name, type_oid};
use crate::tree::bound_cast::Method;
use crate::tree::keys::has_stable_output;
use crate::tree::{BoundCast, Volatility};
use crate::work::weight_of;
use datum::blanks::TrimBlanks;
use datum::datetime::{self, MICROS_PER_DAY as DAY};
use datum::{
    ArrayValue, BitString, Category, ColumnType, Datum, FigureType, Multirange, Numeric, SqlType,
};
use metering::ALLOWANCE;
use records::convert_record;
use sql_error::SqlError;
use std::sync::Arc;

/// How much a conversion was asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CoercionContext {
    /// Arguments of operators and functions.
    Implicit,
    /// Storing into a column.
    Assignment,
    /// CAST and `::`.
    Explicit,
}

/// The least context in which a cast is applied; `None` where there is none. Includes identity.
pub fn allowed(from: &SqlType, to: &SqlType) -> Option<CoercionContext> {
    if from == to || *from == SqlType::Unknown {
        return Some(CoercionContext::Implicit);
    }
    declared(from, to).or_else(|| by_text(from, to))
}

/// The same for two different types, without the conversions through text.
pub fn declared(from: &SqlType, to: &SqlType) -> Option<CoercionContext> {
    use CoercionContext::{Assignment, Explicit, Implicit};
    use SqlType::*;
    match (from, to) {
        (Int2, Int4 | Int8 | Numeric | Float4 | Float8) => Some(Implicit),
        (Int4, Int8 | Numeric | Float4 | Float8) => Some(Implicit),
        (Int8, Numeric | Float4 | Float8) => Some(Implicit),
        (Int2 | Int4 | Int8 | Oid, to) if *to == Oid || to.is_reg() => Some(Implicit),
        (Int4, Int2) | (Int8, Int2 | Int4) => Some(Assignment),
        // `xid8` is an alias of `bigint`.
        (Int8, Xid) => Some(Explicit),
        (Int4, Bool | Char) | (Bool, Int4) | (Char, Int4) => Some(Explicit),
        (Numeric, Float4 | Float8) | (Float4, Float8) => Some(Implicit),
        (Numeric, Int2 | Int4 | Int8) => Some(Assignment),
        (Float4, Int2 | Int4 | Int8 | Numeric) => Some(Assignment),
        (Float8, Int2 | Int4 | Int8 | Numeric | Float4) => Some(Assignment),
        (from, Oid) if from.is_reg() => Some(Implicit),
        (from, Int4 | Int8) if *from == Oid || from.is_reg() => Some(Assignment),
        (Regproc, Regprocedure) | (Regprocedure, Regproc) => Some(Implicit),
        (Regoper, Regoperator) | (Regoperator, Regoper) => Some(Implicit),
        (Cidr, Inet) | (Bit, Varbit) | (Varbit, Bit) | (Citext, Text | Varchar) => Some(Implicit),
        (Inet, Cidr) | (Int4 | Int8 | Numeric, Money) | (Money, Numeric) => Some(Assignment),
        (Int2 | Int4 | Int8, Bytea) | (Bytea, Int2 | Int4 | Int8) => Some(Explicit),
        (Int4 | Int8, Bit) | (Bit, Int4 | Int8) => Some(Explicit),
        (Text, Bpchar | Varchar | Name) | (Varchar, Text | Bpchar | Name) => Some(Implicit),
        (Bpchar, Text | Varchar | Name) | (Name, Text) | (Char, Text) => Some(Implicit),
        (Text | Varchar | Bpchar, Char) => Some(Assignment),
        (Name | Char, Bpchar | Varchar) | (Bool, Text | Varchar | Bpchar) => Some(Assignment),
        (Text | Varchar, Regclass) => Some(Implicit),
        (Date, Timestamp | Timestamptz) | (Time, Interval | Timetz) => Some(Implicit),
        (Timestamp, Timestamptz) => Some(Implicit),
        (Timestamp, Date | Time) | (Timestamptz, Date | Time | Timestamp | Timetz) => {
            Some(Assignment)
        }
        (Interval | Timetz, Time) => Some(Assignment),
        (Macaddr, Macaddr8) | (Macaddr8, Macaddr) | (Cube, Earth) | (Earth, Cube) => Some(Implicit),
        (Range(from), SqlType::Multirange(to)) if from == to => Some(Explicit),
        (Figure(from), Figure(to)) => between_figures(*from, *to),
        (Vector(_), _) | (_, Vector(_)) => vectors::cast_context(from, to),
        (Hstore, Json | Jsonb) => Some(Explicit),
        (Array(element), Hstore) if **element == Text => Some(Explicit),
        (Json, Jsonb) | (Jsonb, Json) => Some(Assignment),
        (Inet | Cidr | Xml, Text | Varchar | Bpchar) => Some(Assignment),
        (Text | Varchar | Bpchar, Xml) => Some(Explicit),
        (Jsonb, Bool | Numeric | Int2 | Int4 | Int8 | Float4 | Float8) => Some(Explicit),
        (Int2Vector, Array(element)) => allowed(&Int2, element),
        (OidVector, Array(element)) => allowed(&Oid, element),
        (Array(element), OidVector) => allowed(element, &Oid).and(Some(Explicit)),
        (Array(element), Int2Vector) => allowed(element, &Int2).and(Some(Explicit)),
        (Record, other) | (other, Record) if other.is_record() => Some(Implicit),
        // The catalogs' access lists are arrays of text.
        (Array(from), Array(to)) if **from == Text && **to == Aclitem => Some(Implicit),
        (Array(from), Array(to)) => allowed(from, to),
        _ => None,
    }
}

fn between_figures(from: FigureType, to: FigureType) -> Option<CoercionContext> {
    use FigureType::{Box, Circle, Lseg, Path, Point, Polygon};
    match (from, to) {
        (Point, Box) | (Path | Box, Polygon) | (Polygon, Path) => Some(CoercionContext::Assignment),
        (Lseg | Box | Polygon | Circle, Point)
        | (Box, Lseg | Circle)
        | (Polygon, Box | Circle)
        | (Circle, Box | Polygon) => Some(CoercionContext::Explicit),
        _ => None,
    }
}

/// I/O conversions: anything to a string type on assignment, a string type to anything explicitly.
fn by_text(from: &SqlType, to: &SqlType) -> Option<CoercionContext> {
    if *to == SqlType::Void {
        return None;
    }
    if is_string(to) {
        Some(CoercionContext::Assignment)
    } else if is_string(from) && *to != SqlType::Record {
        Some(CoercionContext::Explicit)
    } else {
        None
    }
}

fn is_string(ty: &SqlType) -> bool {
    ty.category() == Category::String
}

/// Both types are carried by the same values, without change (type modifiers aside).
pub fn is_relabel(from: &SqlType, to: &SqlType) -> bool {
    use SqlType::*;
    match (from, to) {
        _ if from == to => true,
        (Text | Varchar | Name, Text | Varchar) | (Text | Varchar, Bpchar) => true,
        (Cidr, Inet) | (Bit, Varbit) | (Varbit, Bit) | (Earth, Cube) => true,
        // An array prints by the element type in its value, and a cidr prints unlike an inet.
        (Array(from), Array(_)) if **from == Cidr => false,
        (Array(from), Array(to))
            if [from, to].iter().any(|ty| matches!(***ty, Regconfig | Regdictionary)) =>
        {
            false
        }
        (Xid, _) | (_, Xid) => false,
        (Int2Vector, Array(element)) => **element == Int2,
        (OidVector, Array(element)) => **element == Oid,
        (Array(from), Array(to)) => is_relabel(from, to),
        _ => from.is_oid_like() && to.is_oid_like(),
    }
}

impl BoundCast {
    /// The cast from one type to another with its type modifier, if the context permits it.
    pub fn find(from: &ColumnType, to: &ColumnType, context: CoercionContext) -> Option<Self> {
        if allowed(&from.ty, &to.ty)? > context {
            return None;
        }
        let relabel = is_relabel(&from.ty, &to.ty) && to.typmod < 0;
        Some(Self {
            from: from.clone(),
            to: to.clone(),
            explicit: context == CoercionContext::Explicit,
            method: if relabel { Method::Relabel } else { Method::Convert },
            constraints: None,
        })
    }

    pub fn apply(&self, value: Datum, ctx: &EvalContext<'_>) -> EvalResult {
        if let Some(constraints) = &self.constraints {
            ctx.charge_for(std::slice::from_ref(&value))?;
            return constraints.check(&value, ctx).map(|()| value);
        }
        if value.is_null() || self.method == Method::Relabel {
            return Ok(value);
        }
        // Mixed integers are common in arithmetic, and need no guard.
        if let (Datum::Int4(number), SqlType::Int4, SqlType::Int8) =
            (&value, &self.from.ty, &self.to.ty)
        {
            return Ok(Datum::Int8(i64::from(*number)));
        }
        ctx.guarded(weight_of(std::slice::from_ref(&value)), ALLOWANCE, || {
            self.converted(value, ctx)
        })
    }

    fn converted(&self, value: Datum, ctx: &EvalContext<'_>) -> EvalResult {
        if let Datum::Jsonb(json) = &value
            && matches!(**json, datum::Jsonb::Null)
            && ctx.types.version == datum::PgVersion::V18
            && matches!(
                self.to.ty,
                SqlType::Bool
                    | SqlType::Int2
                    | SqlType::Int4
                    | SqlType::Int8
                    | SqlType::Float4
                    | SqlType::Float8
                    | SqlType::Numeric
            )
        {
            return Ok(Datum::Null);
        }
        if self.is_redefinition() {
            return redefine(&value, &self.to.ty, ctx);
        }
        let value = if self.from.ty == self.to.ty {
            value
        } else {
            convert(value, &self.from.ty, &self.to, ctx)?
        };
        if self.to.typmod < 0 || value.is_null() {
            return Ok(value);
        }
        datum::typmod::apply(value, &self.to, self.explicit)
    }

    pub fn volatility(&self) -> Volatility {
        let is_stable = self.between_elements(|from, to| match (from, to) {
            _ if from == to || is_relabel(from, to) => false,
            _ if is_string(from) => has_stable_input(to),
            _ if is_string(to) => {
                let element = from.element_type();
                let from = element.as_ref().unwrap_or(from);
                has_stable_output(from)
                    || matches!(from, SqlType::Float4 | SqlType::Float8 | SqlType::Bytea)
            }
            _ => *from == SqlType::Timestamptz || *to == SqlType::Timestamptz,
        });
        if is_stable { Volatility::Stable } else { Volatility::Immutable }
    }

    /// Whether PostgreSQL takes it for immutable, although settings can change its result here.
    pub(crate) fn is_immutable_by_marking(&self) -> bool {
        self.between_elements(|from, to| is_string(to) && !has_stable_output(from))
    }

    /// Tests the two types, or their elements if both are arrays.
    fn between_elements(&self, test: impl FnOnce(&SqlType, &SqlType) -> bool) -> bool {
        match self.from.ty.element_type().zip(self.to.ty.element_type()) {
            Some((from, to)) => test(&from, &to),
            None => test(&self.from.ty, &self.to.ty),
        }
    }
}

fn has_stable_input(ty: &SqlType) -> bool {
    let is_time = |ty: &SqlType| matches!(ty, SqlType::Time | SqlType::Timetz);
    has_stable_output(ty) || is_time(ty.element_type().as_ref().unwrap_or(ty))
}

/// Whether `extra_float_digits` or `bytea_output` changes the text of such values.
pub fn prints_by_settings(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Float4 | SqlType::Float8 | SqlType::Bytea | SqlType::Figure(_))
}

/// A type's input function, `regclass` and its kin included (they need the session's catalog).
pub fn parse_input(ty: &ColumnType, text: &str, ctx: &EvalContext<'_>) -> EvalResult {
    ctx.guarded(text.len(), 1, || read_input(ty, text, ctx))
}

fn read_input(ty: &ColumnType, text: &str, ctx: &EvalContext<'_>) -> EvalResult {
    use SqlType::*;
    match ty.ty {
        _ if ty.ty.is_reg() => parse_reg(&ty.ty, text, ctx),
        _ if ty.ty.contains_reg() => {
            datum::reg::parse(ty, text, ctx.types, &|ty, name| parse_reg(ty, name, ctx))
        }
        Jsonpath => {
            let path = datum::JsonPath::parse(text)?;
            (crate::registry::library().check_jsonpath)(&path, ctx)?;
            Ok(path.into())
        }
        Record => Err(SqlError::not_supported("input of anonymous composite types")),
        _ => Ok(datum::text::parse(ty, text, ctx.types)?),
    }
}

/// A type's output function: what a client sees, and what `||`, `format` and casts to text use.
///
/// # Errors
/// 54000 if the text of an array or a record is too long; 57014 if the statement is cancelled.
pub fn output_text(value: &Datum, ty: &SqlType, ctx: &EvalContext<'_>) -> Result<String> {
    let mut out = String::new();
    ctx.guarded(0, 0, || write_output(value, ty, ctx, &mut out))?;
    Ok(out)
}

/// # Errors
/// As [`output_text`].
pub fn write_output(
    value: &Datum,
    ty: &SqlType,
    ctx: &EvalContext<'_>,
    out: &mut String,
) -> Result<()> {
    let value = datum::reg::with_names(value, ty, &|ty, oid| reg_name(ty, oid, ctx));
    datum::text::try_format(&value, ty, ctx.types, out, &mut |bytes| ctx.charge(bytes))
}

fn parse_reg(ty: &SqlType, text: &str, ctx: &EvalContext<'_>) -> EvalResult {
    metering::reserve(2 * ALLOWANCE * text.len());
    if *ty == SqlType::Aclitem {
        return aclitem::parse(text, ctx);
    }
    let name = text.trim_blanks();
    if name == "-" && !ty.names_operator() {
        return Ok(Datum::Oid(0));
    }
    if let Ok(oid) = name.parse::<u32>() {
        return Ok(Datum::Oid(oid));
    }
    let unquoted = || name.trim_matches('"').to_owned();
    if *ty == SqlType::Regclass || ty.names_search_object() {
        ctx.facts.object_names().authorize_lookup(name)?;
    }
    let found = match ty {
        SqlType::Regclass => ctx.facts.object_names().relation_oid(name).ok_or_else(|| {
            SqlError::new("42P01", format!("relation \"{}\" does not exist", display_name(name)))
        }),
        SqlType::Regtype => type_oid(name, ctx)?
            .ok_or_else(|| SqlError::new("42704", format!("type \"{name}\" does not exist"))),
        SqlType::Regproc | SqlType::Regprocedure => routines::parse(ty, name, ctx),
        SqlType::Regoper | SqlType::Regoperator => crate::regoper::parse(ty, name, ctx),
        SqlType::Regconfig | SqlType::Regdictionary => {
            match ctx.facts.object_names().search_object_oid(ty, name) {
                Some(oid) => Ok(oid),
                None => return datum::text::parse(&ty.clone().into(), name, ctx.types),
            }
        }
        SqlType::Regnamespace => ctx.facts.object_names().namespace_oid(name).ok_or_else(|| {
            SqlError::new("3F000", format!("schema \"{}\" does not exist", unquoted()))
        }),
        _ => ctx.facts.object_names().role_oid(name).ok_or_else(|| {
            SqlError::new("42704", format!("role \"{}\" does not exist", unquoted()))
        }),
    };
    found.map(Datum::Oid)
}

/// The text of a value of `regclass` or a similar type. `None` if no object has the OID.
pub fn reg_name(ty: &SqlType, oid: u32, ctx: &EvalContext<'_>) -> Option<String> {
    let quoted = |name: String| datum::keywords::quote_identifier(&name).into_owned();
    match ty {
        SqlType::Regclass => ctx.facts.object_names().relation_name(oid),
        SqlType::Regtype => {
            ctx.facts.object_names().type_name(oid).or_else(|| routines::type_name(oid))
        }
        SqlType::Regproc | SqlType::Regprocedure => routines::name(ty, oid)
            .or_else(|| ctx.facts.object_names().routine_name(oid, *ty == SqlType::Regprocedure)),
        SqlType::Regoper | SqlType::Regoperator => crate::regoper::name(ty, oid)
            .or_else(|| ctx.facts.object_names().operator_name(ty, oid)),
        SqlType::Regnamespace => ctx.facts.object_names().namespace_name(oid).map(quoted),
        SqlType::Regconfig | SqlType::Regdictionary => {
            ctx.facts.object_names().search_object_name(ty, oid)
        }
        SqlType::Regrole => ctx.facts.object_names().role_name(oid).map(quoted),
        _ => None,
    }
}

/// Leaves the type modifier to the caller, except that an integer needs it to become bits.
fn convert(value: Datum, from: &SqlType, target: &ColumnType, ctx: &EvalContext<'_>) -> EvalResult {
    metering::step();
    let to = &target.ty;
    if let (Datum::Array(array), SqlType::Array(element)) = (&value, to) {
        return convert_array(
            array,
            from,
            &ColumnType::new((**element).clone(), target.typmod),
            ctx,
        );
    }
    if let (Datum::Array(array), SqlType::OidVector | SqlType::Int2Vector) = (&value, to) {
        return to_vector(array, from, to, ctx);
    }
    if let (Datum::Record(record), true) = (&value, to.is_record()) {
        return convert_record(record, to, ctx);
    }
    match to {
        SqlType::Aclitem if let Datum::Text(text) = &value => aclitem::from_text(text, ctx),
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 => to_integer(&value, from, to, ctx),
        SqlType::Float4 | SqlType::Float8 | SqlType::Numeric => to_real(&value, from, to, ctx),
        SqlType::Text
        | SqlType::Varchar
        | SqlType::Bpchar
        | SqlType::Name
        | SqlType::Char
        | SqlType::Citext => to_string_type(value, from, to, ctx),
        SqlType::Date
        | SqlType::Time
        | SqlType::Timetz
        | SqlType::Timestamp
        | SqlType::Timestamptz
        | SqlType::Interval => to_time(&value, from, to, ctx),
        SqlType::Bool => match value {
            Datum::Int4(v) => Ok(Datum::Bool(v != 0)),
            Datum::Jsonb(ref json) => match &**json {
                datum::Jsonb::Bool(v) => Ok(Datum::Bool(*v)),
                other => jsonb_mismatch(other, "boolean"),
            },
            value => read_text(&value, from, to, ctx),
        },
        SqlType::Xid if let Datum::Int8(id) = value => Ok(Datum::Oid(datum::xid::of_number(id))),
        SqlType::Bytea => match value {
            Datum::Int2(v) => Ok(Datum::bytea(v.to_be_bytes())),
            Datum::Int4(v) => Ok(Datum::bytea(v.to_be_bytes())),
            Datum::Int8(v) => Ok(Datum::bytea(v.to_be_bytes())),
            value => read_text(&value, from, to, ctx),
        },
        SqlType::Figure(to) if let Datum::Figure(from) = &value => {
            Ok(geometry::convert(from, *to)?.into())
        }
        SqlType::Multirange(ty) if let Datum::Range(range) = &value => {
            Ok(Multirange::new(ty.clone(), vec![datum::Range::clone(range)]).into())
        }
        SqlType::Macaddr if let Datum::Macaddr8(wide) = value => narrowed_macaddr(wide),
        SqlType::Macaddr8 if let Datum::Macaddr(narrow) = value => {
            Ok(datum::macaddr::widened(&narrow).map_or(Datum::Null, Datum::Macaddr8))
        }
        SqlType::Earth if let Datum::Cube(point) = &value => {
            Ok(point.check_on_earth().map(|()| value.clone())?)
        }
        SqlType::Vector(ty) if let Datum::Vector(vector) = &value => {
            Ok(vector.convert(*ty)?.into())
        }
        SqlType::Vector(ty) if let Datum::Array(array) = &value => vectors::from_array(array, *ty),
        SqlType::Array(_) if let Datum::Vector(vector) = &value => Ok(vectors::to_array(vector)),
        SqlType::Cube if matches!(value, Datum::Cube(_)) => Ok(value),
        SqlType::Hstore if let Datum::Array(array) = &value => hstore::from_array(array),
        SqlType::Json | SqlType::Jsonb if let Datum::Hstore(map) = &value => {
            parse_input(target, &hstore::to_json(map, false)?, ctx)
        }
        SqlType::Json => match &value {
            Datum::Jsonb(json) => {
                let mut out = String::new();
                datum::json::format(json, &mut out);
                Ok(Datum::Json(out.into()))
            }
            value => read_text(value, from, to, ctx),
        },
        SqlType::Jsonb => match &value {
            Datum::Json(text) => Ok(Datum::Jsonb(datum::json::parse(text)?.into())),
            value => read_text(value, from, to, ctx),
        },
        SqlType::Inet | SqlType::Cidr => match value {
            Datum::Inet(inet) if *to == SqlType::Cidr => Ok(inet.network().into()),
            Datum::Inet(_) => Ok(value),
            _ => read_text(&value, from, to, ctx),
        },
        SqlType::Bit | SqlType::Varbit => match (&value, value.as_i64()) {
            (Datum::Bits(_), _) => Ok(value),
            (_, Some(v)) => Ok(BitString::from_integer(v, target.bit_length().unwrap_or(1)).into()),
            _ => read_text(&value, from, to, ctx),
        },
        SqlType::Money => match value.as_numeric().cloned().or(value.as_i64().map(Numeric::from)) {
            Some(amount) => Ok(Datum::Money(amount.mul(&Numeric::new(100, 0))?.to_i64()?)),
            None => read_text(&value, from, to, ctx),
        },
        to if to.is_oid_like() => match (&value, value.as_i64()) {
            (Datum::Oid(_), _) => Ok(value),
            // Negative int4 wrap around, as in PostgreSQL; int8 must fit.
            (Datum::Int2(v), _) => Ok(Datum::Oid(i32::from(*v) as u32)),
            (Datum::Int4(v), _) => Ok(Datum::Oid(*v as u32)),
            (_, Some(v)) => u32::try_from(v)
                .map(Datum::Oid)
                .map_err(|_| SqlError::new("22003", "OID out of range")),
            _ => read_text(&value, from, to, ctx),
        },
        to => read_text(&value, from, to, ctx),
    }
}

/// A vector has one dimension, which counts from zero, and no NULL.
fn to_vector(
    array: &ArrayValue,
    from: &SqlType,
    to: &SqlType,
    ctx: &EvalContext<'_>,
) -> EvalResult {
    if array.dims.len() > 1 || array.items.contains(&Datum::Null) {
        return Err(SqlError::datatype_mismatch(format!("array is not a valid {to}")));
    }
    let dims = array.dims.iter().map(|dim| datum::ArrayDim { lower: 0, ..*dim }).collect();
    let element = to.element_type().unwrap_or(SqlType::Oid);
    convert_array(&ArrayValue { dims, ..array.clone() }, from, &element.into(), ctx)
}

fn convert_array(
    array: &ArrayValue,
    from: &SqlType,
    element: &ColumnType,
    ctx: &EvalContext<'_>,
) -> EvalResult {
    let from = from.element_type().unwrap_or(SqlType::Text);
    let items = array
        .items
        .iter()
        .map(|item| match item {
            Datum::Null => Ok(Datum::Null),
            item if from == element.ty => Ok(item.clone()),
            item => convert(item.clone(), &from, element, ctx),
        })
        .collect::<Result<Vec<_>>>()?;
    Ok(Datum::Array(Arc::new(ArrayValue {
        element: element.ty.clone(),
        dims: array.dims.clone(),
        items,
    })))
}

fn to_integer(value: &Datum, from: &SqlType, to: &SqlType, ctx: &EvalContext<'_>) -> EvalResult {
    let wide = match value {
        Datum::Bool(v) => i64::from(*v),
        Datum::Char(v) => i64::from(*v as i8),
        // oid to int4 keeps the bits.
        Datum::Oid(v) if *to == SqlType::Int4 => i64::from(*v as i32),
        Datum::Bits(bits) => return bits_to_integer(bits, to),
        Datum::Bytea(bytes) => return bytes_to_integer(bytes, to),
        Datum::Float4(v) => return round_float(f64::from(*v), to),
        Datum::Float8(v) => return round_float(*v, to),
        Datum::Numeric(v) => return numeric_to_integer(v, to),
        Datum::Jsonb(json) => match &**json {
            datum::Jsonb::Number(v) => return numeric_to_integer(v, to),
            other => return jsonb_mismatch(other, &to.name()),
        },
        value => match value.as_i64() {
            Some(v) => v,
            None => return read_text(value, from, to, ctx),
        },
    };
    integer(wide, to)
}

/// A string as wide as the integer gives its sign bit too.
fn bits_to_integer(bits: &BitString, to: &SqlType) -> EvalResult {
    let number = || bits.bits().fold(0, |number, bit| number << 1 | i64::from(bit));
    match (to, bits.len()) {
        (SqlType::Int4, ..=32) => Ok(Datum::Int4(number() as i32)),
        (SqlType::Int8, ..=64) => Ok(Datum::Int8(number())),
        _ => Err(SqlError::out_of_range(&to.name())),
    }
}

/// Most significant byte first. A string as wide as the integer gives its sign bit too.
fn bytes_to_integer(bytes: &[u8], to: &SqlType) -> EvalResult {
    let number = || bytes.iter().fold(0_i64, |number, byte| (number << 8) | i64::from(*byte));
    match (to, bytes.len()) {
        (SqlType::Int2, ..=2) => Ok(Datum::Int2(number() as i16)),
        (SqlType::Int4, ..=4) => Ok(Datum::Int4(number() as i32)),
        (SqlType::Int8, ..=8) => Ok(Datum::Int8(number())),
        _ => Err(SqlError::out_of_range(&to.name())),
    }
}

/// An integer in the width of `to`.
#[inline]
pub fn integer(wide: i64, to: &SqlType) -> EvalResult {
    match to {
        SqlType::Int2 => {
            i16::try_from(wide).map(Datum::Int2).map_err(|_| SqlError::out_of_range("smallint"))
        }
        SqlType::Int4 => {
            i32::try_from(wide).map(Datum::Int4).map_err(|_| SqlError::out_of_range("integer"))
        }
        _ => Ok(Datum::Int8(wide)),
    }
}

/// Half to even, as C's rint.
fn round_float(v: f64, to: &SqlType) -> EvalResult {
    let rounded = v.round_ties_even();
    let limit = match to {
        SqlType::Int2 => 32_768.0,
        SqlType::Int4 => 2_147_483_648.0,
        _ => 9_223_372_036_854_775_808.0,
    };
    if rounded.is_nan() || rounded < -limit || rounded >= limit {
        return Err(SqlError::out_of_range(&to.name()));
    }
    integer(rounded as i64, to)
}

fn numeric_to_integer(v: &Numeric, to: &SqlType) -> EvalResult {
    Ok(match to {
        SqlType::Int2 => Datum::Int2(v.to_i16()?),
        SqlType::Int4 => Datum::Int4(v.to_i32()?),
        _ => Datum::Int8(v.to_i64()?),
    })
}

fn to_real(value: &Datum, from: &SqlType, to: &SqlType, ctx: &EvalContext<'_>) -> EvalResult {
    if let Datum::Jsonb(json) = value {
        return match &**json {
            datum::Jsonb::Number(v) => to_real(&Datum::Numeric(v.clone()), from, to, ctx),
            other => jsonb_mismatch(other, &to.name()),
        };
    }
    Ok(match to {
        SqlType::Float4 => Datum::Float4(match value {
            Datum::Numeric(v) => v.to_f32()?,
            Datum::Float8(v) => narrow(*v)?,
            Datum::Float4(v) => *v,
            value => match value.as_i64() {
                Some(v) => v as f32,
                None => return read_text(value, from, to, ctx),
            },
        }),
        SqlType::Float8 => Datum::Float8(match value {
            Datum::Numeric(v) => v.to_f64()?,
            Datum::Float8(v) => *v,
            Datum::Float4(v) => f64::from(*v),
            value => match value.as_i64() {
                Some(v) => v as f64,
                None => return read_text(value, from, to, ctx),
            },
        }),
        _ => Datum::Numeric(match value {
            Datum::Numeric(v) => v.clone(),
            Datum::Money(cents) => Numeric::new(i128::from(*cents), 2),
            Datum::Float8(v) => Numeric::from_f64(*v),
            Datum::Float4(v) => Numeric::from_f32(*v),
            value => match value.as_i64() {
                Some(v) => Numeric::from(v),
                None => return read_text(value, from, to, ctx),
            },
        }),
    })
}

fn narrow(v: f64) -> Result<f32> {
    let narrow = v as f32;
    if narrow.is_infinite() && v.is_finite() {
        return Err(SqlError::new("22003", "value out of range: overflow"));
    }
    if narrow == 0.0 && v != 0.0 {
        return Err(SqlError::new("22003", "value out of range: underflow"));
    }
    Ok(narrow)
}

/// What a cast to text gives: for a boolean or a padded string not what its output function does.
pub fn to_text(value: Datum, from: &SqlType, ctx: &EvalContext<'_>) -> EvalResult {
    to_string_type(value, from, &SqlType::Text, ctx)
}

fn to_string_type(value: Datum, from: &SqlType, to: &SqlType, ctx: &EvalContext<'_>) -> EvalResult {
    let text: Arc<str> = match (value, from) {
        (Datum::Text(text), SqlType::Bpchar) if *to != SqlType::Bpchar => {
            Arc::from(text.trim_end_matches(' '))
        }
        (Datum::Text(text) | Datum::Citext(text), _) => text,
        (Datum::Inet(inet), _) if *to != SqlType::Name => inet.with_prefix_text().into(),
        // The cast spells it out; the output function is one letter.
        (Datum::Bool(v), _) => Arc::from(if v { "true" } else { "false" }),
        (Datum::Int4(v), _) if *to == SqlType::Char => {
            return match i8::try_from(v) {
                Ok(v) => Ok(Datum::Char(v as u8)),
                Err(_) => Err(SqlError::new("22003", "\"char\" out of range")),
            };
        }
        (value, from) => output_text(&value, from, ctx)?.into(),
    };
    Ok(match to {
        SqlType::Char => datum::text::one_byte(&text),
        SqlType::Citext => Datum::Citext(text),
        SqlType::Name if text.len() > NAME_BYTES_MAX => {
            let mut end = NAME_BYTES_MAX;
            while !text.is_char_boundary(end) {
                end -= 1;
            }
            Datum::text(&text[..end])
        }
        _ => Datum::Text(text),
    })
}

/// `NAMEDATALEN` less one.
const NAME_BYTES_MAX: usize = 63;

fn to_time(value: &Datum, from: &SqlType, to: &SqlType, ctx: &EvalContext<'_>) -> EvalResult {
    let zone = &ctx.types.timezone;
    Ok(match (value, to) {
        (Datum::Date(d), SqlType::Timestamp) => Datum::Timestamp(datetime::date_to_timestamp(*d)?),
        (Datum::Date(d), SqlType::Timestamptz) => {
            Datum::Timestamptz(local_to_utc(datetime::date_to_timestamp(*d)?, ctx))
        }
        (Datum::Timestamp(t), SqlType::Timestamptz) => Datum::Timestamptz(local_to_utc(*t, ctx)),
        (Datum::Timestamptz(t), SqlType::Timestamp) => Datum::Timestamp(utc_to_local(*t, ctx)),
        (Datum::Timestamp(t), SqlType::Date) => Datum::Date(datetime::timestamp_to_date(*t)),
        (Datum::Timestamptz(t), SqlType::Date) => {
            Datum::Date(datetime::timestamp_to_date(utc_to_local(*t, ctx)))
        }
        // The time of an infinite timestamp is null.
        (
            Datum::Timestamp(i64::MIN | i64::MAX) | Datum::Timestamptz(i64::MIN | i64::MAX),
            SqlType::Time | SqlType::Timetz,
        ) => Datum::Null,
        (Datum::Timestamp(t), SqlType::Time) => Datum::Time(t.rem_euclid(DAY)),
        (Datum::Timestamptz(t), SqlType::Time) => {
            Datum::Time(utc_to_local(*t, ctx).rem_euclid(DAY))
        }
        (Datum::Timestamptz(t), SqlType::Timetz) => Datum::Timetz {
            micros: utc_to_local(*t, ctx).rem_euclid(DAY),
            offset: zone.offset_at_utc(*t),
        },
        (Datum::Time(t), SqlType::Interval) => Datum::Interval(datum::Interval::new(0, 0, *t)),
        (Datum::Time(t), SqlType::Timetz) => {
            Datum::Timetz { micros: *t, offset: zone.offset_at_utc(ctx.transaction_timestamp()) }
        }
        (Datum::Timetz { micros, .. }, SqlType::Time) => Datum::Time(*micros),
        (Datum::Interval(i), SqlType::Time) if i.is_infinite() => {
            let message = "cannot convert infinite interval to time";
            return Err(SqlError::new(sql_error::sqlstate::DATETIME_FIELD_OVERFLOW, message));
        }
        (Datum::Interval(i), SqlType::Time) => Datum::Time(i.micros.rem_euclid(DAY)),
        (value, to) => return read_text(value, from, to, ctx),
    })
}

#[inline]
pub fn is_infinite(timestamp: i64) -> bool {
    timestamp == i64::MIN || timestamp == i64::MAX
}

#[inline]
pub fn local_to_utc(local: i64, ctx: &EvalContext<'_>) -> i64 {
    if is_infinite(local) { local } else { ctx.types.timezone.to_utc(local) }
}

#[inline]
pub fn utc_to_local(utc: i64, ctx: &EvalContext<'_>) -> i64 {
    if is_infinite(utc) { utc } else { ctx.types.timezone.to_local(utc) }
}

fn read_text(value: &Datum, from: &SqlType, to: &SqlType, ctx: &EvalContext<'_>) -> EvalResult {
    let to = ColumnType::plain(to.clone());
    match value {
        Datum::Text(text) => parse_input(&to, text, ctx),
        value => parse_input(&to, &output_text(value, from, ctx)?, ctx),
    }
}

fn jsonb_mismatch(json: &datum::Jsonb, to: &str) -> EvalResult {
    let what = match json {
        datum::Jsonb::Null => "null",
        datum::Jsonb::Bool(_) => "boolean",
        datum::Jsonb::Number(_) => "numeric",
        datum::Jsonb::String(_) => "string",
        datum::Jsonb::Array(_) => "array",
        datum::Jsonb::Object(_) => "object",
    };
    Err(SqlError::invalid_parameter(format!("cannot cast jsonb {what} to type {to}")))
}

/// The cast from `macaddr8`.
fn narrowed_macaddr(address: [u8; 8]) -> EvalResult {
    match address {
        [a, b, c, 0xff, 0xfe, d, e, f] => Ok(Datum::Macaddr([a, b, c, d, e, f])),
        _ => Err(SqlError::new("22003", "macaddr8 data out of range to convert to macaddr")),
    }
}
