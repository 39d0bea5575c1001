//! The operators and functions of the extension `hstore`. <https://www.postgresql.org/docs/15/hstore.html>

use crate::args::{array, each_text, hstore, text, texts};
use datum::{ArrayDim, ArrayValue, ColumnType, Datum, Hstore, SqlType, field_name};
use expr::cast::hstore::{from_array, from_datums, subscript_error, to_json};
use expr::cast::{output_text, parse_input};
use expr::limits::{check_bytes, check_items};
use expr::registry::Registry;
use expr::{EvalResult, Invocation, Result};
use sql_error::{SqlError, sqlstate};
use std::collections::HashSet;
use std::sync::Arc;

type Pair<'a> = (&'a str, Option<&'a str>);

pub(crate) fn register(r: &mut Registry) {
    lookups(r);
    edits(r);
    conversions(r);
    for (signature, symbol) in [
        ("fetchval(hstore, text) text", "->"),
        ("exist(hstore, text) bool", "?"),
        ("exists_any(hstore, text[]) bool", "?|"),
        ("exists_all(hstore, text[]) bool", "?&"),
        ("hs_contains(hstore, hstore) bool", "@>"),
        ("hs_contained(hstore, hstore) bool", "<@"),
        ("hs_concat(hstore, hstore) hstore", "||"),
        ("delete(hstore, text) hstore", "-"),
        ("delete(hstore, text[]) hstore", "-"),
        ("delete(hstore, hstore) hstore", "-"),
        ("hstore_to_array(hstore) text[]", "%%"),
        ("hstore_to_matrix(hstore) text[]", "%#"),
    ] {
        r.operator_function(signature, symbol);
    }
}

fn lookups(r: &mut Registry) {
    r.operator("hstore -> text text", |args, _| Ok(value_of(hstore(args, 0)?, &args[1]).into()));
    r.operator("hstore -> text[] text[]", |args, _| {
        let (map, keys) = (hstore(args, 0)?, array(args, 1)?);
        let values = keys.items.iter().map(|key| value_of(map, key));
        check_bytes(values.clone().flatten().map(str::len).sum())?;
        Ok(shaped(values, keys.dims.clone()))
    });
    for signature in ["hstore ? text bool", "hstore ?| text[] bool"] {
        r.operator(signature, |args, _| {
            let map = hstore(args, 0)?;
            Ok(each_text(&args[1]).any(|key| map.get(key).is_some()).into())
        });
    }
    r.operator("hstore ?& text[] bool", |args, _| {
        let map = hstore(args, 0)?;
        Ok(each_text(&args[1]).all(|key| map.get(key).is_some()).into())
    });
    r.operator("hstore @> hstore bool", |args, _| Ok(contains(hstore(args, 0)?, hstore(args, 1)?)));
    r.operator("hstore <@ hstore bool", |args, _| Ok(contains(hstore(args, 1)?, hstore(args, 0)?)));
    r.strict("defined(hstore, text) bool", |args, _| {
        Ok(value_of(hstore(args, 0)?, &args[1]).is_some().into())
    });
}

fn edits(r: &mut Registry) {
    r.operator("hstore || hstore hstore", |args, _| {
        check_items(args)?;
        Ok(map_of(hstore(args, 1)?.iter().chain(hstore(args, 0)?.iter())))
    });
    for signature in ["hstore - text hstore", "hstore - text[] hstore"] {
        r.operator(signature, |args, _| {
            let deleted: HashSet<_> = each_text(&args[1]).collect();
            Ok(map_of(hstore(args, 0)?.iter().filter(|(key, _)| !deleted.contains(key))))
        });
    }
    r.operator("hstore - hstore hstore", |args, _| {
        let deleted = hstore(args, 1)?;
        Ok(map_of(hstore(args, 0)?.iter().filter(|pair| deleted.get(pair.0) != Some(*pair))))
    });
    r.strict("slice(hstore, text[]) hstore", |args, _| {
        let kept: HashSet<_> = each_text(&args[1]).collect();
        Ok(map_of(hstore(args, 0)?.iter().filter(|(key, _)| kept.contains(key))))
    });
    // What `SET map[key] = value` computes.
    r.lenient("hstore_assign(hstore, text, text) hstore", |args, _| {
        let key = args[1].as_str().ok_or_else(|| {
            SqlError::new(
                sqlstate::NULL_VALUE_NOT_ALLOWED,
                "hstore subscript in assignment must not be null",
            )
        })?;
        let old = (!args[0].is_null()).then(|| hstore(args, 0)).transpose()?;
        Ok(map_of(
            [(key, args[2].as_str())].into_iter().chain(old.into_iter().flat_map(Hstore::iter)),
        ))
    });
}

