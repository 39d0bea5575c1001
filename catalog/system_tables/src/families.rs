//! pg_opfamily and pg_amop.
//!
//! Operator classes form the families that they form in PostgreSQL. A family lists the operators that its indexes answer
//! here, under PostgreSQL's strategy numbers. So `jsonb_ops` of GIN lacks `@?`, and `point_ops` of GiST has no operator.

use crate::operators::are_available;
use crate::row::Row;
use crate::{OperatorInfo, VirtualContext};
use catalog::builtin::btree_classes::BTREE_CLASSES;
use catalog::builtin::{BOOTSTRAP_ROLE, types};
use catalog::index_method::{TermClass, method_oid, operator_classes};
use catalog::snapshot::extensions::class_schema;
use catalog::{Catalog, Oid, SystemSchema, VirtualTable};
use datum::{Datum, SqlType};

/// The rows of pg_amop are numbered from here. No descriptor stores these numbers.
const FIRST_MEMBER_OID: Oid = 10_000;

pub(crate) struct Family {
    /// PostgreSQL's for btree, and otherwise that of its first class. A class of an extension is alone in its family.
    pub oid: Oid,
    pub method: &'static str,
    pub schema: Oid,
    pub classes: Vec<Class>,
    name: String,
    terms: TermClass,
}

pub(crate) struct Class {
    pub oid: Oid,
    pub name: &'static str,
    pub input: Oid,
    pub is_default: bool,
}

pub(crate) fn all(catalog: &Catalog, database: Oid) -> Vec<Family> {
    let mut families: Vec<Family> = Vec::new();
    let mut add = |new: Family| match families
        .iter_mut()
        .find(|own| own.method == new.method && own.name == new.name)
    {
        Some(own) => own.classes.extend(new.classes),
        None => families.push(new),
    };
    for &(oid, name, family, input, is_default) in BTREE_CLASSES {
        add(Family {
            oid: family,
            method: "btree",
            schema: SystemSchema::PgCatalog.oid(),
            classes: vec![Class { oid, name, input, is_default }],
            name: family_name("btree", name),
            terms: TermClass::Scalar,
        });
    }
    for own in operator_classes() {
        let Some(schema) = class_schema(own, catalog, database) else { continue };
        let (oid, method, name) = (own.oid, own.method, own.name.as_str());
        add(Family {
            oid,
            method,
            schema,
            classes: vec![Class { oid, name, input: own.input, is_default: own.is_default }],
            name: if own.extension.is_some() { name.to_owned() } else { family_name(method, name) },
            terms: own.terms,
        });
    }
    families
}

pub(crate) fn pg_opfamily(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = all(catalog, context.database).into_iter().map(|family| {
        Row::new(table)
            .put("oid", family.oid)
            .put("opfmethod", method_oid(family.method))
            .put("opfname", family.name)
            .put("opfnamespace", family.schema)
            .put("opfowner", BOOTSTRAP_ROLE)
            .done()
    });
    rows.collect()
}

pub(crate) fn pg_amop(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for family in all(catalog, context.database) {
        for (strategy, operator) in family.members(&context.operators) {
            if !are_available(&operator.operands, catalog, context) {
                continue;
            }
            let row = Row::new(table)
                .put("oid", FIRST_MEMBER_OID + rows.len() as Oid)
                .put("amopfamily", family.oid)
                .put("amoplefttype", operator.operands[0])
                .put("amoprighttype", operator.operands[1])
                .put("amopstrategy", strategy)
                .put(
                    "amoppurpose",
                    if matches!(family.terms, TermClass::Distance(_)) { b'o' } else { b's' },
                )
                .put("amopopr", operator.oid)
                .put("amopmethod", method_oid(family.method))
                .put("amopsortfamily", 0u32);
            rows.push(row.done());
        }
    }
    rows
}

/// As `pg_describe_object` names it.
pub(crate) fn describe_family(catalog: &Catalog, database: Oid, oid: Oid) -> Option<String> {
    let family = all(catalog, database).into_iter().find(|own| own.oid == oid)?;
    Some(format!("operator family {} for access method {}", family.name, family.method))
}

