//! Operators and functions of the extension `ltree`. Those of arrays hold if they do for any element.

use crate::args::{int4, int4_or, mismatch, text};
use datum::boolean_query::BooleanQuery;
use datum::ltree::{self, LabelPattern, PathPattern, labels};
use datum::{Datum, SqlType};
use expr::registry::Registry;
use expr::work::STEP;
use expr::{EvalContext, EvalResult, Invocation, Kernel, Result};
use sql_error::{SqlError, sqlstate};

pub(crate) fn register(r: &mut Registry) {
    let tests: [(&str, &str, &str, Kernel); 5] = [
        ("ltree", "@>", "ltree", |args, call| holds(args, call, is_ancestor)),
        ("ltree", "<@", "ltree", |args, call| holds(args, call, is_descendant)),
        ("ltree", "~", "lquery", |args, call| holds(args, call, matches_pattern)),
        ("ltree", "?", "_lquery", |args, call| holds(args, call, matches_pattern)),
        ("ltree", "@", "ltxtquery", |args, call| holds(args, call, matches_words)),
    ];
    for (path, symbol, other, kernel) in tests {
        let mut operands =
            vec![format!("{path} {symbol} {other}"), format!("_{path} {symbol} {other}")];
        operands.push(format!("{other} {symbol} _{path}"));
        operands.extend((other != path).then(|| format!("{other} {symbol} {path}")));
        operands.into_iter().for_each(|own| _ = r.operator(format!("{own} bool").leak(), kernel));
    }
    r.operator("_ltree ?@> ltree ltree", |args, call| first(args, call, is_ancestor));
    r.operator("_ltree ?<@ ltree ltree", |args, call| first(args, call, is_descendant));
    r.operator("_ltree ?~ lquery ltree", |args, call| first(args, call, matches_pattern));
    r.operator("_ltree ?@ ltxtquery ltree", |args, call| first(args, call, matches_words));
    for signature in ["ltree || ltree ltree", "ltree || text ltree", "text || ltree ltree"] {
        r.operator(signature, |args, _| {
            let parts = [text(args, 0)?, text(args, 1)?];
            parts.into_iter().try_for_each(ltree::check)?;
            path_of(&Vec::from_iter(parts.into_iter().flat_map(labels)))
        });
    }
    r.strict("nlevel(ltree) int4", |args, _| Ok((labels(text(args, 0)?).count() as i32).into()));
    r.strict("ltree2text(ltree) text", |args, _| Ok(text(args, 0)?.into()));
    r.strict("text2ltree(text) ltree", |args, _| path_of(&[text(args, 0)?]));
    r.strict("subltree(ltree, int4, int4) ltree", |args, _| {
        part(args, int4(args, 1)?.into(), int4(args, 2)?.into())
    });
    r.strict("subpath(ltree, int4) ltree", subpath);
    r.strict("subpath(ltree, int4, int4) ltree", subpath);
    r.strict("index(ltree, ltree) int4", index);
    r.strict("index(ltree, ltree, int4) int4", index);
    r.strict("lca(ltree, ltree, ltree...) ltree", |args, _| common_ancestor(args));
    r.strict("lca(_ltree) ltree", |args, _| common_ancestor(each(&args[0])?));
}

type Test = fn(&str, &str, &EvalContext<'_>) -> Result<bool>;

fn is_ancestor(path: &str, other: &str, _: &EvalContext<'_>) -> Result<bool> {
    metering::charge(STEP + path.len());
    Ok(path.is_empty()
        || other.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('.')))
}

fn is_descendant(path: &str, other: &str, ctx: &EvalContext<'_>) -> Result<bool> {
    is_ancestor(other, path, ctx)
}

fn matches_pattern(path: &str, pattern: &str, ctx: &EvalContext<'_>) -> Result<bool> {
    let labels = Vec::from_iter(labels(path));
    check_work(path.len(), pattern.len(), ctx)?;
    Ok(PathPattern::parse(pattern)?.matches(&labels))
}

fn matches_words(path: &str, query: &str, ctx: &EvalContext<'_>) -> Result<bool> {
    check_work(path.len(), query.len(), ctx)?;
    let query = BooleanQuery::parse(query, LabelPattern::parse)?;
    Ok(query.holds(|word| labels(path).any(|label| word.matches(label))))
}

