//! PostgreSQL's syntax for a feature that Shanghai lacks fails with 0A000 and the feature's name.

use crate::support::World;

#[test]
fn missing_features_are_named() {
    let world = World::new();
    for (sql, feature) in [
        ("create user mapping for public server s", "CREATE USER MAPPING"),
        ("create access method m type table handler h", "CREATE ACCESS METHOD"),
        ("create rule r as on delete to t do (notify a; notify b)", "CREATE RULE"),
        ("alter user mapping for public server s options (a 'b')", "ALTER USER MAPPING"),
        ("alter foreign data wrapper w rename to v", "ALTER FOREIGN DATA WRAPPER"),
        ("alter foreign table f rename to g", "ALTER FOREIGN TABLE"),
        ("drop user mapping if exists for public server s", "DROP USER MAPPING"),
        ("create cast (varchar as json) without function", "a cast WITHOUT FUNCTION"),
        ("create operator family sizes using btree", "CREATE OPERATOR FAMILY"),
        ("create text search template t (lexize = f)", "CREATE TEXT SEARCH PARSER or TEMPLATE"),
        ("alter table t enable replica rule r", "ENABLE RULE"),
        ("create function f() returns int language c as 'lib', 'f'", "LANGUAGE c"),
        (
            "create aggregate a(order by int) (sfunc = f, stype = int)",
            "a user-defined ordered-set aggregate",
        ),
        ("alter table t set (fillfactor = -1)", "a negative storage parameter"),
        ("create table x (a int, exclude (a with <))", "operator < in EXCLUDE"),
        ("revoke execute on function abs(int) from public", "changing the built-in function abs"),
        (
            "insert into t values (1) on conflict (id int4_ops) do nothing",
            "operator class int4_ops in ON CONFLICT",
        ),
        ("select s from t order by s using *<", "ORDER BY ... USING *<"),
        ("select * from xmltable('/a' passing '<a/>' columns b int)", "XMLTABLE"),
    ] {
        let error = world.plan(sql).err().unwrap_or_else(|| panic!("{sql} was planned"));
        assert_eq!(error, sql_error::SqlError::unsupported(feature).at(error.position), "{sql}");
    }
}

#[test]
fn words_of_missing_features_remain_usable_as_names() {
    for sql in [
        "create user mapping login",
        "drop user mapping",
        "create table x (exclude int, xmltable int)",
        "comment on constraint c on domain is ''",
        "select xmlpi, document from x",
    ] {
        assert_eq!(syntax::parse(sql, catalog::TABLE_OPTIONS).err(), None, "{sql}");
    }
}
