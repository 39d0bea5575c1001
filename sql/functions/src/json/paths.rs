//! `jsonb_path_*`, `@?` and `@@`. The operators have no variables, and are silent.

use crate::args::{jsonb, jsonpath};
use crate::jsonpath::Query;
use crate::operators::own;
use crate::rows::one_column;
use datum::{Datum, Jsonb};
use expr::registry::Registry;
use expr::{EvalResult, Invocation, Result, Volatility};
use sql_error::{SqlError, sqlstate};

pub(crate) fn register(r: &mut Registry) {
    r.operator("jsonb @? jsonpath bool", exists);
    r.operator("jsonb @@ jsonpath bool", matches);
    for (suffix, volatility) in [("_tz", Volatility::Stable), ("", Volatility::Immutable)] {
        let signature = |name: &str, result: &str| -> &'static str {
            let args = "target jsonb, path jsonpath, vars jsonb={}, silent bool=false";
            format!("jsonb_path_{name}{suffix}({args}) {result}").leak()
        };
        r.volatility(volatility);
        r.strict(signature("exists", "bool"), exists);
        r.strict(signature("match", "bool"), matches);
        r.set(signature("query", "jsonb"), |args, call| {
            one_column(query(args, call)?.items()?.into_iter().map(own))
        });
        r.strict(signature("query_array", "jsonb"), |args, call| {
            let array = Jsonb::Array(query(args, call)?.items()?);
            crate::json_build::check_depth(&array)?;
            Ok(own(array))
        });
        r.strict(signature("query_first", "jsonb"), |args, call| {
            Ok(query(args, call)?.items()?.into_iter().next().map(own).into())
        });
    }
}

fn query<'a>(args: &'a [Datum], call: &Invocation<'a>) -> Result<Query<'a>> {
    let variables = match args.get(2).map(|_| jsonb(args, 2)).transpose()?.map(|json| &**json) {
        None => None,
        Some(Jsonb::Object(variables)) => Some(variables),
        Some(_) => {
            return Err(SqlError::invalid_parameter("\"vars\" argument is not an object")
                .with_detail(
                    "Jsonpath parameters should be encoded as key-value pairs of \"vars\" object.",
                ));
        }
    };
    Ok(Query {
        document: jsonb(args, 0)?,
        path: jsonpath(args, 1)?,
        variables,
        is_silent: args.get(3).and_then(Datum::as_bool).unwrap_or(true),
        may_use_time_zone: call.bound.def.name.ends_with("_tz"),
        datetime_variables: &[],
        call: *call,
    })
}

fn exists(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    Ok(query(args, call)?.exists()?.into())
}

fn matches(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let query = query(args, call)?;
    match query.items()?[..] {
        [Jsonb::Bool(truth)] => Ok(truth.into()),
        [Jsonb::Null] => Ok(Datum::Null),
        _ if query.is_silent => Ok(Datum::Null),
        _ => Err(SqlError::new(
            sqlstate::SINGLETON_SQL_JSON_ITEM_REQUIRED,
            "single boolean result is expected",
        )),
    }
}
