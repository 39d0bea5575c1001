//! Users' objects that have the name of a built-in one.

use crate::harness::{Client, Database};
use datum::SqlType;
use expr::ArgPattern;

/// A superuser's session, where the roles `other` and `app` may create objects.
async fn superuser() -> Client {
    let mut c = Database::new().connect().await;
    succeed(&mut c, "alter system set privileges = 'enforced'").await;
    succeed(&mut c, "create role other; create role app; grant all on schema public to public")
        .await;
    c
}

async fn succeed(c: &mut Client, sql: &str) {
    let answer = c.run(sql).await;
    assert!(!answer.contains("ERROR"), "{sql}: {answer}");
}

async fn as_other(c: &mut Client, sql: &str) {
    succeed(c, &format!("set role other; {sql}; reset role")).await;
}

async fn assert_value(c: &mut Client, sql: &str, value: &str) {
    assert_eq!(c.run(sql).await, format!("{value}\nSELECT 1"), "{sql}");
}

async fn assert_error(c: &mut Client, sql: &str, sqlstate: &str) {
    let answer = c.run(sql).await;
    assert!(answer.contains(&format!("ERROR {sqlstate}")), "{sql}: {answer}");
}

fn function(signature: &str) -> String {
    format!(
        "create function {signature} returns text language sql immutable as $$select 'theirs'$$"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_temporary_type_does_not_capture_a_security_definer_function() {
    let c = &mut superuser().await;
    succeed(c, "create function helper(t text) returns text language plpgsql as 'declare p point := t; begin return p; end';
        create function direct(t text) returns text language sql security definer
            set search_path = pg_catalog, pg_temp as 'select t::point::text';
        create function indirect(t text) returns text language sql security definer
            set search_path = pg_catalog, pg_temp as 'select public.helper(t)';
        create view stored as select '(1.0,2)'::text::point::text;
        create table checked (t text check (t::point::text = '(1,2)'));
        grant all on stored, checked to other; set role other").await;
    assert_value(c, "select direct('(1.0,2)')", "(1,2)").await;
    succeed(c, "create temp table point (x text, y text)").await;
    assert_value(c, "select helper('(1.0,2)')", "(1.0,2)").await;
    assert_error(c, "select direct('(1.0,2)')", "42725").await;
    assert_error(c, "select indirect('(1.0,2)')", "42725").await;
    assert_value(c, "table stored", "(1,2)").await;
    succeed(c, "insert into checked values ('(1.0,2)')").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_trusted_owner_shadows_a_built_in() {
    let c = &mut superuser().await;
    succeed(c, "create view built_in as select length(uuidv7()::text)").await;
    as_other(c, &format!("{}; create view theirs as select uuidv7()", function("uuidv7()"))).await;
    let refusal = "42725: the name may mean function public.uuidv7() or the built-in uuidv7()";
    assert_error(c, "select uuidv7()", refusal).await;
    assert_value(c, "select public.uuidv7()", "theirs").await;
    assert_value(c, "select length(pg_catalog.uuidv7()::text)", "36").await;
    assert_value(c, "table built_in", "36").await;
    assert_value(c, "table theirs", "theirs").await;
    assert_error(c, "set role other; alter role other set trusted_owner = on", "42501").await;
    assert_error(c, "alter role all set trusted_owner = on", "42704").await;
    succeed(c, "alter role other set trusted_owner = true; prepare planned as select uuidv7()")
        .await;
    assert_value(c, "execute planned", "theirs").await;
    assert_error(c, "set search_path = pg_catalog, public; select uuidv7()", "42725").await;
    succeed(c, "alter role other reset trusted_owner").await;
    assert_error(c, "execute planned", "42725").await;
    succeed(c, "alter role other superuser; set role app").await;
    assert_value(c, "select uuidv7()", "theirs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn any_owner_shadows_a_built_in_while_privileges_are_open() {
    let c = &mut Database::new().connect().await;
    succeed(c, "create role other").await;
    as_other(c, &function("uuidv7()")).await;
    assert_value(c, "select uuidv7()", "theirs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_way_to_name_an_object_asks_for_trust() {
    let c = &mut superuser().await;
    succeed(c, "create extension pgcrypto; create extension intarray; create extension pg_trgm; create extension citext")
        .await;
    let functions = [
        "pgp_sym_encrypt(text, text)",
        "make_interval(days int)",
        "json_array(int)",
        "pg_available_extensions()",
        "erf(float8)",
        "date(text)",
        "citext(bool)",
        "has(int[], int[])",
        "jsonb_extract_path(jsonb, varchar)",
        "int4(int8)",
        "minus(int[], int)",
        "alike(text, text)",
    ];
    as_other(c, &functions.map(function).join(";")).await;
    as_other(
        c,
        "create operator - (leftarg = int[], rightarg = int, function = minus);
        create operator % (leftarg = text, rightarg = text, function = alike);
        create operator @> (leftarg = int[], rightarg = int[], function = has);
        create domain path as text; create table line (n int)",
    )
    .await;
    for sql in [
        "select pgp_sym_encrypt('text', 'key')",
        "select public.pgp_sym_encrypt('text', 'key')",
        "select make_interval(days => 1)",
        "select json_array(1)",
        "select jsonb_extract_path('{}', 'a')",
        "select * from pg_available_extensions()",
        "select date('2020-01-01')",
        "select int4(1::int8)",
        "select array[1] - 1",
        "select array[1] @> array[1]",
        "select array[1] operator(public.@>) array[1]",
        "select citext(true)",
        "select array[1] operator(public.-) 1",
        "select 'a'::text % 'b'",
        "select 'erf'::regproc",
        "select 'path'::regtype",
        "select null::_path",
        "create table t (p path[])",
        "create operator ## (rightarg = float8, function = erf)",
        "do 'declare p path; begin end'",
    ] {
        assert_error(c, sql, "42725").await;
        as_other(c, sql).await;
        succeed(c, "drop table if exists t").await;
    }
    // These name a table, and no type.
    succeed(c, "comment on column line.n is 'n'; do 'declare l line%rowtype; begin l.n := 1; end'")
        .await;
    succeed(c, &function("f(line.n%type)")).await;
    // Without the extension there is no built-in.
    succeed(c, "drop extension pgcrypto, intarray").await;
    assert_value(c, "select pgp_sym_encrypt('text', 'key') || (array[1] - 1)", "theirstheirs")
        .await;
}

/// It covers the functions and types that are added later, too.
#[tokio::test(flavor = "multi_thread")]
async fn no_built_in_is_replaced_by_another_role_or_takes_over_an_older_program() {
    let c = &mut superuser().await;
    for extension in &catalog::extension::EXTENSIONS {
        succeed(c, &format!("create extension if not exists \"{}\" cascade", extension.name)).await;
    }
    let mut shadowed = 0;
    for def in expr::registry::all_functions()
        .into_iter()
        .filter(|def| def.since.is_late() && !def.variadic)
    {
        let older = |arg: &ArgPattern| match arg {
            ArgPattern::Exact(ty)
                if ty.since() < def.since && ty.category() != datum::Category::Pseudo =>
            {
                Some(ty.name())
            }
            _ => None,
        };
        let Some(types) = def.args.iter().map(older).collect::<Option<Vec<_>>>() else { continue };
        let nulls = Vec::from_iter(types.iter().map(|ty| format!("null::{ty}"))).join(", ");
        let call = format!("select \"{}\"({nulls})", def.name);
        let create = function(&format!("\"{}\"({})", def.name, types.join(", ")));
        succeed(c, &format!("begin; set role other; {create}")).await;
        assert_value(c, &call, "theirs").await;
        assert_error(c, &format!("reset role; {call}"), "42725").await;
        succeed(c, "rollback").await;
        shadowed += 1;
    }
    for ty in SqlType::SCALARS.into_iter().filter(|ty| ty.is_late() && !ty.is_of_extension()) {
        let name = ty.catalog_name();
        let cast = format!("select 'theirs'::\"{name}\"");
        as_other(c, &format!("create domain \"{name}\" as text; {cast}")).await;
        assert_error(c, &cast, "42725").await;
        shadowed += 1;
    }
    assert!(shadowed > 100, "{shadowed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_domain_outside_the_search_path_does_not_capture_the_function_of_a_check() {
    let c = &mut superuser().await;
    as_other(c, "create domain d as int check (value < 0)").await;
    succeed(
        c,
        "create schema s; set search_path = s; create domain d as int;
        create function f(int) returns bool immutable language sql as 'select $1::d > 0';
        create table t (n int check (f(n))); insert into t values (1)",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_trusted_owner_stands_in_for_an_absent_built_in() {
    let c = &mut superuser().await;
    as_other(c, &function("pg_ls_waldir()")).await;
    as_other(c, "create domain regcollation text; create domain pg_class text").await;
    as_other(c, "create view pg_hba_file_rules as select 'theirs'").await;
    as_other(c, &function("xpath()")).await;
    assert_value(c, "select xpath()", "theirs").await;
    let uses = [
        "table pg_hba_file_rules",
        "select pg_ls_waldir()",
        "select 'theirs'::regcollation",
        "select 'theirs'::pg_class",
    ];
    for sql in uses {
        assert_error(c, sql, "42725").await;
    }
    assert_value(c, "select public.pg_ls_waldir()::public.regcollation", "theirs").await;
    succeed(c, "alter role other set trusted_owner = on").await;
    for sql in uses {
        assert_value(c, sql, "theirs").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unquoted_name_in_a_constant_is_folded() {
    let c = &mut superuser().await;
    succeed(c, r#"create schema app; create schema "App"; create role "App""#).await;
    assert_value(c, "select 'App'::regnamespace::text", "app").await;
    assert_value(c, "select 'App'::regrole::text", "app").await;
}
