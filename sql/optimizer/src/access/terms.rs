//! What conditions say about one column of a table, in the words of a [`KeyRange`](plan::KeyRange).
//!
//! Columns below [`FOREIGN`] are the table's, by ordinal. Higher ones are values from elsewhere: the left row of a
//! lookup join, or an outer query.

use super::implied::{as_subnet_test, caseless_prefix, subnet_bounds};
use crate::conditions::asserted;
use catalog::TableDescriptor;
use datum::{Collator, SqlType, TextOrder};
use expr::{Comparison, Expr};
use plan::keys::{Match, is_plain_text, key_column, match_of};
use plan::{KeyBound, KeyPart, PatternKind};

pub(crate) const FOREIGN: usize = 1 << 24;

/// Part of a key range, and the conjunct that it comes from.
pub(super) struct Term<T> {
    pub value: T,
    pub conjunct: usize,
    /// The range holds the conjunct's rows and no others, so the conjunct need not be tested.
    pub is_exact: bool,
}

#[derive(Default)]
pub(super) struct Terms {
    pub part: Option<Term<KeyPart>>,
    pub bounds: Vec<Term<KeyBound>>,
}

/// The terms for the column `ordinal`. `following`: the index's next columns that have its direction.
/// `collators`: what orders each of these columns in the index. Only conditions in that order bound it.
pub(super) fn terms(
    table: &TableDescriptor,
    ordinal: usize,
    following: &[usize],
    collators: &[Option<&Collator>],
    conjuncts: &[Expr],
) -> Terms {
    let mut finder = Finder { table, ordinal, following, collators, terms: Terms::default() };
    for (at, conjunct) in conjuncts.iter().enumerate() {
        finder.add(conjunct, at, true);
    }
    finder.terms
}

struct Finder<'a> {
    table: &'a TableDescriptor,
    ordinal: usize,
    following: &'a [usize],
    collators: &'a [Option<&'a Collator>],
    terms: Terms,
}

