//! The conditions of a scan that can be tested on a row's stored bytes, without decoding it.
//!
//! They compare a column with a constant, a list, a LIKE pattern or another column, and may be joined by AND and OR. A field of a
//! jsonb column can stand for a column. They cannot fail, and they are plain data, so a scan can take them to a range on another node as its [`Pushdown`].

mod json_field;
mod like;

pub use like::Like;

use crate::table_code::TableCode;
use bytes::Bytes;
use catalog::rows::{RowView, Slot};
use core_domain::Pushdown;
use datum::{Datum, SqlType, codec, stored_jsonb};
use expr::{Comparison, EvalContext, Expr};
use plan::access::spans::{Fit, fit};
use plan::keys::{compares_exactly, key_column};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;

/// Deeper or larger conditions are left to the general evaluator, which hears cancel requests.
const DEPTH_MAX: usize = 4;
const BRANCHES_MAX: usize = 32;

#[derive(Default, Serialize, Deserialize)]
pub struct StoredFilter {
    tests: Vec<Test>,
    /// The slots that the reader needs, ascending; `None` for all.
    slots: Option<Vec<usize>>,
}

/// Holds exactly where its condition is true. A slot is a column's place in the stored row.
#[derive(Serialize, Deserialize)]
pub enum Test {
    All(Vec<Test>),
    Any(Vec<Test>),
    Null {
        slot: usize,
        negated: bool,
    },
    /// An inclusive range of a type that is stored as an integer.
    Between {
        slot: usize,
        low: i64,
        high: i64,
    },
    Compare {
        slot: usize,
        order: Order,
        accepts: Accepts,
        payload: Vec<u8>,
    },
    Columns {
        slots: [usize; 2],
        order: Order,
        accepts: Accepts,
    },
    /// `payloads` ascend.
    In {
        slot: usize,
        order: Order,
        payloads: Vec<Vec<u8>>,
        negated: bool,
    },
    Like {
        slot: usize,
        pattern: Like,
        negated: bool,
    },
    /// A test of the text that `->>` gives at the end of `path`.
    JsonField {
        slot: usize,
        path: Vec<String>,
        test: Box<Test>,
    },
}

/// How the payloads of a type compare.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    Integer,
    Bytes,
    /// Trailing spaces do not count.
    Padded,
    Numeric,
}

/// Whether less, equal and greater pass.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Accepts(pub [bool; 3]);

impl StoredFilter {
    /// Splits `filter`, which is over the table's row, into what can be tested on stored bytes and the rest.
    ///
    /// With `ordinals`, a range on another node may leave out all columns but those and the filter's.
    pub fn split(
        filter: Option<&Expr>,
        ordinals: Option<&[usize]>,
        code: &TableCode,
        eval: &EvalContext<'_>,
    ) -> (Self, Option<Expr>) {
        let compiler = Compiler { code, eval, field: None };
        let conjuncts = match filter {
            Some(Expr::And(all)) => all.as_slice(),
            other => other.map_or(&[][..], std::slice::from_ref),
        };
        let (mut tests, mut rest, mut is_after_volatile) = (Vec::new(), Vec::new(), false);
        for conjunct in conjuncts {
            // A volatile condition must still see the rows that later ones remove.
            let may_move = !is_after_volatile && tests.len() < BRANCHES_MAX;
            match may_move.then(|| compiler.test(conjunct, 0)).flatten() {
                Some(test) => tests.push(test),
                None => {
                    is_after_volatile |= conjunct.is_volatile();
                    rest.push(conjunct.clone());
                }
            }
        }
        // A part of a row has no `xmin`.
        let slots = ordinals.filter(|_| !code.table.has_xmin()).map(|ordinals| {
            let all = ordinals.iter().copied().chain(filter.into_iter().flat_map(Expr::columns));
            let stored = all.filter(|ordinal| *ordinal < code.width());
            let mut slots: Vec<usize> = stored.map(|ordinal| code.slot(ordinal)).collect();
            slots.sort_unstable();
            slots
        });
        (Self { tests, slots }, (!rest.is_empty()).then(|| Expr::conjunction(rest)))
    }

    /// As [`core_domain::PushdownDecoder`].
    #[inline]
    pub fn decode(bytes: &[u8]) -> Option<Box<dyn Pushdown>> {
        Some(Box::new(postcard::from_bytes::<Self>(bytes).ok()?))
    }

    /// A row passes if all of them hold.
    #[inline]
    pub fn tests(&self) -> &[Test] {
        &self.tests
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.tests.is_empty()
    }

