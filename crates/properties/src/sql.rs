//! SQL text: the lexer, the parser and the binder.
//!
//! The input is parsed and bound as SQL. It is also used as a string, as a name and as a comment,
//! each of which must come out of the planner as it went in.

use crate::{Target, words};
use binder::BindContext;
use catalog::Catalog;
use catalog::builtin::{BOOTSTRAP_ROLE, SHANGHAI_DATABASE};
use datum::TypeContext;
use datum::keywords::quote_identifier;
use plan::{DdlPlan, Plan, Planned};
use schema_changes::{CatalogChange, table, view};
use sql_error::SqlError;
use std::sync::{Arc, LazyLock};
use syntax::Statement;

pub const TARGET: Target = Target { name: "sql", check, seeds, dictionary };

const SCHEMA: &str = "
    create table t (id int primary key, a int, s text, d numeric(12,2), ts timestamp);
    create table u (id bigserial primary key, t_id int references t, v varchar(9) unique, j jsonb);
    create table w (a int[], b bool default true, n int generated always as (1) stored, check (b));
    create index t_a on t (a, s desc);
    create view v as select id, a + 1 as next from t where a is not null";

static CATALOG: LazyLock<Arc<Catalog>> = LazyLock::new(|| {
    let mut catalog = Arc::new(catalog::bootstrap::catalog());
    let path = ["public".to_owned()];
    for statement in syntax::parse(SCHEMA, catalog::TABLE_OPTIONS).expect("the schema parses") {
        let plan = bind(&statement, &catalog).expect("the schema binds").plan;
        let Plan::Ddl(ddl) = plan else { panic!("not DDL: {}", statement.text) };
        let mut change = CatalogChange::new(&catalog, SHANGHAI_DATABASE, BOOTSTRAP_ROLE, &path);
        let created = match *ddl {
            DdlPlan::CreateTable { table, .. } => table::create_table(&mut change, table).map(drop),
            DdlPlan::CreateIndex { index, .. } => table::create_index(&mut change, index).map(drop),
            DdlPlan::CreateView { view, .. } => view::create_view(&mut change, view).map(drop),
            other => panic!("not part of a schema: {other:?}"),
        };
        created.expect("the schema is valid");
        catalog = change.finish().catalog;
    }
    catalog
});

pub fn check(input: &[u8]) {
    // The protocol lets neither invalid UTF-8 nor zero bytes through.
    let text = String::from_utf8_lossy(input).replace('\0', " ");
    check_statements(&text);
    check_quoting(&text);
    check_escapes(&text);
}

fn check_statements(text: &str) {
    let statements = match syntax::parse(text, catalog::TABLE_OPTIONS) {
        Ok(statements) => statements,
        Err(error) => return check_error(&error, text),
    };
    for statement in statements {
        let rest: String = text.chars().skip(statement.offset as usize).collect();
        assert!(rest.starts_with(&*statement.text), "wrong offset of {:?}", statement.text);
        let alone = syntax::parse_one(&statement.text, catalog::TABLE_OPTIONS)
            .expect("a statement parses on its own");
        assert_eq!(alone.text, statement.text);
        if let Err(error) = bind(&alone, &CATALOG) {
            check_error(&error, text);
        }
    }
}

fn check_error(error: &SqlError, text: &str) {
    assert!(error.sqlstate.len() == 5 && error.sqlstate != "XX000", "{error:?}");
    let positions = 1..=text.chars().count() as u32 + 1;
    assert!(error.position.is_none_or(|at| positions.contains(&at)), "{error:?}");
}

