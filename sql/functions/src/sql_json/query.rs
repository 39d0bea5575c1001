//! JSON_EXISTS, JSON_VALUE and JSON_QUERY, which also compute the columns of JSON_TABLE.
//!
//! A call applies a path to a document and converts the result. It finds a value, or nothing (ON EMPTY), or fails
//! because of the data (ON ERROR).

use crate::args::{int4, jsonb, jsonpath, mismatch, text};
use crate::json::records::jsonb_as;
use crate::json_build::{check_depth, to_jsonb};
use crate::jsonpath::Query;
use crate::operators::own;
use datum::{ColumnType, Datum, JsonPath, Jsonb, JsonbObject, SqlType};
use expr::cast::{output_text, parse_input};
use expr::sql_json::path_call::{
    Behavior, COLUMN, DEFAULT_ON_EMPTY, DEFAULT_ON_ERROR, DOCUMENT, EMPTY, FAILED, FOUND, OPTIONS,
    PATH, PathFunction, PathOptions, VARIABLES, Wrapper,
};
use expr::{EvalResult, Invocation, Result};
use sql_error::{SqlError, sqlstate};

/// The values of PASSING. Of equal names the first one counts.
pub(super) struct Variables<'a> {
    json: JsonbObject,
    datetimes: Vec<(&'a str, &'a Datum)>,
}

impl<'a> Variables<'a> {
    /// From the names and values that alternate in `args` from `first` on.
    pub(super) fn of(args: &'a [Datum], first: usize, call: &Invocation<'_>) -> Result<Self> {
        let (mut entries, mut datetimes) = (Vec::new(), Vec::new());
        for at in (first..args.len().saturating_sub(1)).step_by(2).rev() {
            let (name, value) = (text(args, at)?, &args[at + 1]);
            call.ctx.charge(datetimes.len() + expr::work::STEP)?;
            datetimes.retain(|(other, _): &(&str, &Datum)| *other != name);
            match value {
                Datum::Date(_)
                | Datum::Time(_)
                | Datum::Timetz { .. }
                | Datum::Timestamp(_)
                | Datum::Timestamptz(_) => datetimes.push((name, value)),
                _ => entries.push((name.into(), to_jsonb(value, call.arg_type(at + 1), call.ctx)?)),
            }
        }
        Ok(Self { json: JsonbObject::from_entries(entries), datetimes })
    }

    pub(super) fn query(
        &'a self,
        document: &'a Jsonb,
        path: &'a JsonPath,
        call: &Invocation<'a>,
    ) -> Query<'a> {
        Query {
            document,
            path,
            variables: Some(&self.json),
            datetime_variables: &self.datetimes,
            is_silent: false,
            may_use_time_zone: true,
            call: *call,
        }
    }
}

enum Outcome {
    Found(Datum),
    Empty,
    /// An error that ON ERROR handles.
    Failed(SqlError),
}

pub(super) fn value(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let own = Evaluation::of(args, call)?;
    match own.run()? {
        Outcome::Found(value) => Ok(value),
        Outcome::Empty => {
            let message = format!("no SQL/JSON item found for specified path{}", own.column("of"));
            let error = SqlError::new(sqlstate::NO_SQL_JSON_ITEM, message);
            own.fall_back(own.options.on_empty, DEFAULT_ON_EMPTY, error)
        }
        Outcome::Failed(error) => own.fall_back(own.options.on_error, DEFAULT_ON_ERROR, error),
    }
}

pub(super) fn outcome(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    Ok(Datum::Int4(match Evaluation::of(args, call)?.run()? {
        Outcome::Found(_) => FOUND,
        Outcome::Empty => EMPTY,
        Outcome::Failed(_) => FAILED,
    }))
}

struct Evaluation<'a> {
    args: &'a [Datum],
    call: Invocation<'a>,
    options: PathOptions,
    /// What RETURNING asks for.
    ty: &'a ColumnType,
}

impl<'a> Evaluation<'a> {
    fn of(args: &'a [Datum], call: &Invocation<'a>) -> Result<Self> {
        let options = PathOptions::decode(int4(args, OPTIONS)?);
        match (options, call.bound.arg_types.get(DEFAULT_ON_EMPTY)) {
            (Some(options), Some(ty)) if args.len() >= VARIABLES => {
                Ok(Self { args, call: *call, options, ty })
            }
            _ => mismatch(args),
        }
    }

    fn run(&self) -> Result<Outcome> {
        let args = self.args;
        if args[DOCUMENT].is_null() || args[PATH].is_null() {
            return Ok(Outcome::Found(Datum::Null));
        }
        let variables = Variables::of(args, VARIABLES, &self.call)?;
        let query = variables.query(jsonb(args, DOCUMENT)?, jsonpath(args, PATH)?, &self.call);
        let converted = match self.options.function {
            PathFunction::Exists => query.try_exists()?.and_then(|truth| self.truth(truth)),
            function => match query.try_items(function == PathFunction::Value)? {
                Ok(items) if items.is_empty() => return Ok(Outcome::Empty),
                Ok(items) if function == PathFunction::Value => self.scalar(&items),
                Ok(items) => self.wrapped(&items),
                Err(error) => Err(error),
            },
        };
        match converted {
            Ok(value) => Ok(Outcome::Found(value)),
            // Limits and cancellation are not errors in the data.
            Err(error) if matches!(error.sqlstate.get(..2), Some("22" | "42" | "3F")) => {
                Ok(Outcome::Failed(error))
            }
            Err(error) => Err(error),
        }
    }

