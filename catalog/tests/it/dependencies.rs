//! DROP ... RESTRICT and CASCADE.

use crate::fixture::{Fixture, column, key, music, table};
use catalog::builtin::{BOOTSTRAP_ROLE, PUBLIC_SCHEMA};
use catalog::{BoundSql, ColumnId, Dependency, Oid, ViewColumn};
use datum::{ColumnType, SqlType};
use schema_changes::table::column::drop_column;
use schema_changes::table::constraint;
use schema_changes::table::create_table;
use schema_changes::{DropBehavior, NewTable, NewView, namespace, removal, view};

const HINT: &str = "Use DROP ... CASCADE to drop the dependent objects too.";

fn view(name: &str, relation: Oid, columns: Vec<ColumnId>) -> NewView {
    let ty = ColumnType::plain(SqlType::Text);
    NewView {
        schema: PUBLIC_SCHEMA,
        name: name.to_owned(),
        columns: vec![ViewColumn { name: "title".to_owned(), collation: None, ty }],
        definition: BoundSql::from_binder("SELECT title FROM album"),
        dependencies: vec![Dependency { relation, columns }],
        or_replace: false,
        options: Default::default(),
    }
}

#[test]
fn a_referenced_table_is_not_dropped_alone() {
    let mut f = music();
    let (artist, album) = (f.oid("artist"), f.oid("album"));
    let error = f.refuse(|c| removal::drop_relations(c, &[artist], DropBehavior::Restrict));
    assert_eq!(error.sqlstate, "2BP01");
    assert_eq!(error.message, "cannot drop table artist because other objects depend on it");
    let detail = "constraint album_artist_id_fkey on table album depends on table artist";
    assert_eq!(error.detail.as_deref(), Some(detail));
    assert_eq!(error.hint.as_deref(), Some(HINT));

    let (_, update) = f.run(|c| removal::drop_relations(c, &[artist], DropBehavior::Cascade));
    let message = "drop cascades to constraint album_artist_id_fkey on table album";
    assert_eq!(update.notices[0].message, message);
    assert_eq!(f.catalog.table(album).unwrap().foreign_keys().count(), 0);

    // Both at once: nothing is left to complain.
    let mut f = music();
    let both = [f.oid("artist"), f.oid("album")];
    let (_, update) = f.run(|c| removal::drop_relations(c, &both, DropBehavior::Restrict));
    assert!(update.notices.is_empty());
    assert_eq!(f.catalog.tables().count(), 0);
}

#[test]
fn views_go_with_what_they_read() {
    let mut f = music();
    let album = f.oid("album");
    let (v, _) = f.run(|c| view::create_view(c, view("v", album, vec![ColumnId(2)])));
    f.run(|c| view::create_view(c, view("w", v, vec![ColumnId(1)])));
    let error = f.refuse(|c| removal::drop_relations(c, &[album], DropBehavior::Restrict));
    let detail = "view v depends on table album\nview w depends on view v";
    assert_eq!(error.detail.as_deref(), Some(detail));
    let error = f.refuse(|c| drop_column(c, album, "title", false, DropBehavior::Restrict));
    let what = "cannot drop column title of table album because other objects depend on it";
    assert_eq!(error.message, what);
    let detail = "view v depends on column title of table album\nview w depends on view v";
    assert_eq!(error.detail.as_deref(), Some(detail));
    // A column that no view reads goes quietly.
    f.run(|c| drop_column(c, album, "artist_id", false, DropBehavior::Restrict));
    let (_, update) = f.run(|c| removal::drop_relations(c, &[album], DropBehavior::Cascade));
    assert_eq!(update.notices[0].message, "drop cascades to 2 other objects");
    let detail = "drop cascades to view v\ndrop cascades to view w";
    assert_eq!(update.notices[0].detail.as_deref(), Some(detail));
}

#[test]
fn a_key_that_is_referenced_stays() {
    let mut f = music();
    let artist = f.oid("artist");
    let drop = |behavior| {
        move |c: &mut schema_changes::CatalogChange| {
            constraint::drop_constraint(c, artist, "artist_pkey", false, behavior)
        }
    };
    let error = f.refuse(drop(DropBehavior::Restrict));
    let what =
        "cannot drop constraint artist_pkey on table artist because other objects depend on it";
    assert_eq!(error.message, what);
    let (_, update) = f.run(drop(DropBehavior::Cascade));
    assert_eq!(update.rewrites.len(), 1);
    let index = f.refuse(|c| {
        let oid = c.catalog().relation(PUBLIC_SCHEMA, "album_pkey").unwrap().oid();
        removal::drop_relations(c, &[oid], DropBehavior::Restrict)
    });
    assert_eq!(
        index.message,
        "cannot drop index album_pkey because constraint album_pkey on table album requires it"
    );
    assert_eq!(
        index.hint.as_deref(),
        Some("You can drop constraint album_pkey on table album instead.")
    );
}

#[test]
fn a_column_takes_its_constraints_and_indexes_along() {
    let mut f = music();
    let album = f.oid("album");
    f.run(|c| constraint::add_unique(c, album, key(&["title", "artist_id"])));
    let (_, update) = f.run(|c| drop_column(c, album, "artist_id", false, DropBehavior::Restrict));
    assert!(update.notices.is_empty());
    let left: Vec<String> = f.table("album").constraints.iter().map(|c| c.name.clone()).collect();
    assert_eq!(left, ["album_pkey"]);
    assert_eq!(f.table("album").indexes.len(), 1);
    assert_eq!(f.catalog.referenced_by(f.oid("artist")).count(), 0);
}

#[test]
fn a_schema_with_things_in_it_needs_cascade() {
    let mut f = Fixture::new();
    let (schema, _) = f.run(|c| namespace::create_schema(c, "s", BOOTSTRAP_ROLE));
    let columns = vec![column("a", SqlType::Int4)];
    f.run(|c| create_table(c, NewTable { schema, ..table("t", columns) }));
    let error = f.refuse(|c| removal::drop_schemas(c, &[schema], DropBehavior::Restrict));
    assert_eq!(error.message, "cannot drop schema s because other objects depend on it");
    assert_eq!(error.detail.as_deref(), Some("table s.t depends on schema s"));
    let (_, update) = f.run(|c| removal::drop_schemas(c, &[schema], DropBehavior::Cascade));
    assert_eq!(update.notices[0].message, "drop cascades to table s.t");
    assert_eq!(f.catalog.tables().count(), 0);
    assert_eq!(f.catalog.schema(schema), None);
}