/// `int4_minmax_ops` belongs to `integer_minmax_ops`.
fn family_name(method: &str, class: &str) -> String {
    let Some((ty, rest)) = class.split_once('_') else { return class.to_owned() };
    let group = match ty {
        "int2" | "int4" | "int8" => "integer",
        "float4" | "float8" => "float",
        "inet" | "cidr" => "network",
        "date" | "timestamp" | "timestamptz" if method != "hash" => "datetime",
        "varchar" | "name" if method != "brin" => "text",
        other => other,
    };
    format!("{group}_{rest}")
}

impl Family {
    /// Its operators, with their strategy numbers.
    fn members<'o>(&self, operators: &'o [OperatorInfo]) -> Vec<(i16, &'o OperatorInfo)> {
        let type_oid = |name: &str| types::by_name(name).map_or(0, |ty| ty.oid);
        let operand = |class: &Class| match SqlType::from_oid(class.input) {
            Some(SqlType::Varchar) => SqlType::Text.oid(),
            Some(SqlType::Cidr) => SqlType::Inet.oid(),
            Some(SqlType::Array(_)) => type_oid("anyarray"),
            _ => class.input,
        };
        let inputs = Vec::from_iter(self.classes.iter().map(operand));
        let mut members = Vec::new();
        for strategy in self.strategies().split_terminator(", ") {
            let mut words = strategy.split(' ');
            let number = words
                .next()
                .and_then(|word| word.parse::<i16>().ok())
                .expect("a strategy has a number");
            let (symbol, other_type) = (words.next(), words.next().map(type_oid));
            let fitting = operators.iter().filter(|own| {
                let [left, right] = own.operands;
                inputs.contains(&left)
                    && Some(own.name) == symbol
                    && other_type.map_or(inputs.contains(&right), |other| other == right)
            });
            members.extend(fitting.map(|own| (number, own)));
        }
        members
    }

    /// Each has a number, a symbol, and the type of the right operand unless that is one of the family's.
    fn strategies(&self) -> &'static str {
        let is = |word: &str| self.name.contains(word);
        match (self.terms, self.method) {
            (TermClass::Scalar, "hash" | "bloom") => "1 =",
            (TermClass::Scalar, "brin") if is("bloom") => "1 =",
            (TermClass::Scalar, "btree") if is("pattern") => "1 ~<~, 2 ~<=~, 3 =, 4 ~>=~, 5 ~>~",
            (TermClass::Scalar, "spgist") => "3 =, 11 <, 12 <=, 14 >=, 15 >",
            (TermClass::Scalar, _) => "1 <, 2 <=, 3 =, 4 >=, 5 >",
            (TermClass::Array, _) if is("__int") => "3 &&, 6 =, 7 @>, 8 <@",
            (TermClass::Array, _) => "1 &&, 2 @>, 3 <@, 4 =",
            (TermClass::Jsonb | TermClass::Hstore, _) => "7 @>, 9 ? text, 10 ?| _text, 11 ?& _text",
            (TermClass::JsonbPaths, _) => "7 @>",
            (TermClass::Lexemes, _) => "1 @@ tsquery",
            (TermClass::Trigrams, _) => "1 %, 3 ~~, 4 ~~*, 5 ~, 6 ~*, 7 %>, 9 %>>, 11 =",
            (TermClass::Interval, _) if is("range") => "3 &&, 7 @>, 8 <@, 16 @> anyelement, 18 =",
            (TermClass::Interval, "brin") => "3 &&, 7 >>=, 8 <<=, 18 =, 24 >>, 26 <<",
            (TermClass::Interval, _) => "3 &&, 18 =, 24 <<, 25 <<=, 26 >>, 27 >>=",
            (TermClass::Opaque, _) => "",
            (TermClass::Distance(metric), _) => metric.strategy(),
        }
    }
}
