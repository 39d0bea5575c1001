//! The steps of a path: keys, subscripts, wildcards and filters.

use super::{Evaluator, Found, Item, Outcome, Scope, data_error, methods, single_number};
use datum::Jsonb;
use datum::jsonpath::{LEVEL_LAST, Method, Node, Step};
use expr::work::STEP;
use metering::Metered;
use sql_error::sqlstate;

impl<'a> Evaluator<'_, 'a> {
    /// Applies the steps to an item, and collects what the last one yields.
    pub(super) fn steps(
        &mut self,
        item: Item<'a>,
        steps: &'a [Step],
        scope: Scope<'_, 'a>,
        found: &mut Found<'a>,
    ) -> Outcome {
        let Some((step, rest)) = steps.split_first() else { return found.push(item) };
        if self.is_lax && item.array_length().is_some() && unwraps_arrays(step) {
            return item.children().try_for_each(|part| self.step(part, step, rest, scope, found));
        }
        self.step(item, step, rest, scope, found)
    }

    fn step(
        &mut self,
        item: Item<'a>,
        step: &'a Step,
        rest: &'a [Step],
        scope: Scope<'_, 'a>,
        found: &mut Found<'a>,
    ) -> Outcome {
        let scope = self.enter(scope)?;
        let is_object = matches!(item.json(), Some(Jsonb::Object(_)));
        let is_array = item.array_length().is_some();
        let next = match step {
            Step::Key(key) if is_object => item.part(|json| match json {
                Jsonb::Object(object) => object.get(key),
                _ => None,
            }),
            Step::AnyKey if is_object => return self.each_child(&item, rest, scope, found),
            Step::AnyElement if is_array => return self.each_child(&item, rest, scope, found),
            Step::AnyElement if self.is_lax => Some(item),
            Step::Subscripts(subscripts) if is_array || self.is_lax => {
                return self.subscripts(&item, subscripts, rest, scope, found);
            }
            Step::Method(Method::Size) if !is_array && !self.is_lax => None,
            Step::Key(_) | Step::AnyKey | Step::AnyElement | Step::Subscripts(_) => None,
            Step::Descendants { first, last } => {
                return self.descendants(item, (*first, *last), rest, scope, found);
            }
            Step::Filter(predicate) => {
                let passes = self.predicate(predicate, Scope { current: Some(&item), ..scope })?;
                return if passes == Some(true) {
                    self.steps(item, rest, scope, found)
                } else {
                    Ok(())
                };
            }
            Step::Method(method) => {
                let mut results = self.method(*method, &item)?.into_iter().map(Item::owned);
                return results.try_for_each(|result| self.steps(result, rest, scope, found));
            }
            Step::Datetime(template) => Some(self.datetime(&item, template.as_deref())?),
            Step::Convert(method, arguments) => Some(self.convert(*method, arguments, &item)?),
        };
        match next {
            Some(next) => self.steps(next, rest, scope, found),
            None if scope.ignores_missing => Ok(()),
            None => Err(missing(step, is_object)),
        }
    }

    fn each_child(
        &mut self,
        item: &Item<'a>,
        rest: &'a [Step],
        scope: Scope<'_, 'a>,
        found: &mut Found<'a>,
    ) -> Outcome {
        item.children().try_for_each(|child| {
            self.query.call.ctx.charge(STEP)?;
            self.steps(child, rest, scope, found)
        })
    }

    fn subscripts(
        &mut self,
        item: &Item<'a>,
        subscripts: &'a [(Node, Option<Node>)],
        rest: &'a [Step],
        scope: Scope<'_, 'a>,
        found: &mut Found<'a>,
    ) -> Outcome {
        let last_index = item.array_length().unwrap_or(1).cast_signed() as i64 - 1;
        let scope = Scope { last_index, ..scope };
        for (from, to) in subscripts {
            let from = self.index(from, scope)?;
            let to = to.as_ref().map_or(Ok(from), |to| self.index(to, scope))?;
            if !scope.ignores_missing && (from < 0 || from > to || to > last_index) {
                return Err(data_error(
                    sqlstate::INVALID_SQL_JSON_SUBSCRIPT,
                    "jsonpath array subscript is out of bounds",
                ));
            }
            for at in (from.max(0)..=to.min(last_index)).filter_map(|at| at.try_into().ok()) {
                self.query.call.ctx.charge(STEP)?;
                let element = item.array_length().and_then(|_| item.child(at));
                self.steps(element.unwrap_or_else(|| item.clone()), rest, scope, found)?;
            }
        }
        Ok(())
    }

    fn index(&mut self, node: &'a Node, scope: Scope<'_, 'a>) -> Outcome<i64> {
        let invalid = |what: &str| {
            data_error(
                sqlstate::INVALID_SQL_JSON_SUBSCRIPT,
                format!("jsonpath array subscript is {what}"),
            )
        };
        let mut found = Found::default();
        self.node(node, scope, &mut found)?;
        let number =
            single_number(&found.items).ok_or_else(|| invalid("not a single numeric value"))?;
        number.trunc(0).to_i32().map(i64::from).map_err(|_| invalid("out of integer range"))
    }

    /// `.**`, in document order. The item itself is at level 0, and `{last}` selects the scalars below it.
    fn descendants(
        &mut self,
        item: Item<'a>,
        (first, last): (u32, u32),
        rest: &'a [Step],
        scope: Scope<'_, 'a>,
        found: &mut Found<'a>,
    ) -> Outcome {
        let scope = Scope { ignores_missing: true, ..scope };
        let mut pending = vec![(item, 0)];
        while let Some((item, level)) = pending.pop() {
            self.query.call.ctx.charge(STEP)?;
            if level < last {
                let siblings = pending.len();
                pending.extend(item.children().map(|child| (child, level + 1)).metered());
                pending[siblings..].reverse();
            }
            let is_leaf = !matches!(item.json(), Some(Jsonb::Array(_) | Jsonb::Object(_)));
            if level >= first || (first.min(last) == LEVEL_LAST && level > 0 && is_leaf) {
                self.steps(item, rest, scope, found)?;
            }
        }
        Ok(())
    }
}