fn conversions(r: &mut Registry) {
    r.lenient("hstore(text, text) hstore", |args, _| match args[0] {
        Datum::Null => Ok(Datum::Null),
        _ => Ok(map_of([(text(args, 0)?, args[1].as_str())])),
    });
    r.strict("hstore(text[]) hstore", |args, _| from_array(array(args, 0)?));
    r.lenient("hstore(text[], text[]) hstore", from_arrays);
    r.lenient("hstore(record) hstore", from_record);
    r.lenient("populate_record(anyelement, hstore) anyelement", populate_record);
    r.operator_as("anyelement #= hstore anyelement", false, populate_record);
    r.strict("akeys(hstore) text[]", |args, _| {
        Ok(texts(hstore(args, 0)?.iter().map(|pair| pair.0)))
    });
    r.strict("avals(hstore) text[]", |args, _| {
        Ok(texts(hstore(args, 0)?.iter().map(|pair| pair.1)))
    });
    r.set("skeys(hstore) text", |args, _| rows(args, |(key, _)| vec![key.into()]));
    r.set("svals(hstore) text", |args, _| rows(args, |(_, value)| vec![value.into()]));
    r.set_of("each(hstore) record", "key text, value text", |args, _| {
        rows(args, |(key, value)| vec![key.into(), value.into()])
    });
    r.operator("%% hstore text[]", |args, _| Ok(texts(hstore(args, 0)?.texts())));
    r.operator("%# hstore text[]", |args, _| {
        let map = hstore(args, 0)?;
        let dims = match map.iter().len() as i32 {
            0 => Vec::new(),
            pairs => [pairs, 2].map(|length| ArrayDim { length, lower: 1 }).into(),
        };
        Ok(shaped(map.texts(), dims))
    });
    for (ty, suffix) in [("json", ""), ("json", "_loose"), ("jsonb", ""), ("jsonb", "_loose")] {
        r.strict(format!("hstore_to_{ty}{suffix}(hstore) {ty}").leak(), |args, call| {
            let json = to_json(hstore(args, 0)?, call.bound.def.name.ends_with("_loose"))?;
            parse_input(&call.bound.ty, &json, call.ctx)
        });
    }
}

fn from_arrays(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let (Some(keys), values) = (args[0].as_array(), args[1].as_array()) else {
        return Ok(Datum::Null);
    };
    if keys.dims.len() > 1 || values.is_some_and(|values| values.dims.len() > 1) {
        return Err(subscript_error("wrong number of array subscripts"));
    }
    if values.is_some_and(|values| values.dims != keys.dims) {
        return Err(subscript_error("arrays must have same bounds"));
    }
    from_datums(
        keys.items.iter().enumerate().map(|(at, key)| (key, values.map(|own| &own.items[at]))),
    )
}

/// A NULL of a composite type counts as a row of NULLs.
fn record_argument(args: &[Datum], call: &Invocation<'_>) -> Datum {
    match (&args[0], call.arg_type(0).defined()) {
        (Datum::Null, Some(defined)) => defined.record(Vec::new()),
        (value, _) => value.clone(),
    }
}

fn from_record(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let Datum::Record(record) = record_argument(args, call) else { return Ok(Datum::Null) };
    let mut bytes = 0;
    let pairs = record.fields.iter().zip(&*record.types).enumerate().map(|(at, (field, ty))| {
        let text = (!field.is_null()).then(|| output_text(field, ty, call.ctx)).transpose()?;
        bytes += text.as_ref().map_or(0, String::len);
        check_bytes(bytes)?;
        Ok((field_name(record.names.as_deref(), at), text))
    });
    Ok(pairs.collect::<Result<Hstore>>()?.into())
}

fn populate_record(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    if !call.arg_type(0).is_record() {
        return Err(SqlError::datatype_mismatch("first argument must be a rowtype"));
    }
    let (Datum::Record(record), Datum::Hstore(map)) = (record_argument(args, call), &args[1])
    else {
        return Ok(args[0].clone());
    };
    let mut record = Arc::unwrap_or_clone(record);
    for (at, (field, ty)) in record.fields.iter_mut().zip(&*record.types).enumerate() {
        let Some((_, value)) = map.get(&field_name(record.names.as_deref(), at)) else { continue };
        let declared = record.of.as_ref().and_then(|of| of.composite()?.fields.get(at).cloned());
        let ty = declared.unwrap_or_else(|| ColumnType::plain(ty.clone()));
        *field = value.map(|text| parse_input(&ty, text, call.ctx)).transpose()?.into();
    }
    Ok(Datum::Record(Arc::new(record)))
}

fn map_of<'a>(pairs: impl IntoIterator<Item = Pair<'a>>) -> Datum {
    Hstore::from_iter(pairs).into()
}

fn value_of<'a>(map: &'a Hstore, key: &Datum) -> Option<&'a str> {
    map.get(key.as_str()?)?.1
}

fn contains(map: &Hstore, part: &Hstore) -> Datum {
    part.iter().all(|pair| map.get(pair.0) == Some(pair)).into()
}

fn rows(args: &[Datum], row: fn(Pair<'_>) -> Vec<Datum>) -> Result<Vec<Vec<Datum>>> {
    Ok(hstore(args, 0)?.iter().map(row).collect())
}

fn shaped<'a>(items: impl Iterator<Item = Option<&'a str>>, dims: Vec<ArrayDim>) -> Datum {
    Datum::Array(Arc::new(ArrayValue {
        element: SqlType::Text,
        dims,
        items: items.map(Datum::from).collect(),
    }))
}
