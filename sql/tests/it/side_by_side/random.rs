//! Random DDL in concurrent transactions. The catalog that they commit must be sound.

use crate::harness::{Client, Database};
use catalog::{Catalog, persistence};
use std::collections::HashSet;

const SESSIONS: u64 = 4;
const ROUNDS: u64 = 12;
/// Of a session in a round.
const TRANSACTIONS: usize = 10;

/// Each `#` becomes 0 or 1, so that statements often meet.
const STATEMENTS: &[&str] = &[
    "create schema if not exists s#",
    "create schema if not exists s#",
    "alter schema s# rename to s#",
    "drop schema s# cascade",
    "create role r#",
    "drop role r#",
    "drop owned by r# cascade",
    "grant r# to r#",
    "revoke r# from r#",
    "alter role r# set work_mem = '1#MB'",
    "create domain s#.d# as int",
    "create domain s#.d# as s#.d# check (s#.f#(value) >= 0)",
    "alter domain s#.d# rename to t#",
    "drop domain s#.d# cascade",
    "create function s#.f#(int) returns int language sql immutable return #",
    "create function s#.f#(s#.d#) returns int language sql return #",
    "alter function s#.f#(int) rename to f#",
    "drop function s#.f#(int) cascade",
    "create sequence s#.q#",
    "alter sequence s#.q# set schema s#",
    "drop sequence s#.q# cascade",
    "create table s#.t# (id int primary key, c# int)",
    "create table s#.t# (id int primary key, c# int)",
    "create table s#.t# (id serial primary key, c# s#.d#)",
    "create table s#.t# (id int primary key references s#.t#, c# int default nextval('s#.q#'))",
    "alter table s#.t# add c# int check (s#.f#(id) >= 0)",
    "alter table s#.t# add c# s#.t#",
    "alter table s#.t# drop c# cascade",
    "alter table s#.t# rename c# to c#",
    "alter table s#.t# rename to t#",
    "alter table s#.t# set schema s#",
    "alter table s#.t# owner to r#",
    "create index q# on s#.t# (c#)",
    "drop table s#.t# cascade",
    "create or replace view s#.v# as select id, c# as c from s#.t#",
    "create or replace view s#.v# as select id, s#.f#(c) as c from s#.v#",
    "drop view s#.v#",
    "grant select on s#.t# to r#",
    "grant select (c#) on s#.t# to r#",
    "comment on column s#.t#.c# is '#'",
    "alter default privileges in schema s# grant select on tables to r#",
    "create policy p# on s#.t# to r# using (id in (select id from s#.t#))",
];

/// Queries for references to what is not there.
const DANGLING: &[&str] = &[
    "select relname from pg_class where relnamespace not in (select oid from pg_namespace)",
    "select relname from pg_class where relowner not in (select oid from pg_roles)",
    "select conname from pg_constraint where contype = 'f' and confrelid not in (select oid from pg_class)",
    "select roleid from pg_auth_members where roleid not in (select oid from pg_roles)",
    "select setrole from pg_db_role_setting where setrole not in (select oid from pg_roles)",
    "select defaclrole from pg_default_acl where defaclnamespace not in (select oid from pg_namespace)",
    "select polname from pg_policy, unnest(polroles) r where r not in (select oid from pg_roles)",
    "select relname from pg_class where relacl::text ~ 'OID|[{,][0-9]+='",
    "select objoid from pg_description where classoid = 1259 and objsubid > 0 and not exists
        (select from pg_attribute where attrelid = objoid and attnum = objsubid and not attisdropped)",
    "select 1 from pg_auth_members a join pg_auth_members b on (a.roleid, a.member) = (b.member, b.roleid)",
];

/// What a user can see of the schema, without OIDs.
pub async fn dump(client: &mut Client) -> String {
    let queries = "
        select relnamespace::regnamespace::text, relname, relacl::text, attname, format_type(atttypid, null)
            from pg_class c left join pg_attribute on attrelid = c.oid where c.oid >= 16384 order by 1, 2, 4;
        select rolname, rolcanlogin, rolpassword is null from pg_authid order by 1;
        select roleid::regrole::text, member::regrole::text from pg_auth_members order by 1, 2;
        select setconfig from pg_db_role_setting;
        select nspname, nspacl from pg_namespace order by 1";
    let answer = client.run(queries).await;
    assert!(!answer.contains("ERROR"), "{answer}");
    answer
}