    /// `None` if the row is damaged. An external value passes every comparison, so its reader must test the whole condition.
    #[inline]
    pub fn holds(&self, row: &RowView<'_>) -> Option<bool> {
        all_hold(&self.tests, row)
    }
}

impl Pushdown for StoredFilter {
    fn encode(&self) -> Bytes {
        // A range ignores a pushdown that it cannot decode.
        postcard::to_vec(self).unwrap_or_default().into()
    }

    fn apply(&self, value: &[u8], out: &mut Vec<u8>) -> bool {
        let row = RowView::new(value).ok();
        match (row.as_ref().and_then(|row| self.holds(row)), row, &self.slots) {
            (Some(false), ..) => return false,
            (Some(true), Some(row), Some(slots)) if row.project(slots, out).is_ok() => {}
            // A damaged row is sent whole, so that its reader reports it.
            _ => {
                out.clear();
                out.extend_from_slice(value);
            }
        }
        true
    }
}

fn all_hold(tests: &[Test], row: &RowView<'_>) -> Option<bool> {
    for test in tests {
        if !test.holds(row)? {
            return Some(false);
        }
    }
    Some(true)
}

impl Test {
    fn holds(&self, row: &RowView<'_>) -> Option<bool> {
        if row.has_externals() && self.compared_slots().iter().any(|slot| row.is_external(*slot)) {
            return Some(true);
        }
        // Tests are made only for columns that older rows read as NULL.
        let payload = |slot: &usize| match row.slot(*slot).ok()? {
            Slot::Payload(bytes) | Slot::External(bytes) => Some(Some(bytes)),
            Slot::Null | Slot::Absent => Some(None),
        };
        match self {
            Self::All(tests) => all_hold(tests, row),
            Self::Any(tests) => tests
                .iter()
                .map(|test| test.holds(row))
                .find(|holds| *holds != Some(false))
                .unwrap_or(Some(false)),
            Self::Null { slot, negated } => Some(payload(slot)?.is_some() == *negated),
            Self::Columns { slots: [a, b], order, accepts } => match (payload(a)?, payload(b)?) {
                (Some(a), Some(b)) => Some(accepts.has(order.compare(a, b)?)),
                _ => Some(false),
            },
            Self::Between { slot, .. }
            | Self::Compare { slot, .. }
            | Self::In { slot, .. }
            | Self::Like { slot, .. }
            | Self::JsonField { slot, .. } => {
                payload(slot)?.map_or(Some(false), |own| self.holds_for(own))
            }
        }
    }

    fn compared_slots(&self) -> &[usize] {
        match self {
            Self::All(_) | Self::Any(_) | Self::Null { .. } => &[],
            Self::Columns { slots, .. } => slots,
            Self::Between { slot, .. }
            | Self::Compare { slot, .. }
            | Self::In { slot, .. }
            | Self::Like { slot, .. }
            | Self::JsonField { slot, .. } => std::slice::from_ref(slot),
        }
    }

    /// For a test of one value, which is not NULL.
    #[inline]
    pub fn holds_for(&self, own: &[u8]) -> Option<bool> {
        match self {
            Self::Between { low, high, .. } => {
                Some((*low..=*high).contains(&codec::read_int(own)?))
            }
            Self::Compare { order, accepts, payload, .. } => {
                Some(accepts.has(order.compare(own, payload)?))
            }
            Self::In { order, payloads, negated, .. } => {
                let before = payloads
                    .partition_point(|item| order.compare(item, own) == Some(Ordering::Less));
                let next = payloads
                    .get(before)
                    .map_or(Some(Ordering::Greater), |item| order.compare(item, own));
                Some(next?.is_eq() != *negated)
            }
            Self::Like { pattern, negated, .. } => Some(pattern.matches(own) != *negated),
            Self::JsonField { path, test, .. } => {
                stored_jsonb::field_text(own, path)?.map_or(Some(false), |own| test.holds_for(&own))
            }
            Self::All(_) | Self::Any(_) | Self::Null { .. } | Self::Columns { .. } => None,
        }
    }
}

impl Order {
    fn of(ty: &SqlType) -> Option<Self> {
        use SqlType::{
            Bool, Bpchar, Bytea, Date, Int2, Int4, Int8, Name, Numeric, Text, Time, Timestamp,
            Timestamptz, Uuid, Varchar,
        };
        match ty {
            Bool | Int2 | Int4 | Int8 | Date | Time | Timestamp | Timestamptz => {
                Some(Self::Integer)
            }
            Text | Varchar | Name | Bytea | Uuid => Some(Self::Bytes),
            Bpchar => Some(Self::Padded),
            Numeric => Some(Self::Numeric),
            _ => None,
        }
    }