    fn column(&self, preposition: &str) -> String {
        let name = self.args[COLUMN].as_str();
        name.map_or_else(String::new, |name| format!(" {preposition} column \"{name}\""))
    }

    fn must_return(&self, sqlstate: &str, function: &str, what: &str) -> SqlError {
        let place = match self.args[COLUMN] {
            Datum::Null => format!(" in {function}"),
            _ => self.column("for"),
        };
        SqlError::new(sqlstate, format!("JSON path expression{place} must return {what}"))
    }

    fn input(&self, text: &str) -> EvalResult {
        parse_input(self.ty, text, self.call.ctx)
    }

    fn truth(&self, truth: bool) -> EvalResult {
        match self.ty.ty {
            SqlType::Bool => Ok(Datum::Bool(truth)),
            SqlType::Int4 => Ok(Datum::Int4(i32::from(truth))),
            _ => self.input(if truth { "true" } else { "false" }),
        }
    }

    /// The result of JSON_VALUE.
    fn scalar(&self, items: &[Datum]) -> EvalResult {
        let not_scalar = |sqlstate| self.must_return(sqlstate, "JSON_VALUE", "single scalar item");
        let [item] = items else { return Err(not_scalar(sqlstate::MORE_THAN_ONE_SQL_JSON_ITEM)) };
        let (ctx, wants_json) =
            (self.call.ctx, matches!(self.ty.ty, SqlType::Json | SqlType::Jsonb));
        let Datum::Jsonb(json) = item else {
            let ty = item.natural_type();
            return match wants_json {
                true => self.input(&json_text(&to_jsonb(item, &ty, ctx)?)),
                false => self.input(&output_text(item, &ty, ctx)?),
            };
        };
        match &**json {
            Jsonb::Array(_) | Jsonb::Object(_) => {
                Err(not_scalar(sqlstate::SQL_JSON_SCALAR_REQUIRED))
            }
            Jsonb::Null => Ok(Datum::Null),
            Jsonb::String(text) if !wants_json => self.input(text),
            Jsonb::Bool(truth) if !wants_json => self.input(if *truth { "t" } else { "f" }),
            json => self.input(&json_text(json)),
        }
    }

    /// The result of JSON_QUERY.
    fn wrapped(&self, items: &[Datum]) -> EvalResult {
        match (self.options.wrapper, items.len()) {
            (Wrapper::Without | Wrapper::Conditional, 1) => self.converted(jsonb(items, 0)?),
            (Wrapper::Without, _) => Err(self
                .must_return(
                    sqlstate::MORE_THAN_ONE_SQL_JSON_ITEM,
                    "JSON_QUERY",
                    "single item when no wrapper is requested",
                )
                .with_hint("Use the WITH WRAPPER clause to wrap SQL/JSON items into an array.")),
            (Wrapper::Conditional | Wrapper::Unconditional, count) => {
                let element = |at| jsonb(items, at).map(|json| Jsonb::clone(json));
                let array = Jsonb::Array((0..count).map(element).collect::<Result<_>>()?);
                check_depth(&array)?;
                self.converted(&array)
            }
        }
    }

    fn converted(&self, json: &Jsonb) -> EvalResult {
        let ty = &self.ty.ty;
        let is_container = ty.is_array() || ty.composite().is_some();
        match json {
            Jsonb::String(text) if self.options.omits_quotes => self.input(text),
            _ if *ty == SqlType::Jsonb => Ok(own(json.clone())),
            _ if self.options.omits_quotes || !is_container => self.input(&json_text(json)),
            Jsonb::String(_) | Jsonb::Null if ty.is_array() => {
                Err(SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, "expected JSON array"))
            }
            Jsonb::String(_) | Jsonb::Null => {
                Err(SqlError::invalid_parameter("cannot call populate_composite on a scalar"))
            }
            _ => jsonb_as(json, self.ty, &self.call),
        }
    }

    /// `default` is the position of the clause's DEFAULT among the arguments.
    fn fall_back(&self, behavior: Behavior, default: usize, error: SqlError) -> EvalResult {
        let (words, converted) = match behavior {
            Behavior::Error => return Err(error),
            Behavior::Null | Behavior::Unknown => return Ok(Datum::Null),
            Behavior::Default => return Ok(self.args[default].clone()),
            Behavior::True => ("TRUE", self.truth(true)),
            Behavior::False => ("FALSE", self.truth(false)),
            Behavior::EmptyArray => ("EMPTY ARRAY", self.converted(&Jsonb::Array(Vec::new()))),
            Behavior::EmptyObject => ("EMPTY OBJECT", self.converted(&Jsonb::object(Vec::new()))),
        };
        converted.map_err(|cause| {
            if !cause.sqlstate.starts_with("22") {
                return cause;
            }
            let clause = if default == DEFAULT_ON_EMPTY { "ON EMPTY" } else { "ON ERROR" };
            SqlError::datatype_mismatch(format!(
                "could not coerce {clause} expression ({words}) to the RETURNING type"
            ))
            .with_detail(cause.message.clone())
        })
    }
}

fn json_text(json: &Jsonb) -> String {
    let mut text = String::new();
    datum::json::format(json, &mut text);
    text
}