impl Finder<'_> {
    fn add(&mut self, condition: &Expr, at: usize, is_exact: bool) {
        let collator = self.collators.first().copied().flatten();
        let Some(condition) = super::keyed::for_key(condition, collator) else { return };
        let condition: &Expr = &condition;
        match condition {
            Expr::And(all) => all.iter().for_each(|term| self.add(term, at, false)),
            Expr::Or(branches) => self.add_or(branches, at, is_exact),
            _ if let Some(inner) = asserted(condition) => self.add(inner, at, is_exact),
            Expr::Column { .. } if self.is_column(condition) => {
                self.part(KeyPart::Equal(Expr::bool(true)), at, is_exact);
            }
            Expr::Not(arg) if self.is_column(arg) => {
                self.part(KeyPart::Equal(Expr::bool(false)), at, is_exact);
            }
            Expr::IsNull { arg, negated } if self.is_column(arg) => {
                // For a composite value it tests the fields, but a key is NULL only if the value is.
                let is_scalar = !self.ty().is_record();
                if *negated {
                    self.bound(KeyBound::NotNull, at, is_exact && is_scalar);
                } else if is_scalar {
                    self.part(KeyPart::IsNull, at, is_exact);
                }
            }
            Expr::InList { equal, arg, list, negated: false, .. }
                if equal.def.name == "="
                    && self.is_column(arg)
                    && list.iter().all(|item| self.matches(item) == Some(Match::Exact)) =>
            {
                self.part(KeyPart::OneOf(list.clone()), at, is_exact);
            }
            Expr::AnyAll { op, left, array, all: false }
                if op.def.name == "=" && self.is_column(left) && is_free(array) =>
            {
                let element = array.sql_type().element_type();
                if element.and_then(|ty| match_of(&ty, self.ty())) == Some(Match::Exact) {
                    self.part(KeyPart::AnyOf((**array).clone()), at, is_exact);
                }
            }
            Expr::RowCompare { op: Comparison::Eq, pairs } => {
                for pair in pairs {
                    self.add_comparison(Comparison::Eq, &pair.left, &pair.right, at, false);
                }
            }
            Expr::RowCompare { op, pairs } if *op != Comparison::Ne => {
                let in_order = pairs.iter().enumerate().take_while(|(at, pair)| {
                    self.is_in_order(*at, pair.less.as_ref().and_then(|less| less.order.as_ref()))
                });
                let sides = pairs[..in_order.count()].iter().map(|pair| (&pair.left, &pair.right));
                self.add_row(*op, sides.clone(), at);
                self.add_row(op.swapped(), sides.map(|(left, right)| (right, left)), at);
            }
            _ => {
                if let Some((op, left, right, order)) = condition.as_collated_comparison() {
                    if op == Comparison::Eq || self.is_in_order(0, order) {
                        self.add_comparison(op, left, right, at, is_exact);
                    }
                } else if let Some((kind, text, pattern)) = as_pattern(condition)
                    && self.is_column(text)
                    && is_plain_text(self.ty())
                    && self.is_in_order(0, None)
                    && is_free(pattern)
                {
                    self.bound(KeyBound::Prefix(kind, pattern.clone()), at, false);
                } else if let Some((text, bound)) = caseless_prefix(condition)
                    && self.is_column(text)
                    && is_plain_text(self.ty())
                    && self.is_in_order(0, None)
                {
                    self.bound(bound, at, false);
                } else if let Some((inner, outer)) = as_subnet_test(condition)
                    && self.is_column(inner)
                    && is_free(outer)
                {
                    for bound in subnet_bounds(outer).into_iter().flatten() {
                        self.bound(bound, at, false);
                    }
                }
            }
        }
    }

    fn add_comparison(&mut self, op: Comparison, a: &Expr, b: &Expr, at: usize, is_exact: bool) {
        let (op, value) = match (self.is_column(a), self.is_column(b)) {
            (true, false) => (op, b),
            (false, true) => (op.swapped(), a),
            _ => return,
        };
        let Some(matched) = self.matches(value) else { return };
        match (op, matched) {
            (Comparison::Ne, _) => {}
            (Comparison::Eq, Match::Exact) => {
                self.part(KeyPart::Equal(value.clone()), at, is_exact)
            }
            (_, _) => {
                let is_exact = is_exact && matched == Match::Exact;
                self.bound(KeyBound::Compare(op, value.clone()), at, is_exact);
            }
        }
    }

    fn add_row<'e>(
        &mut self,
        op: Comparison,
        sides: impl Iterator<Item = (&'e Expr, &'e Expr)>,
        at: usize,
    ) {
        let ordinals = std::iter::once(&self.ordinal).chain(self.following);
        let values = sides.zip(ordinals).map_while(|((column, value), ordinal)| {
            let ty = &self.table.columns.get(*ordinal)?.ty.ty;
            let fits = key_column(column) == Some(*ordinal)
                && is_free(value)
                && match_of(value.sql_type(), ty).is_some();
            fits.then(|| value.clone())
        });
        let values: Vec<Expr> = values.collect();
        if !values.is_empty() {
            self.bound(KeyBound::Row(op, values), at, false);
        }
    }

    /// What every branch says: `a = 1 OR a = 2`, or `a > $1 OR (a = $1 AND b > $2)`.
    fn add_or(&mut self, branches: &[Expr], at: usize, is_exact: bool) {
        let mut each = Vec::new();
        for branch in branches {
            let mut finder = Finder { terms: Terms::default(), ..*self };
            finder.add(branch, at, true);
            if finder.terms.part.is_none() && finder.terms.bounds.is_empty() {
                return;
            }
            each.push(finder.terms);
        }
        if let Some(values) = each.iter().map(Terms::values).collect::<Option<Vec<_>>>() {
            let all_exact = each.iter().flat_map(|terms| &terms.part).all(|part| part.is_exact);
            return self.part(KeyPart::OneOf(values.concat()), at, is_exact && all_exact);
        }
        let Some(first) = each.first() else { return };
        for (_, value) in first.comparisons() {
            for (op, strict) in [(Comparison::Ge, Comparison::Gt), (Comparison::Le, Comparison::Lt)]
            {
                let says_it = |terms: &Terms| {
                    let mut own = terms.comparisons();
                    own.any(|(own, other)| {
                        [op, strict, Comparison::Eq].contains(&own) && other == value
                    })
                };
                if each.iter().all(says_it) {
                    self.bound(KeyBound::Compare(op, value.clone()), at, false);
                }
            }
        }
    }

    /// Of several, the one with the fewest values counts.
    fn part(&mut self, value: KeyPart, conjunct: usize, is_exact: bool) {
        if self.terms.part.as_ref().is_none_or(|known| value.count() < known.value.count()) {
            self.terms.part = Some(Term { value, conjunct, is_exact });
        }
    }

    fn bound(&mut self, value: KeyBound, conjunct: usize, is_exact: bool) {
        self.terms.bounds.push(Term { value, conjunct, is_exact });
    }

    /// Whether the index has this order in the column so far after this one.
    fn is_in_order(&self, after: usize, order: Option<&TextOrder>) -> bool {
        is_ordered_by(self.collators.get(after).copied().flatten(), order)
    }

    fn is_column(&self, expr: &Expr) -> bool {
        key_column(expr) == Some(self.ordinal)
    }

    fn ty(&self) -> &SqlType {
        // The hidden row id follows the columns.
        self.table.columns.get(self.ordinal).map_or(&SqlType::Int8, |column| &column.ty.ty)
    }

    fn matches(&self, value: &Expr) -> Option<Match> {
        match_of(value.sql_type(), self.ty()).filter(|_| is_free(value))
    }
}

