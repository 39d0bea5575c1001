//! Indexes follow the text search configurations that they use.

use crate::harness::Database;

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
