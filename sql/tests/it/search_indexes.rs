//! Indexes follow the text search configurations that they use.

use crate::harness::{Client, Database};

const SCHEMA: &str = "create text search dictionary words (template = simple);
    create text search configuration own (parser = default);
    alter text search configuration own add mapping for asciiword with words;
    create function indexed(text) returns tsvector immutable language plpgsql as $$begin return to_tsvector('public.own', $1); end$$;
    create table t (id int primary key, body text, lang regconfig default 'own');
    insert into t values (1, 'the rats'), (2, 'a cat');
    create index on t using gin (indexed(body));
    create index on t using gin (to_tsvector(lang, body))";

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_definition_rebuilds_the_indexes() {
    let mut c = Database::new().connect().await;
    c.run(SCHEMA).await;
    c.run("create index concurrently on t using gin (to_tsvector('own', body))").await;
    c.run("set enable_seqscan = off").await;
    for change in [
        "alter text search dictionary words (stopwords = english)",
        "alter text search configuration own alter mapping replace words with english_stem",
    ] {
        c.run(change).await;
        let checked = c.run("reindex (check) table t").await;
        assert!(!checked.contains("ERROR"), "{change}: {checked}");
    }
    for vector in ["to_tsvector('own', body)", "to_tsvector(lang, body)", "indexed(body)"] {
        let found = c.run(&format!("select id from t where {vector} @@ 'rat'::tsquery")).await;
        assert_eq!(found, c.run("select 1").await, "{vector}");
    }
}

async fn with_own_configuration(db: &Database, schema: &str) -> Client {
    let mut c = db.connect().await;
    let sql = format!("create text search configuration own (copy = simple); {schema}");
    let made = c.run(&sql).await;
    assert!(!made.contains("ERROR"), "{schema}: {made}");
    c
}

const STEM: &str =
    "alter text search configuration own alter mapping for asciiword with english_stem";

#[tokio::test(flavor = "multi_thread")]
async fn one_change_reaches_every_kind_of_use() {
    let db = Database::new();
    let schema = "create table t (body text, number oid default 'own'::regconfig, lang text default 'public.own');
        insert into t values ('rats');
        create function named(text) returns tsvector immutable language plpgsql as $$begin return to_tsvector('public.own', $1); end$$;
        create function given(text, text) returns tsvector immutable language plpgsql as $$begin return to_tsvector($1::regconfig, $2); end$$;
        create function implied(text, regconfig default 'own') returns tsvector immutable language sql as 'select to_tsvector($2, $1)'";
    let mut c = with_own_configuration(&db, schema).await;
    let vectors =
        ["named(body)", "given(lang, body)", "implied(body)", "to_tsvector(number, body)"];
    for vector in vectors {
        assert_eq!(c.run(&format!("create index on t using gin ({vector})")).await, "CREATE INDEX");
    }
    c.run(&format!("{STEM}; set enable_seqscan = off")).await;
    for vector in vectors {
        let found = c.run(&format!("select 1 from t where {vector} @@ 'rat'::tsquery")).await;
        assert_eq!(found, c.run("select 1").await, "{vector}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_configuration_stays_while_an_indexed_row_names_it() {
    let db = Database::new();
    let schema = "create table t (lang regconfig, body text); insert into t values ('own', 'rats');
        create index on t using gin (to_tsvector(lang, body))";
    let mut c = with_own_configuration(&db, schema).await;
    let drop = "drop text search configuration own";
    assert!(c.run(drop).await.starts_with("ERROR 42704"));
    assert_eq!(c.run("delete from t").await, "DELETE 1");
    assert!(!c.run(drop).await.contains("ERROR"));
}

#[tokio::test(flavor = "multi_thread")]
async fn rebuilding_needs_the_privileges_of_reindex() {
    let db = Database::new();
    let schema = "create role ann; alter text search configuration own owner to ann;
        create table t (body text); insert into t values ('rats'), ('rat');
        create unique index on t ((to_tsvector('own', body)::text))";
    let mut c = with_own_configuration(&db, schema).await;
    c.run("alter system set privileges = 'enforced'").await;
    c.run("set role ann").await;
    let refused = c.run(STEM).await;
    assert!(refused.starts_with("ERROR 42501"), "{refused}");
    c.run("reset role").await;
    assert!(c.run(STEM).await.starts_with("ERROR 23505"));
}