    #[inline]
    pub fn compare(self, a: &[u8], b: &[u8]) -> Option<Ordering> {
        Some(match self {
            Self::Integer => codec::read_int(a)?.cmp(&codec::read_int(b)?),
            Self::Bytes => a.cmp(b),
            Self::Padded => unpadded(a).cmp(unpadded(b)),
            Self::Numeric => codec::read_numeric(a)?.cmp(&codec::read_numeric(b)?),
        })
    }
}

impl Accepts {
    fn of(op: Comparison) -> Self {
        Self([Ordering::Less, Ordering::Equal, Ordering::Greater].map(|order| op.holds(order)))
    }

    #[inline]
    pub fn comparison(self) -> Option<Comparison> {
        use Comparison::{Eq, Ge, Gt, Le, Lt, Ne};
        [Eq, Ne, Lt, Le, Gt, Ge].into_iter().find(|op| Self::of(*op).0 == self.0)
    }

    #[inline]
    pub fn has(self, order: Ordering) -> bool {
        self.0[(order as i8 + 1) as usize]
    }
}

struct Compiler<'a> {
    code: &'a TableCode,
    eval: &'a EvalContext<'a>,
    /// A field of a jsonb column, and that column's slot. No other expression then counts as a column.
    field: Option<(&'a Expr, usize)>,
}

#[derive(Clone, Copy)]
struct Column<'a> {
    slot: usize,
    ty: &'a SqlType,
}