/// One match cannot be cancelled, so it must be short.
fn check_work(path_bytes: usize, pattern_bytes: usize, ctx: &EvalContext<'_>) -> Result<()> {
    const WORK_MAX: usize = 1 << 26;
    match path_bytes * pattern_bytes {
        work @ ..WORK_MAX => ctx.charge(work + STEP),
        _ => Err(SqlError::new(
            sqlstate::STATEMENT_TOO_COMPLEX,
            "the pattern is too complex for a path of this length",
        )),
    }
}

/// A value, or the elements of an array.
fn each(value: &Datum) -> Result<&[Datum]> {
    match value.as_array() {
        None => Ok(std::slice::from_ref(value)),
        Some(array) if array.dims.len() > 1 => {
            Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "array must be one-dimensional"))
        }
        Some(array) if array.items.contains(&Datum::Null) => {
            Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls"))
        }
        Some(array) => Ok(&array.items),
    }
}

fn holds(args: &[Datum], call: &Invocation<'_>, test: Test) -> EvalResult {
    let left = call.arg_type(0);
    let is_path = *left.element_type().as_ref().unwrap_or(left) == SqlType::Ltree;
    let swapped = [args[1].clone(), args[0].clone()];
    Ok((!first(if is_path { args } else { &swapped }, call, test)?.is_null()).into())
}

/// The first of the left paths for which `test` holds with any right operand.
fn first(args: &[Datum], call: &Invocation<'_>, test: Test) -> EvalResult {
    let (paths, others) = (each(&args[0])?, each(&args[1])?);
    for at in 0..paths.len() {
        for other in 0..others.len() {
            if test(text(paths, at)?, text(others, other)?, call.ctx)? {
                return Ok(paths[at].clone());
            }
        }
    }
    Ok(Datum::Null)
}

fn path_of(labels: &[&str]) -> EvalResult {
    let path = labels.join(".");
    ltree::check(&path)?;
    Ok(Datum::Ltree(path.into()))
}

/// The labels from `start` to before `end`, counted from zero.
fn part(args: &[Datum], start: i64, end: i64) -> EvalResult {
    let labels = Vec::from_iter(labels(text(args, 0)?));
    if !(0..labels.len() as i64).contains(&start) || end < start {
        return Err(SqlError::invalid_parameter("invalid positions"));
    }
    path_of(&labels[start as usize..labels.len().min(end as usize)])
}

/// A negative offset counts from the end, and a negative length leaves so many labels out there.
fn subpath(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let (count, offset) = (labels(text(args, 0)?).count() as i64, i64::from(int4(args, 1)?));
    let start = if offset < 0 { count + offset } else { offset };
    let length = i64::from(int4_or(args, 2, i32::MAX)?);
    part(args, start, if length < 0 { count + length } else { start + length })
}

fn index(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let [whole, wanted] = [text(args, 0)?, text(args, 1)?].map(|path| Vec::from_iter(labels(path)));
    let start = match int4_or(args, 2, 0)? {
        offset @ ..0 => whole.len().saturating_sub(offset.unsigned_abs() as usize),
        offset => offset as usize,
    };
    for at in (start..whole.len()).filter(|_| !wanted.is_empty()) {
        call.ctx.charge(wanted.len())?;
        if whole[at..].starts_with(&wanted) {
            return Ok((at as i32).into());
        }
    }
    Ok((-1).into())
}

/// The longest path that is a proper ancestor of all. NULL if there are none, or one is empty.
fn common_ancestor(paths: &[Datum]) -> EvalResult {
    let mut common: Option<Vec<&str>> = None;
    for path in paths {
        let Datum::Ltree(path) = path else { return mismatch(paths) };
        let mut own = Vec::from_iter(labels(path));
        if own.pop().is_none() {
            return Ok(Datum::Null);
        }
        let common = common.get_or_insert_with(|| own.clone());
        common.truncate(common.iter().zip(&own).take_while(|(a, b)| a == b).count());
    }
    common.map_or(Ok(Datum::Null), |labels| path_of(&labels))
}