/// Whether lax mode applies the step to the elements of an array instead of to the array.
fn unwraps_arrays(step: &Step) -> bool {
    match step {
        Step::Key(_) | Step::AnyKey | Step::Filter(_) => true,
        Step::Datetime(_) | Step::Convert(..) => true,
        Step::Method(method) => !matches!(method, Method::Type | Method::Size),
        Step::AnyElement | Step::Subscripts(_) | Step::Descendants { .. } => false,
    }
}

/// The error of strict mode for a step that finds nothing.
fn missing(step: &Step, is_object: bool) -> super::Stop {
    let (sqlstate, accessor, needed) = match step {
        Step::Key(key) if is_object => {
            return data_error(
                sqlstate::SQL_JSON_MEMBER_NOT_FOUND,
                format!("JSON object does not contain key \"{key}\""),
            );
        }
        Step::Method(method) => {
            return methods::not_applicable(
                sqlstate::SQL_JSON_ARRAY_NOT_FOUND,
                method.text(),
                "an array",
            );
        }
        Step::Key(_) => (sqlstate::SQL_JSON_MEMBER_NOT_FOUND, "member", "object"),
        Step::AnyKey => (sqlstate::SQL_JSON_OBJECT_NOT_FOUND, "wildcard member", "object"),
        Step::AnyElement => (sqlstate::SQL_JSON_ARRAY_NOT_FOUND, "wildcard array", "array"),
        _ => (sqlstate::SQL_JSON_ARRAY_NOT_FOUND, "array", "array"),
    };
    data_error(sqlstate, format!("jsonpath {accessor} accessor can only be applied to an {needed}"))
}
