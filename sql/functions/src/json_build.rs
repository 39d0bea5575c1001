//! SQL values as JSON: to_json, row_to_json, json_build_*, json_agg and their jsonb twins.

use datum::{Datum, Jsonb, SqlType, field_name};
use expr::cast::{self, hstore};
use expr::limits::{check_bytes, push_json_string};
use expr::{EvalContext, Result};
use sql_error::SqlError;

/// `to_json(value)`, appended.
pub(crate) fn write_json(
    value: &Datum,
    ty: &SqlType,
    ctx: &EvalContext<'_>,
    out: &mut String,
) -> Result<()> {
    write_separated(value, ty, ",", ctx, out)
}

/// The same, with `separator` between the outermost fields or elements.
pub(crate) fn write_separated(
    value: &Datum,
    ty: &SqlType,
    separator: &str,
    ctx: &EvalContext<'_>,
    out: &mut String,
) -> Result<()> {
    check_bytes(out.len())?;
    ctx.charge(expr::work::STEP)?;
    match value {
        Datum::Null => out.push_str("null"),
        Datum::Bool(v) => out.push_str(if *v { "true" } else { "false" }),
        Datum::Int2(_) | Datum::Int4(_) | Datum::Int8(_) => {
            datum::text::format(value, ty, ctx.types, out);
        }
        // NaN and the infinities are no JSON numbers.
        Datum::Float4(_) | Datum::Float8(_) | Datum::Numeric(_) => {
            let text = cast::output_text(value, ty, ctx)?;
            if text.contains(['N', 'y']) {
                push_json_string(&text, out)?;
            } else {
                out.push_str(&text);
            }
        }
        Datum::Json(text) => {
            check_bytes(out.len() + text.len())?;
            out.push_str(text);
        }
        Datum::Jsonb(json) => json.format(out),
        Datum::Hstore(map) => out.push_str(&hstore::to_json(map, false)?),
        Datum::Array(array) => {
            let element = ty.element_type().unwrap_or_else(|| array.element.clone());
            let mut items = array.items.iter();
            let lengths: Vec<usize> = array.dims.iter().map(|dim| dim.length as usize).collect();
            write_array(&mut items, &lengths, &element, separator, ctx, out)?;
        }
        Datum::Record(record) => {
            out.push('{');
            for (index, field) in record.fields.iter().enumerate() {
                if index > 0 {
                    out.push_str(separator);
                }
                push_json_string(&field_name(record.names.as_deref(), index), out)?;
                out.push(':');
                let ty = record.types.get(index).cloned().unwrap_or_else(|| field.natural_type());
                write_json(field, &ty, ctx, out)?;
            }
            out.push('}');
        }
        Datum::Text(text) => push_json_string(text, out)?,
        other => push_json_string(&json_text_of(other, ty, ctx)?, out)?,
    }
    Ok(())
}

/// Dates and times in ISO 8601 with a `T`, whatever the session's style.
pub(crate) fn json_text_of(value: &Datum, ty: &SqlType, ctx: &EvalContext<'_>) -> Result<String> {
    let text = match value {
        Datum::Date(_) | Datum::Timestamp(_) | Datum::Timestamptz(_) => {
            let mut iso = ctx.types.clone();
            iso.date_style.format = datum::DateStyleFormat::Iso;
            datum::text::to_string(value, ty, &iso)
        }
        value => cast::output_text(value, ty, ctx)?,
    };
    Ok(match value {
        Datum::Timestamp(t) | Datum::Timestamptz(t) if !cast::is_infinite(*t) => {
            let mut text = text.replacen(' ', "T", 1);
            // PostgreSQL writes zones here as +00:00.
            if matches!(value, Datum::Timestamptz(_))
                && let Some(at) = text.rfind(['+', '-'])
                && text.len() - at == 3
            {
                text.push_str(":00");
            }
            text
        }
        _ => text,
    })
}

fn write_array<'a>(
    items: &mut impl Iterator<Item = &'a Datum>,
    lengths: &[usize],
    element: &SqlType,
    separator: &str,
    ctx: &EvalContext<'_>,
    out: &mut String,
) -> Result<()> {
    out.push('[');
    if let Some((length, inner)) = lengths.split_first() {
        for index in 0..*length {
            if index > 0 {
                out.push_str(separator);
            }
            if inner.is_empty() {
                write_json(items.next().unwrap_or(&Datum::Null), element, ctx, out)?;
            } else {
                write_array(items, inner, element, ",", ctx, out)?;
            }
        }
    }
    out.push(']');
    Ok(())
}

/// `to_jsonb(value)`.
pub(crate) fn to_jsonb(value: &Datum, ty: &SqlType, ctx: &EvalContext<'_>) -> Result<Jsonb> {
    metering::reserve(value.as_str().map_or(0, str::len));
    Ok(match value {
        Datum::Null => Jsonb::Null,
        Datum::Bool(v) => Jsonb::Bool(*v),
        Datum::Jsonb(json) => {
            check_depth(json)?;
            (**json).clone()
        }
        Datum::Numeric(v) if v.is_finite() => Jsonb::Number(v.clone()),
        Datum::Json(text) => datum::json::parse(text)?,
        Datum::Text(text) => Jsonb::String((&**text).into()),
        Datum::Record(record) => {
            let mut entries = Vec::with_capacity(record.fields.len());
            for (index, field) in record.fields.iter().enumerate() {
                let ty = record.types.get(index).cloned().unwrap_or_else(|| field.natural_type());
                let name = field_name(record.names.as_deref(), index);
                entries.push((name.into(), to_jsonb(field, &ty, ctx)?));
            }
            let object = Jsonb::object(entries);
            check_depth(&object)?;
            object
        }
        value => match value.as_i64().filter(|_| !matches!(value, Datum::Oid(_))) {
            Some(v) => Jsonb::Number(v.into()),
            None => {
                let mut text = String::new();
                write_json(value, ty, ctx, &mut text)?;
                datum::json::parse(&text)?
            }
        },
    })
}

/// Functions can nest documents deeper and deeper, and everything that reads one recurses.
///
/// # Errors
/// 54001: it is nested deeper than the parser allows.
pub(crate) fn check_depth(json: &Jsonb) -> Result<()> {
    fn fits(json: &Jsonb, levels: u32) -> bool {
        match json {
            Jsonb::Array(items) => levels > 0 && items.iter().all(|item| fits(item, levels - 1)),
            Jsonb::Object(object) => {
                levels > 0 && object.entries().iter().all(|(_, value)| fits(value, levels - 1))
            }
            _ => true,
        }
    }
    match fits(json, datum::json::DEPTH_MAX) {
        true => Ok(()),
        false => Err(SqlError::new("54001", "stack depth limit exceeded")),
    }
}

/// A value as an object's key.
pub(crate) fn key_text(value: &Datum, ty: &SqlType, ctx: &EvalContext<'_>) -> Result<String> {
    match value {
        Datum::Null => Err(SqlError::invalid_parameter("null value not allowed for object key")),
        Datum::Array(_) | Datum::Record(_) | Datum::Json(_) | Datum::Jsonb(_) => Err(
            SqlError::invalid_parameter("key value must be scalar, not array, composite, or json"),
        ),
        Datum::Bool(v) => Ok(if *v { "true" } else { "false" }.to_owned()),
        value => json_text_of(value, ty, ctx),
    }
}
