//! The item methods that convert to another type, from `.bigint()` to `.timestamp_tz()`.

use super::methods::not_applicable;
use super::{Evaluator, Item, Outcome, Stop, data_error, datetime};
use datum::jsonpath::Conversion;
use datum::{ColumnType, Datum, Jsonb, Numeric, SqlType};
use expr::{BoundCast, CoercionContext};
use sql_error::sqlstate;

/// The most fractional digits of a second.
const PRECISION_MAX: i32 = 6;

impl<'a> Evaluator<'_, 'a> {
    pub(super) fn convert(
        &self,
        method: Conversion,
        arguments: &[i32],
        item: &Item<'_>,
    ) -> Outcome<Item<'a>> {
        self.query.call.ctx.charge(item.string().map_or(0, str::len))?;
        let as_time = |ty: SqlType| self.time(method, ty, arguments.first().copied(), item);
        Ok(Item::owned(match method {
            Conversion::Bigint => Jsonb::Number(self.integer(method, SqlType::Int8, item)?),
            Conversion::Integer => Jsonb::Number(self.integer(method, SqlType::Int4, item)?),
            Conversion::Decimal | Conversion::Number => {
                Jsonb::Number(self.decimal(method, arguments, item)?)
            }
            Conversion::Boolean => Jsonb::Bool(self.boolean(item)?),
            Conversion::String => self.string(item)?,
            Conversion::Date => return as_time(SqlType::Date),
            Conversion::Time => return as_time(SqlType::Time),
            Conversion::TimeTz => return as_time(SqlType::Timetz),
            Conversion::Timestamp => return as_time(SqlType::Timestamp),
            Conversion::TimestampTz => return as_time(SqlType::Timestamptz),
        }))
    }

    fn cast(&self, value: Datum, to: &ColumnType) -> Option<Datum> {
        let cast = BoundCast::find(&value.natural_type().into(), to, CoercionContext::Explicit)?;
        cast.apply(value, self.query.call.ctx).ok()
    }

    /// A string or a number as a number of type `to`.
    fn number(&self, method: Conversion, to: &ColumnType, item: &Item<'_>) -> Outcome<Datum> {
        let value = match item.json() {
            Some(Jsonb::Number(number)) => Datum::Numeric(number.clone()),
            Some(Jsonb::String(text)) => Datum::text(text),
            _ => {
                return Err(not_applicable(
                    sqlstate::NON_NUMERIC_SQL_JSON_ITEM,
                    method.text(),
                    "a string or numeric value",
                ));
            }
        };
        self.cast(value, to).ok_or_else(|| invalid(method, &to.ty, item))
    }

    fn integer(&self, method: Conversion, to: SqlType, item: &Item<'_>) -> Outcome<Numeric> {
        let value = self.number(method, &to.clone().into(), item)?;
        value.as_i64().map(Numeric::from).ok_or_else(|| invalid(method, &to, item))
    }

    fn decimal(&self, method: Conversion, arguments: &[i32], item: &Item<'_>) -> Outcome<Numeric> {
        let scale = arguments.get(1).copied().unwrap_or(0);
        let out_of_bounds =
            |message: String| data_error(sqlstate::INVALID_PARAMETER_VALUE, message);
        let to = match arguments.first().copied() {
            None => ColumnType::plain(SqlType::Numeric),
            Some(precision) if !(1..=1000).contains(&precision) => {
                let message = format!("NUMERIC precision {precision} must be between 1 and 1000");
                return Err(out_of_bounds(message));
            }
            Some(_) if !(-1000..=1000).contains(&scale) => {
                let message = format!("NUMERIC scale {scale} must be between -1000 and 1000");
                return Err(out_of_bounds(message));
            }
            Some(precision) => ColumnType::numeric(precision, scale),
        };
        match self.number(method, &to, item)? {
            Datum::Numeric(number) if number.is_finite() => Ok(number),
            _ => {
                let name = method.text();
                let message =
                    format!("NaN or Infinity is not allowed for jsonpath item method .{name}()");
                Err(data_error(sqlstate::NON_NUMERIC_SQL_JSON_ITEM, message))
            }
        }
    }

    fn boolean(&self, item: &Item<'_>) -> Outcome<bool> {
        let truth = match item.json() {
            Some(Jsonb::Bool(truth)) => Some(*truth),
            Some(Jsonb::Number(number)) => number.to_string().parse::<i32>().ok().map(|n| n != 0),
            Some(Jsonb::String(text)) if text.trim().len() < text.len() => None,
            Some(Jsonb::String(text)) => {
                self.cast(Datum::text(text), &SqlType::Bool.into()).and_then(|own| own.as_bool())
            }
            _ => {
                return Err(not_applicable(
                    sqlstate::NON_NUMERIC_SQL_JSON_ITEM,
                    "boolean",
                    "a boolean, string, or numeric value",
                ));
            }
        };
        truth.ok_or_else(|| invalid(Conversion::Boolean, &SqlType::Bool, item))
    }

    fn string(&self, item: &Item<'_>) -> Outcome<Jsonb> {
        if let Item::Datetime(value, offset) = item {
            return Ok(datetime::to_json(value, *offset, self.query.call.ctx)?);
        }
        let needed = "a boolean, string, numeric, or datetime value";
        let text = scalar_text(item)
            .ok_or_else(|| not_applicable(sqlstate::NON_NUMERIC_SQL_JSON_ITEM, "string", needed))?;
        Ok(Jsonb::String(text.into()))
    }

    fn time(
        &self,
        method: Conversion,
        to: SqlType,
        precision: Option<i32>,
        item: &Item<'_>,
    ) -> Outcome<Item<'a>> {
        use SqlType::{Date, Time, Timestamp, Timestamptz, Timetz};
        let (name, ctx) = (method.text(), self.query.call.ctx);
        let text = item.string().ok_or_else(|| {
            not_applicable(
                sqlstate::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION,
                name,
                "a string",
            )
        })?;
        let unrecognized = || {
            data_error(
                sqlstate::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION,
                format!("{name} format is not recognized: \"{text}\""),
            )
        };
        let (value, written_offset) = datetime::read_iso(text).ok_or_else(unrecognized)?;
        let from = value.natural_type();
        let needs_zone = match (&from, &to) {
            _ if from == to => false,
            (Timestamp, Date | Time) | (Date, Timestamp) | (Timestamptz, Timetz) => false,
            (Timestamptz, _) | (Date | Timestamp, Timestamptz) => true,
            (Time, Timetz) | (Timetz, Time) => true,
            _ => return Err(unrecognized()),
        };
        if needs_zone && !self.query.may_use_time_zone {
            return Err(datetime::needs_time_zone(&from, &to).into());
        }
        let typmod = precision.map_or(-1, |digits| digits.min(PRECISION_MAX));
        let value = self.cast(value, &ColumnType::new(to, typmod)).ok_or_else(unrecognized)?;
        let offset = match &value {
            Datum::Timetz { offset, .. } => *offset,
            Datum::Timestamptz(utc) if needs_zone => ctx.types.timezone.offset_at_utc(*utc),
            _ => written_offset,
        };
        Ok(Item::Datetime(value, offset))
    }
}

fn scalar_text(item: &Item<'_>) -> Option<String> {
    match item.json()? {
        Jsonb::String(text) => Some(text.to_string()),
        Jsonb::Number(number) => Some(number.to_string()),
        Jsonb::Bool(truth) => Some(truth.to_string()),
        _ => None,
    }
}

fn invalid(method: Conversion, to: &SqlType, item: &Item<'_>) -> Stop {
    let (text, name, ty) = (scalar_text(item).unwrap_or_default(), method.text(), to.name());
    data_error(
        sqlstate::NON_NUMERIC_SQL_JSON_ITEM,
        format!("argument \"{text}\" of jsonpath item method .{name}() is invalid for type {ty}"),
    )
}