impl Terms {
    /// All the values that the column can have, if they are listed.
    fn values(&self) -> Option<&[Expr]> {
        match &self.part.as_ref()?.value {
            KeyPart::Equal(value) => Some(std::slice::from_ref(value)),
            KeyPart::OneOf(values) => Some(values),
            KeyPart::AnyOf(_) | KeyPart::IsNull | KeyPart::Skip(_) => None,
        }
    }

    fn comparisons(&self) -> impl Iterator<Item = (Comparison, &Expr)> {
        let equal = self.part.iter().filter_map(|part| match &part.value {
            KeyPart::Equal(value) => Some((Comparison::Eq, value)),
            KeyPart::OneOf(_) | KeyPart::AnyOf(_) | KeyPart::IsNull | KeyPart::Skip(_) => None,
        });
        equal.chain(self.bounds.iter().filter_map(|bound| match &bound.value {
            KeyBound::Compare(op, value) => Some((*op, value)),
            KeyBound::Row(..) | KeyBound::Prefix(..) | KeyBound::NotNull => None,
        }))
    }
}

/// Whether keys with this collator are in `order`.
pub(crate) fn is_ordered_by(collator: Option<&Collator>, order: Option<&TextOrder>) -> bool {
    order.map(TextOrder::collator) == collator.map(Some)
}

/// `text LIKE pattern` and its kin.
pub(crate) fn as_pattern(condition: &Expr) -> Option<(PatternKind, &Expr, &Expr)> {
    let Expr::Call { func, args, .. } = condition else { return None };
    let kind = match func.def.name {
        _ if func.routine.is_some() => return None,
        "~~" => PatternKind::Like,
        "~" => PatternKind::Regex,
        "^@" | "starts_with" => PatternKind::Literal,
        _ => return None,
    };
    match args.as_slice() {
        [text, pattern] if is_plain_text(pattern.sql_type()) => Some((kind, text, pattern)),
        _ => None,
    }
}

/// The same for every row of one scan.
pub(super) fn is_free(expr: &Expr) -> bool {
    !expr.is_volatile()
        && !expr.any(&mut |part| matches!(part, Expr::Column { index, .. } if *index < FOREIGN))
}
