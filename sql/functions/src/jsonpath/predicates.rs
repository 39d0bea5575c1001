//! Predicates of a path, in three-valued logic: `None` is unknown.

use super::{Evaluator, Item, Outcome, Scope, Stop};
use crate::regex::{Flags, Search};
use datum::jsonpath::{Comparison, Node, Predicate};
use datum::{JsonPath, Jsonb, SqlType};
use expr::work::STEP;
use expr::{BoundFunction, EvalContext, FuncRef, Invocation, Result, registry};

impl<'a> Evaluator<'_, 'a> {
    pub(super) fn predicate(
        &mut self,
        predicate: &'a Predicate,
        scope: Scope<'_, 'a>,
    ) -> Result<Option<bool>> {
        let scope = self.enter(scope)?;
        match self.test(predicate, scope) {
            Ok(truth) => Ok(truth),
            Err(Stop::Data(_) | Stop::Satisfied) => Ok(None),
            Err(Stop::Fatal(error)) => Err(error),
        }
    }

    fn test(&mut self, predicate: &'a Predicate, scope: Scope<'_, 'a>) -> Outcome<Option<bool>> {
        Ok(match predicate {
            Predicate::And(terms) => self.junction(terms, false, scope)?,
            Predicate::Or(terms) => self.junction(terms, true, scope)?,
            Predicate::Not(negated) => self.predicate(negated, scope)?.map(|truth| !truth),
            Predicate::IsUnknown(tested) => Some(self.predicate(tested, scope)?.is_none()),
            Predicate::Exists(path) => Some(self.exists(path, scope)?),
            Predicate::Compare(operator, left, right) => {
                let (left, right) = (self.operand(left, scope)?, self.operand(right, scope)?);
                let pairs = left.iter().flat_map(|a| right.iter().map(move |b| (a, b)));
                self.any(pairs.map(|(a, b)| self.compare(*operator, a, b)))?
            }
            Predicate::StartsWith(texts, prefix) => self.starts_with(texts, prefix, scope)?,
            Predicate::LikeRegex { text, pattern, flags } => {
                let (texts, flags) = (self.operand(text, scope)?, regex_flags(flags));
                let matches =
                    |text| Search::new(text, pattern, flags, &self.query.call)?.is_match();
                self.any(texts.iter().map(|item| item.string().map(matches).transpose()))?
            }
        })
    }

    /// AND or OR: the first term that is `decisive` ends it.
    fn junction(
        &mut self,
        terms: &'a [Predicate],
        decisive: bool,
        scope: Scope<'_, 'a>,
    ) -> Result<Option<bool>> {
        let mut truth = Some(!decisive);
        for term in terms {
            match self.predicate(term, scope)? {
                Some(own) if own == decisive => return Ok(Some(decisive)),
                Some(_) => {}
                None => truth = None,
            }
        }
        Ok(truth)
    }

    /// Whether a test holds for any item. In lax mode true outweighs unknown; in strict mode, the reverse.
    fn any(&self, tests: impl Iterator<Item = Result<Option<bool>>>) -> Result<Option<bool>> {
        let decisive = self.is_lax.then_some(true);
        let mut truth = Some(false);
        for test in tests {
            self.query.call.ctx.charge(STEP)?;
            match test? {
                own if own == decisive => return Ok(decisive),
                Some(false) => {}
                own => truth = own,
            }
        }
        Ok(truth)
    }

    fn starts_with(
        &mut self,
        texts: &'a Node,
        prefix: &'a Node,
        scope: Scope<'_, 'a>,
    ) -> Outcome<Option<bool>> {
        let texts = self.operand(texts, scope)?;
        let mut found = super::Found::default();
        self.node(prefix, scope, &mut found)?;
        let prefix = found.items.first().and_then(Item::string);
        let test = |item: &Item<'_>| item.string().zip(prefix).map(|(a, b)| a.starts_with(b));
        Ok(self.any(texts.iter().map(test).map(Ok))?)
    }

    /// Arrays, objects and items of different types do not compare, except that null differs from all else.
    fn compare(&self, operator: Comparison, a: &Item<'_>, b: &Item<'_>) -> Result<Option<bool>> {
        let order = match (a.json(), b.json()) {
            (Some(Jsonb::Null), Some(Jsonb::Null)) => Some(std::cmp::Ordering::Equal),
            (Some(Jsonb::Null), _) | (_, Some(Jsonb::Null)) => {
                return Ok(Some(operator == Comparison::NotEqual));
            }
            (Some(Jsonb::Bool(a)), Some(Jsonb::Bool(b))) => Some(a.cmp(b)),
            (Some(Jsonb::Number(a)), Some(Jsonb::Number(b))) => Some(a.cmp(b)),
            (Some(Jsonb::String(a)), Some(Jsonb::String(b))) => {
                self.query.call.ctx.charge(a.len().min(b.len()))?;
                Some(a.cmp(b))
            }
            _ => match (a, b) {
                (Item::Datetime(a, _), Item::Datetime(b, _)) => self.compare_datetimes(a, b)?,
                _ => None,
            },
        };
        Ok(order.map(|order| match operator {
            Comparison::Equal => order.is_eq(),
            Comparison::NotEqual => order.is_ne(),
            Comparison::Less => order.is_lt(),
            Comparison::LessOrEqual => order.is_le(),
            Comparison::Greater => order.is_gt(),
            Comparison::GreaterOrEqual => order.is_ge(),
        }))
    }
}

/// Compiles the patterns of a path as `@?` would.
///
/// # Errors
/// 2201B for an invalid pattern.
pub(crate) fn check_patterns(path: &JsonPath, ctx: &EvalContext<'_>) -> Result<()> {
    let bound = BoundFunction {
        def: FuncRef(&registry::operators("@?")[0]),
        arg_types: Vec::new(),
        order: None,
        ctype: expr::Ctype::default(),
        ty: SqlType::Bool.into(),
        result_shape: None,
        routine: None,
        steps: None,
        search_definitions: Vec::new(),
        variadic_array: false,
        gives_released_result: false,
        columns: Vec::new(),
    };
    path.patterns.iter().try_for_each(|(pattern, flags)| {
        ctx.charge(pattern.len() * STEP)?;
        Search::new("", pattern, regex_flags(flags), &Invocation { ctx, bound: &bound }).map(drop)
    })
}

/// The flags of XQuery, in which a dot matches no newline unless `s` is given.
fn regex_flags(letters: &str) -> Flags {
    Flags {
        ignore_case: letters.contains('i'),
        newline_dot: !letters.contains('s'),
        newline_anchor: letters.contains('m'),
        literal: letters.contains('q'),
        ..Flags::default()
    }
}
