//! What one read asks of its table, in terms of keys.
//!
//! ```text
//! WHERE user_id = $1 AND total > $2 AND closed_at IS NULL ORDER BY created_at DESC
//!
//! equal [user_id, closed_at]   ranges [total]   order [created_at DESC]   predicates [closed_at IS NULL]
//! ```
//!
//! Calls of one statement differ in their literals, and the advisor knows those of one call. So no predicate has a literal, and a key
//! has one only where it names a part of a value, as in `doc ->> 'kind'`.

use catalog::{Catalog, Oid, TableDescriptor};
use datum::SqlType;
use datum::keywords::quote_identifier;
use expr::print::Printer;
use expr::{Comparison, EvalContext, Expr};
use plan::SortKey;
use plan::conditions::{reads, unlabelled};
use plan::keys::key_column;
use plan::optimize::AccessRequest;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Larger expressions are not indexed.
const KEY_NODES_MAX: usize = 32;
const KEY_BYTES_MAX: usize = 500;
/// So many branches of the ORs of one read get needs of their own.
const BRANCHES_MAX: usize = 8;
/// The functions and operators whose constant arguments say which part or form of a value is meant.
const SELECTORS: [&str; 15] = [
    "->",
    "->>",
    "#>",
    "#>>",
    "||",
    "date_part",
    "date_trunc",
    "extract",
    "left",
    "setweight",
    "split_part",
    "substr",
    "substring",
    "timezone",
    "to_tsvector",
];

/// A column or an expression that an index can have.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    /// As CREATE INDEX takes it.
    pub sql: String,
    /// The names of the columns that it reads.
    pub columns: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ordered {
    pub key: Key,
    pub descending: bool,
    pub nulls_first: bool,
}

/// How an inverted index would answer a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Search {
    Terms,
    Intervals,
    Trigrams,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Need {
    /// Each has one value.
    pub equal: BTreeSet<Key>,
    /// Each has one of a list of values.
    pub lists: BTreeSet<Key>,
    pub ranges: BTreeSet<Key>,
    /// Each is matched with a pattern.
    pub patterns: BTreeSet<Key>,
    pub searches: BTreeSet<(Search, Key)>,
    pub order: Vec<Ordered>,
    /// Conditions without a literal, each with the key that it tests.
    pub predicates: BTreeSet<(String, Key)>,
    /// The names of all columns that are read. `None`: the rows themselves are needed.
    pub read: Option<BTreeSet<String>>,
}

/// The need of the whole read, then one for each branch of an OR.
pub(crate) fn needs_of(
    request: AccessRequest<'_>,
    catalog: &Catalog,
    eval: &EvalContext<'_>,
) -> Vec<Need> {
    let reader = Reader { table: request.table, catalog, eval };
    let mut whole = Need::default();
    request.conjuncts.iter().for_each(|conjunct| reader.add(conjunct, &mut whole));
    let branches = request.conjuncts.iter().flat_map(|conjunct| match conjunct {
        Expr::Or(branches) => &branches[..],
        _ => &[],
    });
    let mut all = Vec::new();
    for branch in branches.take(BRANCHES_MAX) {
        let mut need = Need::default();
        branch.clone().into_conjuncts().iter().for_each(|term| reader.add(term, &mut need));
        // `tenant = $1 AND (a = $2 OR a = $3)`
        let equal = &need.equal | &whole.equal;
        all.extend([Need { equal, ..need.clone() }, need]);
    }
    whole.order = request.order.iter().map_while(|key| reader.ordered(key)).collect();
    whole.read = request.columns.map(|columns| {
        let tested = request.conjuncts.iter().flat_map(Expr::columns);
        reader.names(tested.chain(columns.iter().copied())).collect()
    });
    all.insert(0, whole);
    all
}

struct Reader<'a> {
    table: &'a TableDescriptor,
    catalog: &'a Catalog,
    eval: &'a EvalContext<'a>,
}