fn check_quoting(text: &str) {
    // NOTIFY takes its payload as it is, up to a limit.
    let text = &text[..text.floor_char_boundary(200)];
    let doubled = text.replace('\'', "''");
    let escaped = doubled.replace('\\', "\\\\");
    let mut literals =
        vec![format!("'{doubled}'"), format!("E'{escaped}'"), format!("U&'{escaped}'")];
    if !text.contains("$q") {
        literals.push(format!("$q${text}$q$"));
    }
    for literal in literals {
        match plan(&format!("notify c, {literal}")).plan {
            Plan::Notify { payload, .. } => assert_eq!(payload, text, "{literal}"),
            other => panic!("{literal} became {other:?}"),
        }
    }

    let name = datum::text::cut_name(if text.is_empty() { "empty" } else { text });
    let remark = text.replace(['\n', '\r'], " ");
    let end = ["\n", "\r", "\r\n"][text.len() % 3];
    let sql = format!("select --{remark}{end}1 as {}", quote_identifier(name));
    let columns = plan(&sql).columns.unwrap_or_default();
    assert_eq!(columns.iter().map(|column| &column.name).collect::<Vec<_>>(), [name], "{sql:?}");
}

/// Whatever escapes `text` holds, none makes a zero byte, which no client could be sent.
fn check_escapes(text: &str) {
    for prefix in ["E", "U&"] {
        let sql = format!("notify c, {prefix}'{}'", text.replace('\'', ""));
        let planned = syntax::parse_one(&sql, catalog::TABLE_OPTIONS)
            .and_then(|statement| bind(&statement, &CATALOG));
        if let Ok(Planned { plan: Plan::Notify { payload, .. }, .. }) = planned {
            assert!(!payload.contains('\0'), "{sql}");
        }
    }
}

fn plan(sql: &str) -> Planned {
    let planned = syntax::parse_one(sql, catalog::TABLE_OPTIONS)
        .and_then(|statement| bind(&statement, &CATALOG));
    planned.unwrap_or_else(|error| panic!("{sql:?}: {error:?}"))
}

fn bind(statement: &Statement, catalog: &Catalog) -> syntax::Result<Planned> {
    let context = BindContext {
        row_security: true,
        privilege_rules: datum::PgVersion::V15,
        optimizer: Some(&optimizer::CostBased),
        catalog,
        database: SHANGHAI_DATABASE,
        search_path: &["public".to_owned()],
        param_types: &[],
        types: &TypeContext::default(),
        user: "shanghai",
        session_user: "shanghai",
        rights: &catalog::Rights::unrestricted(catalog::builtin::BOOTSTRAP_ROLE),
        interrupt: &|| Ok(()),
    };
    functions::install();
    binder::bind(statement, &context)
}

/// The statements of the project's own tests, and kinds that those lack.
fn seeds() -> Vec<Vec<u8>> {
    let semantics = include_str!("../../../tests/semantics.txt").lines();
    let semantics = semantics.filter_map(|line| Some(line.split_once("  =>")?.0));
    let scripts = [
        include_str!("../../../tests/slt/altered.slt"),
        include_str!("../../../tests/slt/dml.slt"),
        include_str!("../../../tests/slt/query.slt"),
        include_str!("../../../tests/slt/transactions.slt"),
    ];
    let records = scripts.into_iter().flat_map(|script| script.split("\n\n"));
    let records =
        records.filter(|record| record.starts_with("statement") || record.starts_with("query"));
    let records = records.filter_map(|record| record.split_once('\n')?.1.split("\n----").next());
    let own = include_str!("sql_seeds.txt").lines();
    semantics.chain(records).chain(own).chain(SCHEMA.lines()).map(Vec::from).collect()
}

/// Every word of the seeds, and the lexer's special cases.
fn dictionary() -> Vec<Vec<u8>> {
    let mut all = words(
        "-- /* */ \r \n ' '' \" $$ $q$ $1 $0 $65536 $4294967295 E' U&' U&\" B' X' N' uescape \\u \\U \\x \
         \\+ \\ud83d \\d83d :: := .. ( ) [ ] , ; .* || -> ->> <> é \u{feff} 0 -1 1e400 2147483648 \
         9223372036854775807 -9223372036854775808",
    );
    for seed in seeds() {
        let parts = seed.split(|byte| !byte.is_ascii_lowercase() && *byte != b'_');
        all.extend(parts.filter(|word| (2..30).contains(&word.len())).map(|w| [b" ", w].concat()));
    }
    all.sort();
    all.dedup();
    all
}
