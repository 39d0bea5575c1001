//! Turns comparisons of `ctid` into conditions on the row's key, by which scans and joins find the row.
//!
//! ```text
//! ctid = $1     tid_matches(ctid, $1) AND id = tid_key($1, 0, NULL::int)
//! ```
//!
//! `tid_matches` also accepts a value without a version, which `=` would not find.

use crate::conditions::{comparison, with_resolver};
use datum::{SqlType, tid_keys};
use expr::{Comparison, Expr};
use syntax::Result;

/// Rewrites `conjuncts`, which must all hold.
pub(super) fn by_keys(conjuncts: &mut Vec<Expr>) -> Result<()> {
    let mut derived = Vec::new();
    for conjunct in conjuncts.iter_mut() {
        if conjunct.any(&mut |part| place_of(part).is_some()) {
            derived.extend(implied(conjunct)?);
            let mut result = Ok(());
            conjunct.transform(&mut |part| match matching(part) {
                Ok(Some(test)) => *part = test,
                Ok(None) => {}
                Err(error) => result = Err(error),
            });
            result?;
        }
    }
    conjuncts.extend(derived);
    Ok(())
}

/// The `xmin` of both rows, if `condition` compares their `ctid`s and [`by_keys`] has added the equalities of their keys.
pub(crate) fn compared_xmins(condition: &Expr) -> Option<[&Expr; 2]> {
    let Expr::Call { func, args, .. } = condition else { return None };
    let [a, b] = &args[..] else { return None };
    let is_by_keys = func.def.name == "tid_matches" && has_same_types(key_of(a), key_of(b));
    is_by_keys.then(|| [a, b].map(|ctid| ctid.children()[1]))
}

/// What a `ctid` is compared with.
enum Wanted {
    One(Expr),
    AnyOf(Expr),
}

/// A `ctid`, what it is compared with, and whether the condition holds if they differ.
fn compared(condition: &Expr) -> Option<(&Expr, Wanted, bool)> {
    match condition {
        Expr::InList { equal, arg, list, negated, .. } if equal.def.name == "=" => {
            place_of(arg)?;
            let ty = SqlType::array_of(SqlType::Tid).into();
            let array = match list.iter().map(|own| own.as_const().cloned()).collect() {
                Some(values) => Expr::Const(datum::Datum::array(SqlType::Tid, values), ty),
                None => Expr::Array { elements: list.clone(), ty },
            };
            Some((arg, Wanted::AnyOf(array), *negated))
        }
        Expr::AnyAll { op, left, array, all } if op.def.name == if *all { "<>" } else { "=" } => {
            place_of(left)?;
            Some((left, Wanted::AnyOf((**array).clone()), *all))
        }
        _ => {
            let (op @ (Comparison::Eq | Comparison::Ne), a, b) = condition.as_comparison()? else {
                return None;
            };
            let (ctid, other) = if place_of(a).is_some() { (a, b) } else { (b, a) };
            place_of(ctid)?;
            Some((ctid, Wanted::One(other.clone()), op == Comparison::Ne))
        }
    }
}

/// `condition` as a test that heeds versions only where both sides have one.
fn matching(condition: &Expr) -> Result<Option<Expr>> {
    let Some((ctid, wanted, is_negated)) = compared(condition) else { return Ok(None) };
    let test = match wanted {
        Wanted::One(other) => call("tid_matches", vec![ctid.clone(), other])?,
        Wanted::AnyOf(array) => call("tid_matches_any", vec![ctid.clone(), array])?,
    };
    Ok(Some(if is_negated { Expr::Not(Box::new(test)) } else { test }))
}

/// Conditions that follow from `conjunct`, and that an index or a hash table can answer.
fn implied(conjunct: &Expr) -> Result<Vec<Expr>> {
    let Some((ctid, wanted, false)) = compared(conjunct).filter(|_| !conjunct.is_volatile()) else {
        return Ok(Vec::new());
    };
    let key = key_of(ctid);
    let readable =
        key.iter().zip(0..).filter(|(part, _)| tid_keys::can_be_key_part(part.sql_type()));
    let part_of = |name: &str, tid: &Expr, (part, at): (&Expr, i32)| {
        call(name, vec![tid.clone(), Expr::int4(at), Expr::null(part.sql_type().clone())])
    };
    let mut implied = Vec::new();
    match &wanted {
        Wanted::One(other) if has_same_types(key, key_of(other)) => {
            for (a, b) in key.iter().zip(key_of(other)) {
                implied.push(comparison(Comparison::Eq, a.clone(), b.clone())?);
            }
        }
        Wanted::One(other) => {
            for part in readable {
                let value = part_of("tid_key", other, part)?;
                implied.push(comparison(Comparison::Eq, part.0.clone(), value)?);
            }
            if key.is_empty() || implied.len() < key.len() {
                let [a, b] = [ctid, other].map(|tid| call("tid_place", vec![tid.clone()]));
                implied.push(comparison(Comparison::Eq, a?, b?)?);
            }
        }
        Wanted::AnyOf(array) => {
            // Lists for several columns would multiply.
            for part in readable.take(1) {
                let values = part_of("tid_keys", array, part)?;
                implied
                    .push(with_resolver(|r| r.any_all("=", part.0.clone(), values, false, None))?);
            }
        }
    }
    Ok(implied)
}

fn has_same_types(a: &[Expr], b: &[Expr]) -> bool {
    !a.is_empty() && a.iter().map(Expr::sql_type).eq(b.iter().map(Expr::sql_type))
}

/// The place from which `expr` is computed, if it is the `ctid` of a scan.
fn place_of(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::Call { func, args, .. } if func.def.name == "tid_with_version" => args.first(),
        _ => None,
    }
}

/// The key columns behind a `ctid`, if all its rows have the same.
fn key_of(ctid: &Expr) -> &[Expr] {
    match place_of(ctid) {
        Some(Expr::Call { func, args, .. }) if func.def.name == "tid_of_key" => args,
        _ => &[],
    }
}

fn call(name: &str, args: Vec<Expr>) -> Result<Expr> {
    with_resolver(|resolver| resolver.resolve_scalar(name, args, None))
}