impl Reader<'_> {
    fn add(&self, condition: &Expr, need: &mut Need) {
        match condition {
            Expr::Column { .. } => self.add_test(condition, "", "", need),
            Expr::Not(arg) if key_column(arg).is_some() => self.add_test(arg, "NOT ", "", need),
            Expr::IsNull { arg, negated: false } => self.add_test(arg, "", " IS NULL", need),
            Expr::IsNull { arg, negated: true } => {
                let is_nullable = key_column(arg)
                    .and_then(|at| self.table.columns.get(at))
                    .is_some_and(|column| !column.not_null);
                if let Some(key) = self.key(arg).filter(|_| is_nullable) {
                    need.predicates.insert((format!("{} IS NOT NULL", key.sql), key));
                }
            }
            Expr::InList { arg, list, negated: false, .. }
                if list.iter().all(|item| self.is_value(item)) =>
            {
                need.lists.extend(self.key(arg));
            }
            Expr::AnyAll { op, left, array, all: false } if self.is_value(array) => {
                match op.def.name {
                    "=" => need.lists.extend(self.key(left)),
                    operator => self.add_operator(operator, left, need),
                }
            }
            Expr::RowCompare { op, pairs } => {
                let compared = if *op == Comparison::Eq { pairs.len() } else { 1 };
                for pair in pairs.iter().take(compared) {
                    self.add_comparison(*op, &pair.left, &pair.right, need);
                }
            }
            _ if let Some((op, a, b, _)) = condition.as_collated_comparison() => {
                self.add_comparison(op, a, b, need);
            }
            Expr::Call { func, args, .. } if let [a, b] = &args[..] => {
                if let Some(subject) = self.subject(a, b) {
                    self.add_operator(func.def.name, subject, need);
                }
            }
            _ => {}
        }
    }

    /// A condition without a literal that fixes the value of `subject`.
    fn add_test(&self, subject: &Expr, before: &str, after: &str, need: &mut Need) {
        let Some(key) = self.key(subject) else { return };
        need.predicates.insert((format!("{before}{}{after}", key.sql), key.clone()));
        need.equal.insert(key);
    }

    fn add_comparison(&self, op: Comparison, a: &Expr, b: &Expr, need: &mut Need) {
        let key = self.subject(a, b).and_then(|subject| self.key(subject));
        match op {
            Comparison::Eq => need.equal.extend(key),
            Comparison::Ne => {}
            Comparison::Lt | Comparison::Le | Comparison::Gt | Comparison::Ge => {
                need.ranges.extend(key);
            }
        }
    }

    fn add_operator(&self, operator: &str, subject: &Expr, need: &mut Need) {
        use SqlType::{Cidr, Inet, Multirange, Range};
        let Some(key) = self.key(subject) else { return };
        if matches!(operator, "~~" | "~" | "^@" | "starts_with") {
            need.patterns.insert(key.clone());
        }
        let search = match (operator, subject.sql_type()) {
            ("~~" | "~~*" | "~" | "~*" | "%" | "%>" | "<%" | "%>>" | "<<%", _) => Search::Trigrams,
            (_, Range(_) | Multirange(_) | Inet | Cidr) => Search::Intervals,
            ("@>" | "<@" | "&&" | "?" | "?|" | "?&" | "@?" | "@@", _) => Search::Terms,
            _ => return,
        };
        if matches!(subject.sql_type(), Inet | Cidr) {
            // An ordered index finds the addresses of a subnet.
            need.ranges.insert(key.clone());
        }
        let key = match (search, subject.sql_type()) {
            (Search::Intervals, Inet | Cidr) => Key { sql: format!("{} inet_ops", key.sql), ..key },
            _ => key,
        };
        need.searches.insert((search, key));
    }

    /// The operand that reads the table, if the other one is a value.
    fn subject<'e>(&self, a: &'e Expr, b: &'e Expr) -> Option<&'e Expr> {
        match (self.is_value(a), self.is_value(b)) {
            (false, true) => Some(a),
            (true, false) => Some(b),
            _ => None,
        }
    }

    /// Whether it is the same for all rows of one scan.
    fn is_value(&self, expr: &Expr) -> bool {
        !expr.is_volatile() && !reads(expr, |at| at < self.table.first_expression())
    }

    fn ordered(&self, sort: &SortKey) -> Option<Ordered> {
        let key = self.key(&sort.expr)?;
        Some(Ordered { key, descending: sort.descending, nulls_first: sort.nulls_first })
    }

    fn names(&self, ordinals: impl Iterator<Item = usize>) -> impl Iterator<Item = String> {
        ordinals.filter_map(|at| Some(self.table.columns.get(at)?.name.clone()))
    }

    fn key(&self, expr: &Expr) -> Option<Key> {
        let expr = unlabelled(expr.sorted_value().0);
        if let Some(ordinal) = key_column(expr) {
            let name = &self.table.columns.get(ordinal)?.name;
            return Some(Key { sql: quote_identifier(name).into(), columns: vec![name.clone()] });
        }
        if expr.size() > KEY_NODES_MAX
            || expr.columns().is_empty()
            || !self.is_indexable(expr, false)
        {
            return None;
        }
        let mut expr = expr.clone();
        expr.transform(&mut |part| {
            if let Expr::Param { .. } = part
                && let Ok(value) = part.eval(&[], self.eval)
            {
                *part = Expr::Const(value, part.ty().clone());
            }
        });
        if expr.any(&mut |part| matches!(part, Expr::Param { .. })) {
            return None;
        }
        let names = self.table.columns.iter().map(|own| Arc::from(quote_identifier(&own.name)));
        let printer = Printer { ctx: *self.eval, columns: &Vec::from_iter(names), variables: &[] };
        let sql = format!("({})", printer.print(&expr));
        let columns = self.names(expr.columns().into_iter()).collect();
        (sql.len() <= KEY_BYTES_MAX).then_some(Key { sql, columns })
    }

    /// CREATE INDEX checks the rest, such as volatility. `may_be_constant`: it is an argument that selects.
    fn is_indexable(&self, expr: &Expr, may_be_constant: bool) -> bool {
        let selects = match expr {
            Expr::Const(..) | Expr::Param { .. } => return may_be_constant,
            Expr::Column { index, .. } => return *index < self.table.columns.len(),
            Expr::Call { func, .. } => match &func.routine {
                Some(routine) if !owner_trusts(self.table, routine.oid, self.catalog) => {
                    return false;
                }
                Some(_) => false,
                None => SELECTORS.contains(&func.def.name),
            },
            Expr::Cast { cast, .. } if !cast.checks_domain() => may_be_constant,
            Expr::Coalesce { .. } | Expr::Subscript { .. } => true,
            Expr::Field { .. } => false,
            _ => return false,
        };
        expr.children().into_iter().all(|operand| self.is_indexable(operand, selects))
    }
}

/// An index runs its functions as the table's owner. Any role could otherwise get its own function into advice for that owner.
pub(crate) fn owner_trusts(table: &TableDescriptor, routine: Oid, catalog: &Catalog) -> bool {
    catalog.routine(routine).is_some_and(|routine| {
        routine.owner == table.owner
            || catalog.role(routine.owner).is_some_and(|role| role.superuser)
    })
}