/// The stored catalog loads, has no name twice and no dangling reference, and all of its stored text binds. `fresh` has
/// just been started on the same data.
pub async fn check_stored_catalog(db: &Database, fresh: &Database) {
    let records = db.stored(persistence::span()).await;
    let catalog = Catalog::load(records).unwrap().unwrap();
    let (mut names, mut uses) = (HashSet::new(), Vec::new());
    let mut take =
        |scope: u32, name: &str| assert!(names.insert((scope, name.to_owned())), "{name} twice");
    catalog.roles().for_each(|role| take(0, &role.name));
    let database = catalog.database_named("shanghai").unwrap().oid;
    catalog.schemas_of(database).for_each(|schema| take(database, &schema.name));
    catalog.sequences_of(database).for_each(|sequence| take(sequence.schema, &sequence.name));
    let qualified = |schema, name: &str| format!("{}.{name}", catalog.schema_name(schema).unwrap());
    for table in catalog.tables_of(database) {
        take(table.schema, &table.name);
        table.indexes.iter().for_each(|index| take(table.schema, &index.name));
        let mut sequences = table.columns.iter().flat_map(|column| &column.default_sequences);
        assert!(sequences.all(|oid| catalog.sequence(*oid).is_some()), "{}", table.name);
        uses.push(format!(
            "explain insert into {} default values",
            qualified(table.schema, &table.name)
        ));
    }
    for view in catalog.views_of(database) {
        take(view.schema, &view.name);
        uses.push(format!("explain select * from {}", qualified(view.schema, &view.name)));
    }
    for ty in catalog.types_of(database) {
        assert_eq!(catalog.type_in(ty.schema, &ty.name), Some(ty.oid));
        assert!(catalog.relation(ty.schema, &ty.name).is_none_or(|own| own.columns().is_empty()));
        uses.push(format!("explain select null::{}", qualified(ty.schema, &ty.name)));
    }
    let mut fresh = fresh.connect().await;
    for query in DANGLING {
        fresh.expect(&[(query, "SELECT 0")]).await;
    }
    for query in uses {
        let answer = fresh.run(&query).await;
        // One session alone can define a policy or a view by itself.
        let is_cycle = answer.contains("ERROR 42P17") || answer.contains("ERROR 54001");
        assert!(!answer.contains("ERROR") || is_cycle, "{query}: {answer}");
    }
    assert_eq!(dump(&mut db.connect().await).await, dump(&mut fresh).await);
}

struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }

    fn statement(&mut self) -> String {
        let template = STATEMENTS[self.below(STATEMENTS.len())];
        template
            .chars()
            .map(|c| if c == '#' { ['0', '0', '1'][self.below(3)] } else { c })
            .collect()
    }
}

/// Returns how many statements have committed.
async fn change_at_random(mut client: Client, mut random: Random) -> usize {
    let mut committed = 0;
    client.run("set lock_timeout = '20ms'").await;
    for _ in 0..TRANSACTIONS {
        let isolation = ["read committed", "repeatable read", "serializable"][random.below(3)];
        client.run(&format!("begin isolation level {isolation}")).await;
        let mut done = 0;
        for _ in 0..=random.below(4) {
            let statement = random.statement();
            let answer = client.run(&format!("savepoint s; {statement}")).await;
            assert!(
                !answer.contains("ERROR XX") && !answer.contains("ERROR 40001"),
                "{statement}: {answer}"
            );
            match answer.contains("ERROR") || random.below(10) == 0 {
                true => drop(client.run("rollback to s").await),
                false => done += 1,
            }
            tokio::task::yield_now().await;
        }
        let answer = client.run("commit").await;
        // ROLLBACK TO frees the lock on a table whose definition SERIALIZABLE still validates.
        let has_conflict = isolation == "serializable"
            && answer.starts_with("ERROR 40001")
            && answer.contains("concurrent schema change");
        assert!(answer == "COMMIT" || has_conflict, "{isolation}: {answer}");
        committed += if has_conflict { 0 } else { done };
    }
    committed
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_random_ddl_leaves_a_sound_catalog() {
    let first = std::env::var("SHANGHAI_SEED").map_or(1, |seed| seed.parse().unwrap());
    let seeds = if std::env::var_os("SHANGHAI_SOAK").is_some() { 300 } else { 6 };
    for seed in first..first + seeds {
        println!("SHANGHAI_SEED={seed}");
        let (db, mut committed) = (Database::new(), 0);
        // A later DROP could hide a fault, so the catalog is checked after each round.
        for round in 0..ROUNDS {
            let mut sessions = tokio::task::JoinSet::new();
            for session in 0..SESSIONS {
                let random = Random((seed * ROUNDS + round) * SESSIONS + session);
                sessions.spawn(change_at_random(db.connect().await, random));
            }
            committed += sessions.join_all().await.into_iter().sum::<usize>();
            check_stored_catalog(&db, &db.copy()).await;
        }
        assert!(committed > 50, "{committed} statements have committed");
    }
}
