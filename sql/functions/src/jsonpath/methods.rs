//! Item methods: `.type()`, `.size()`, `.abs()`, `.floor()`, `.ceiling()`, `.double()` and `.keyvalue()`.

use super::{Evaluator, Item, Outcome, Query, Stop, data_error};
use datum::jsonpath::Method;
use datum::{Jsonb, Numeric};
use expr::Result;
use sql_error::sqlstate;
use std::borrow::Cow;
use std::collections::HashMap;

/// The ids that `.keyvalue()` gives to objects, by their address. The objects of the document and of
/// the variables are numbered in document order, from 0; computed objects get the numbers after those.
#[derive(Default)]
pub(super) struct ObjectIds {
    of_input: HashMap<*const Jsonb, u64>,
    next: u64,
}

impl<'a> Evaluator<'_, 'a> {
    pub(super) fn method(&mut self, method: Method, item: &Item<'a>) -> Outcome<Vec<Jsonb>> {
        let number = || {
            item.number().ok_or_else(|| {
                not_applicable(
                    sqlstate::NON_NUMERIC_SQL_JSON_ITEM,
                    method.text(),
                    "a numeric value",
                )
            })
        };
        let result = match method {
            Method::KeyValue => return self.key_values(item),
            Method::Type => return Ok(vec![Jsonb::String(type_name(item).into())]),
            Method::Size => Numeric::from(item.array_length().unwrap_or(1) as u64),
            Method::Abs => number()?.abs(),
            Method::Floor => number()?.floor(),
            Method::Ceiling => number()?.ceil(),
            Method::Double => double(item)?,
        };
        Ok(vec![Jsonb::Number(result)])
    }

    fn key_values(&mut self, item: &Item<'a>) -> Outcome<Vec<Jsonb>> {
        let Some(json @ Jsonb::Object(object)) = item.json() else {
            return Err(not_applicable(
                sqlstate::SQL_JSON_OBJECT_NOT_FOUND,
                "keyvalue",
                "an object",
            ));
        };
        self.query.call.ctx.charge(json.size_bytes())?;
        let id = self.object_ids.of(item, self.query)?;
        let pair = |(key, value): &(Box<str>, Jsonb)| {
            let pair = Jsonb::object(vec![
                ("id".into(), Jsonb::Number(id.into())),
                ("key".into(), Jsonb::String(key.clone())),
                ("value".into(), value.clone()),
            ]);
            crate::json_build::check_depth(&pair)?;
            Ok(pair)
        };
        object.entries().iter().map(pair).collect()
    }
}

impl ObjectIds {
    fn of(&mut self, object: &Item<'_>, query: &Query<'_>) -> Result<u64> {
        if self.next == 0 {
            let variables = query.variables.iter().flat_map(|variables| variables.entries());
            let mut pending: Vec<&Jsonb> = variables.rev().map(|(_, value)| value).collect();
            pending.push(query.document);
            while let Some(json) = pending.pop() {
                query.call.ctx.charge(expr::work::STEP)?;
                match json {
                    Jsonb::Array(items) => pending.extend(items.iter().rev()),
                    Jsonb::Object(object) => {
                        self.of_input.insert(json, self.next);
                        pending.extend(object.entries().iter().rev().map(|(_, value)| value));
                    }
                    _ => continue,
                }
                self.next += 1;
            }
        }
        if let Item::Json(Cow::Borrowed(json)) = object
            && let Some(id) = self.of_input.get(&std::ptr::from_ref(*json))
        {
            return Ok(*id);
        }
        self.next += 1;
        Ok(self.next)
    }
}

fn type_name(item: &Item<'_>) -> String {
    match item {
        Item::Json(json) => json.type_name().to_owned(),
        Item::Datetime(value, _) => value.natural_type().name(),
    }
}

/// A number stays as it is, if a float could hold it.
fn double(item: &Item<'_>) -> Outcome<Numeric> {
    let invalid = |kind: &str, fault: &str| {
        let message = format!("{kind} argument of jsonpath item method .double() is {fault}");
        data_error(sqlstate::NON_NUMERIC_SQL_JSON_ITEM, message)
    };
    match item.json() {
        Some(Jsonb::Number(number)) => match number.to_f64() {
            Ok(_) => Ok(number.clone()),
            Err(_) => Err(invalid("numeric", "out of range for type double precision")),
        },
        Some(Jsonb::String(text)) => match datum::float::parse_f64(text) {
            Ok(float) if float.is_finite() => Ok(Numeric::from_f64(float)),
            _ => Err(invalid("string", "not a valid representation of a double precision number")),
        },
        _ => Err(not_applicable(
            sqlstate::NON_NUMERIC_SQL_JSON_ITEM,
            "double",
            "a string or numeric value",
        )),
    }
}

pub(super) fn not_applicable(sqlstate: &str, method: &str, needed: &str) -> Stop {
    data_error(
        sqlstate,
        format!("jsonpath item method .{method}() can only be applied to {needed}"),
    )
}