impl Compiler<'_> {
    fn test(&self, condition: &Expr, depth: usize) -> Option<Test> {
        self.of_columns(condition, depth).or_else(|| self.of_json_field(condition))
    }

    fn of_json_field(&self, condition: &Expr) -> Option<Test> {
        let field = match condition {
            Expr::InList { arg, .. } | Expr::AnyAll { left: arg, .. } => &**arg,
            Expr::Call { args, .. } => args.iter().find(|own| json_field::split(own).is_some())?,
            _ => return None,
        };
        let (document, keys) = json_field::split(field)?;
        let slot = self.column(document)?.slot;
        let of_field = Compiler { code: self.code, eval: self.eval, field: Some((field, slot)) };
        let text = of_field.column(field)?;
        let key = |key: &Expr| Some(self.constant(key, text.ty, text)?.as_str()?.to_owned());
        let path = keys.into_iter().map(key).collect::<Option<_>>()?;
        match of_field.of_columns(condition, DEPTH_MAX)? {
            test @ (Test::Compare { .. } | Test::In { .. } | Test::Like { .. }) => {
                Some(Test::JsonField { slot, path, test: Box::new(test) })
            }
            _ => None,
        }
    }

    fn of_columns(&self, condition: &Expr, depth: usize) -> Option<Test> {
        let each = |terms: &[Expr]| match depth < DEPTH_MAX && terms.len() <= BRANCHES_MAX {
            true => terms.iter().map(|term| self.test(term, depth + 1)).collect(),
            false => None,
        };
        let flag = |expr, value| {
            Some(Test::Between { slot: self.column(expr)?.slot, low: value, high: value })
        };
        match condition {
            Expr::And(terms) => each(terms).map(Test::All),
            Expr::Or(terms) => each(terms).map(Test::Any),
            Expr::Column { .. } => flag(condition, 1),
            Expr::Not(arg) => flag(arg, 0),
            Expr::IsNull { arg, negated } if !arg.sql_type().is_record() => {
                Some(Test::Null { slot: self.column(arg)?.slot, negated: *negated })
            }
            Expr::InList { equal, arg, list, negated, .. } if equal.def.name == "=" => {
                let column = self.column(arg)?;
                let values = list.iter().map(|item| self.constant(item, item.sql_type(), column));
                self.list(column, values.collect::<Option<_>>()?, *negated)
            }
            Expr::AnyAll { op, left, array, all }
                if op.def.name == if *all { "<>" } else { "=" } =>
            {
                let column = self.column(left)?;
                let Datum::Array(array) =
                    self.constant(array, &array.sql_type().element_type()?, column)?
                else {
                    return None;
                };
                // ALL of no items holds for NULL too, which a list rejects.
                if *all && array.is_empty() {
                    return None;
                }
                self.list(column, array.items.clone(), *all)
            }
            Expr::Call { func, args, .. } if matches!(func.def.name, "~~" | "!~~") => {
                let [text, pattern] = args.as_slice() else { return None };
                self.like(self.column(text)?, pattern, func.def.name == "!~~")
            }
            _ => {
                let (op, left, right) = condition.as_comparison()?;
                match (self.column(left), self.column(right)) {
                    (Some(a), Some(b)) => {
                        let is_alike = a.ty == b.ty || (a.ty.is_integer() && b.ty.is_integer());
                        let order = Order::of(a.ty).filter(|_| is_alike)?;
                        Some(Test::Columns {
                            slots: [a.slot, b.slot],
                            order,
                            accepts: Accepts::of(op),
                        })
                    }
                    (Some(column), None) => self.comparison(column, op, right),
                    (None, Some(column)) => self.comparison(column, op.swapped(), left),
                    (None, None) => None,
                }
            }
        }
    }

    fn column(&self, expr: &Expr) -> Option<Column<'_>> {
        if let Some((field, slot)) = self.field {
            static TEXT: SqlType = SqlType::Text;
            return std::ptr::eq(expr, field).then_some(Column { slot, ty: &TEXT });
        }
        let ordinal = key_column(expr)?;
        let ty = &self.code.table.columns.get(ordinal)?.ty.ty;
        self.code.is_null_if_absent(ordinal).then(|| Column { slot: self.code.slot(ordinal), ty })
    }

    /// The value of an expression that is the same for all rows. One that fails is left for a row to reach.
    fn constant(&self, expr: &Expr, ty: &SqlType, column: Column<'_>) -> Option<Datum> {
        let is_constant = !expr.is_volatile()
            && !expr.calls_routine()
            && !expr.any(&mut |part| matches!(part, Expr::Column { .. }));
        (is_constant && compares_exactly(ty, column.ty)).then(|| expr.eval(&[], self.eval).ok())?
    }

    fn comparison(&self, column: Column<'_>, op: Comparison, value: &Expr) -> Option<Test> {
        use Comparison::{Eq, Ge, Gt, Le, Lt, Ne};
        let (slot, order) = (column.slot, Order::of(column.ty)?);
        let value = self.constant(value, value.sql_type(), column)?;
        let (op, value) = match (op, fit(value, column.ty, self.eval)) {
            (_, Some(Fit::Around(..))) => return None,
            (_, Some(Fit::Exact(value))) => (op, value),
            (Gt | Ge, Some(Fit::Between(_, Some(above)))) => (Ge, above),
            (Lt | Le, Some(Fit::Between(Some(below), _))) => (Le, below),
            (Ne, Some(Fit::Between(..))) => return Some(Test::Null { slot, negated: true }),
            (_, Some(Fit::Between(..)) | None) => return Some(Test::Any(Vec::new())),
        };
        let payload = payload_of(&value);
        let number = codec::read_int(&payload).filter(|_| order == Order::Integer);
        let range = number.and_then(|number| match op {
            Eq => Some((number, number)),
            Ge => Some((number, i64::MAX)),
            Le => Some((i64::MIN, number)),
            Gt => Some((number.checked_add(1)?, i64::MAX)),
            Lt => Some((i64::MIN, number.checked_sub(1)?)),
            Ne => None,
        });
        Some(match range {
            Some((low, high)) => Test::Between { slot, low, high },
            None => Test::Compare { slot, order, accepts: Accepts::of(op), payload },
        })
    }

    fn list(&self, column: Column<'_>, values: Vec<Datum>, negated: bool) -> Option<Test> {
        let (order, mut payloads) = (Order::of(column.ty)?, Vec::new());
        for value in values {
            match fit(value, column.ty, self.eval) {
                Some(Fit::Exact(value)) => payloads.push(payload_of(&value)),
                Some(Fit::Around(..)) => return None,
                // NOT IN is never true of a list with a NULL.
                None if negated => return Some(Test::Any(Vec::new())),
                Some(Fit::Between(..)) | None => {}
            }
        }
        payloads.sort_unstable_by(|a, b| order.compare(a, b).unwrap_or(Ordering::Equal));
        Some(Test::In { slot: column.slot, order, payloads, negated })
    }

    fn like(&self, column: Column<'_>, pattern: &Expr, negated: bool) -> Option<Test> {
        let is_text = matches!(column.ty, SqlType::Text | SqlType::Varchar | SqlType::Bpchar);
        let Datum::Text(pattern) = self.constant(pattern, column.ty, column).filter(|_| is_text)?
        else {
            return None;
        };
        Some(Test::Like { slot: column.slot, pattern: Like::new(&pattern)?, negated })
    }
}

fn payload_of(value: &Datum) -> Vec<u8> {
    let mut payload = Vec::new();
    codec::write_datum(value, &mut payload);
    payload
}

/// Without the trailing spaces, which do not count in `char(n)`.
#[inline]
pub fn unpadded(text: &[u8]) -> &[u8] {
    &text[..text.iter().rposition(|byte| *byte != b' ').map_or(0, |at| at + 1)]
}
