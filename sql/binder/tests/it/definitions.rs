//! Stored text of earlier formats, when the schema changes under it.

use crate::support::World;
use catalog::BoundSql;
use catalog::definitions::{Context, Definition};
use plan::{DdlPlan, Plan, RoutineChange};
use schema_changes::table::column;
use schema_changes::{CatalogChange, view};

/// Format 7 kept a body as it was typed, so a column that takes a parameter's name would capture it.
#[test]
fn a_body_that_was_stored_as_typed_is_printed_anew_when_a_column_would_capture_a_name() {
    let world = World::new();
    let create = "create function f(who int) returns void begin atomic end";
    let Plan::Ddl(ddl) = world.plan(create).unwrap().plan else { panic!("not DDL") };
    let DdlPlan::Routine(RoutineChange::Create { mut routine, .. }) = *ddl else {
        panic!("not CREATE FUNCTION")
    };
    let before = &world.catalog;
    let database = before.database_named("postgres").unwrap().oid;
    routine.database = database;
    let typed = "BEGIN ATOMIC delete from public.t where a = who and ts < 'now'; END";
    routine.body = catalog::RoutineBody::standard(BoundSql::from_binder(typed));
    let body = Definition { sql: &routine.body, context: Context::Body(&routine) };
    let after_renaming_to = |name: &str| {
        let mut change = CatalogChange::new(before, database, routine.owner, &[]);
        let table = before.resolve(database, &[], Some("public"), "t").unwrap().oid();
        column::rename_column(&mut change, table, "d", name).unwrap();
        binder::respell_definition(before, &change.finish().catalog, database, [body; 2])
    };

    assert_eq!(after_renaming_to("other"), None);
    let expected = "BEGIN ATOMIC\n DELETE FROM public.t\n   WHERE ((t.a = $1) AND (t.ts < 'now'::timestamp without time zone));\nEND";
    assert_eq!(after_renaming_to("who").as_deref(), Some(expected));
}

#[test]
fn a_view_of_format_7_keeps_log_positions_as_text() {
    let mut world = World::bare();
    let create = "create view old as select ''::text a, ''::text b, ''::text c";
    let Plan::Ddl(ddl) = world.plan(create).unwrap().plan else { panic!("not DDL") };
    let DdlPlan::CreateView { mut view, .. } = *ddl else { panic!("not CREATE VIEW") };
    let query = "SELECT restart_lsn AS a, pg_current_wal_lsn() AS b, pg_lsn('0/1') AS c FROM pg_replication_slots";
    view.definition = BoundSql::from_binder(query);
    let database = world.catalog.database_named("postgres").unwrap().oid;
    let mut change =
        CatalogChange::new(&world.catalog, database, catalog::builtin::BOOTSTRAP_ROLE, &[]);
    view::create_view(&mut change, view).unwrap();
    world.catalog = change.finish().catalog;
    world.run(&format!("create view recent as {query}"));

    world.plan("select coalesce(a, b, c, 'none'::text) from old").unwrap();
    world.plan("select coalesce(a, b, c, '0/0'::pg_lsn) from recent").unwrap();
    // Built-in functions and operators take either type.
    world.plan("select length(r.a), r.a like '0/%', r.a < o.a, pg_wal_lsn_diff(r.a, o.a) from recent r, old o").unwrap();
}

#[test]
fn a_dump_spells_out_the_ambiguous_dates_in_an_expiry_expression_of_format_8() {
    let mut world = World::bare();
    world.run("create table old (ends timestamptz)");
    let catalog = &world.catalog;
    let mut table =
        catalog::TableDescriptor::clone(catalog.tables().find(|own| own.name == "old").unwrap());
    for (typed, dumped) in [
        ("ends + interval '1 day'", "ends + interval '1 day'"),
        (
            "coalesce(ends, '12/01/2020')",
            "COALESCE(ends, '2020-12-01 00:00:00+00'::timestamp with time zone)",
        ),
    ] {
        table.options.expiration = Some(BoundSql::from_binder(typed));
        assert_eq!(
            table.dumped_expiration(catalog, Some(binder::print_definition)).unwrap(),
            dumped
        );
    }
}
