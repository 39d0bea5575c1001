//! Random schemas, with writes and schema changes that PostgreSQL accepts in any order.

use testkit::random::Random;

const PRELUDE: &str = r#"
    create user seed_app password 'a'; create user seed_boss superuser; create role seed_staff; grant seed_staff to seed_app;
    create schema "Other Schema"; create extension citext;
    create type mood as enum ('sad', 'glad'); create domain amount as int check (value < 100); create type pair as (class regclass, note text);
    create function doubled(bigint) returns bigint immutable return $1 * 2;
    create function is_fine(bigint) returns bool immutable language plpgsql as 'begin return doubled($1) >= 0; end';
    create table audit (note text) partition by list (note);
    create table audit_old partition of audit for values in ('old'); create table audit_new partition of audit default;
    insert into audit values ('old');
    create function audited() returns trigger language plpgsql as 'begin insert into audit values (tg_op); return null; end';"#;

const NAMES: [&str; 7] = [
    "orders",
    "\"json\"",
    "\"system_user\"",
    "\"Odd \"\" 'name\"",
    "\"Other Schema\".orders",
    "\"user\"",
    "größe",
];

/// Column definitions with their values.
const TYPES: [(&str, &[&str]); 22] = [
    (
        "text",
        &[
            "''",
            r"E'a\tb\n\\ ä'",
            "(select string_agg(md5(i::text), '') from generate_series(1, 200) i)",
        ],
    ),
    ("varchar(5) check (# in ('a', 'b'))", &["'a'", "'b'"]),
    ("char(3)", &["'a'", "'abc'"]),
    ("citext", &["'Ann'", "'ann'"]),
    ("numeric", &["1.0", "1.00", "'NaN'"]),
    ("float8", &["0.1", "'-0'", "1e300"]),
    ("bool default true", &["false", "default"]),
    ("bytea", &[r"'\x00ff'", "''"]),
    ("timestamptz", &["now()", "'infinity'"]),
    ("date", &["'0044-03-15 BC'", "'2024-02-29'"]),
    ("interval", &["'1 mon -2 days'", "'24 hours'"]),
    ("uuid", &["gen_random_uuid()"]),
    ("json", &[r#"'{"a":  1}'"#, "'null'"]),
    ("jsonb", &[r#"'{"b": [1.50], "a": null}'"#]),
    ("point", &["'(0.1,2)'"]),
    ("int[]", &["'{}'", "'[0:1]={1,NULL}'"]),
    ("int4range", &["'empty'", "'[1,)'"]),
    ("mood", &["'sad'", "'glad'"]),
    ("amount", &["1", "99"]),
    ("regclass", &["'audit'", "'pg_class'"]),
    ("regtype[]", &["'{mood,int4}'"]),
    ("pair", &["'(audit,a b)'", "'(,)'"]),
];

/// Changes of one side alone: whether that is the source, the statement, and what the refusal must name.
pub const UNSUPPORTED: [(bool, &str, &str); 12] = [
    (true, "drop table audit_old", "audit_old"),
    (true, "alter table audit detach partition audit_old", "audit_old"),
    (true, "drop role seed_boss; create role seed_new", "seed_boss"),
    (true, "alter role seed_app password 'b'", "another password"),
    (true, "revoke seed_staff from seed_app", "seed_staff"),
    (true, "create table unseen as select 1 a; delete from unseen", "unseen"),
    (true, "alter table audit add unseen int; insert into audit values ('a', 1)", "unseen"),
    (true, "alter table audit_old rename to renamed; delete from renamed", "renamed"),
    (true, "alter table audit_old set unlogged", "unlogged table"),
    (true, "alter type mood add value 'mad'", "'mad'"),
    (false, "grant all on audit to public", "GRANT ALL"),
    (false, "delete from audit_old", "audit_old differs"),
];

/// The order that docs/guides/migrating.md gives for a schema change.
#[derive(Clone, Copy, Debug)]
pub enum Order {
    ShanghaiFirst,
    SourceFirst,
    /// It leaves the schema as it was.
    SourceOnly,
}

#[derive(Default)]
pub struct Schema {
    tables: Vec<Table>,
    /// It makes names unique.
    counter: usize,
}

/// Each also has the columns `id` and `n`.
struct Table {
    name: String,
    number: usize,
    columns: Vec<(String, &'static [&'static str])>,
    /// A primary key that may be dropped.
    has_plain_key: bool,
    is_partitioned: bool,
}

impl Schema {
    /// With the script that creates and fills it.
    pub fn new(random: &mut Random) -> (Self, String) {
        let (mut schema, mut script) = (Self::default(), PRELUDE.to_owned());
        let first = random.below(NAMES.len() as u64) as usize;
        for name in NAMES.iter().cycle().skip(first).take(2 + random.below(3) as usize) {
            script += &schema.create_table(name, random);
            let table = schema.tables.last().unwrap();
            script.extend((0..random.below(12)).map(|_| table.insert(random)));
            if random.below(3) == 0 {
                script += &format!(
                    "insert into {name} (n) values (0); alter table {name} add check (n > 0) not valid;"
                );
            }
        }
        (schema, script)
    }

    /// One transaction.
    pub fn write(&self, random: &mut Random) -> String {
        let statements = (0..=random.below(3)).map(|_| {
            let table = random.choose(&self.tables);
            match random.below(200) {
                0 => format!("truncate {} cascade;", table.name),
                1..10 => format!("savepoint s; {} rollback to s;", table.insert(random)),
                10..20 => {
                    format!("update {} set id = default, n = 1 where id % 7 = 0;", table.name)
                }
                20..110 => table.insert(random),
                _ => table.update_or_delete(random),
            }
        });
        format!("begin; {} commit", statements.collect::<String>())
    }

    /// It uses no sequence, because the way back does not carry those.
    pub fn write_after_cut_over(&self, random: &mut Random) -> String {
        self.tables.iter().map(|table| table.update_or_delete(random)).collect()
    }

    /// [`Order::SourceFirst`] needs a subscription that `is_running`.
    pub fn change(&mut self, random: &mut Random, is_running: bool) -> (Order, String) {
        self.counter += 1;
        let (new, count) = (format!("x{}", self.counter), self.tables.len());
        let at = random.below(count as u64) as usize;
        let table = &mut self.tables[at];
        let (name, number) = (table.name.clone(), table.number);
        let addition = match random.below(if is_running { 13 } else { 10 }) {
            0 => format!("alter table {name} add {}", table.add_column(new, random)),
            1 => format!("create index {new} on {name} (n) where n > 1"),
            2 => format!("alter table {name} alter n type bigint"),
            3 | 4 if table.has_plain_key => {
                table.has_plain_key = false;
                format!("alter table {name} drop constraint key{number}")
            }
            3 | 4 if table.is_partitioned => format!(
                "create table {new} partition of {name} for values from (-{0}9) to (-{0}0)",
                self.counter
            ),
            5 => format!(
                "create role seed_{new}; grant select on {name} to seed_{new}; alter role seed_{new} set lock_timeout = '2s'"
            ),
            6 => format!(
                "create view {new} as select id from {name}; comment on view {new} is 'new'"
            ),
            7 => {
                return (
                    Order::SourceOnly,
                    format!(
                        "create table {new} as select 1 a; delete from {new}; drop table {new}"
                    ),
                );
            }
            8 => return (Order::SourceOnly, format!("vacuum full {name}")),
            10 if !table.columns.is_empty() => {
                return (
                    Order::SourceFirst,
                    format!("alter table {name} drop {}", table.columns.remove(0).0),
                );
            }
            11 => {
                table.name = format!("{}{new}", name.rfind('.').map_or("", |dot| &name[..=dot]));
                return (Order::SourceFirst, format!("alter table {name} rename to {new}"));
            }
            12 if count > 1 => {
                self.tables.remove(at);
                return (Order::SourceFirst, format!("drop table {name} cascade"));
            }
            _ => self.create_table(&new, random),
        };
        (Order::ShanghaiFirst, addition)
    }

    fn create_table(&mut self, name: &str, random: &mut Random) -> String {
        self.counter += 1;
        let (number, shape) = (self.counter, random.below(8));
        let mut table = Table {
            name: name.to_owned(),
            number,
            columns: Vec::new(),
            has_plain_key: shape < 2,
            is_partitioned: shape == 2,
        };
        let id = *random.choose(&["serial", "bigint generated by default as identity"]);
        let mut columns =
            vec![format!("id {}, n int", if table.is_partitioned { "bigserial" } else { id })];
        columns.extend((0..random.below(6)).map(|at| table.add_column(format!("c{at}"), random)));
        let key = format!("constraint key{number} primary key (id)");
        let rest = match shape {
            0 | 1 => format!(", {key})"),
            2 => format!(
                ", {key}) partition by range (id); create table low{number} partition of {name} for values from (0) to (9);
                 create table high{number} partition of {name} default"
            ),
            3 => format!(
                ", {key}, fine bool generated always as (is_fine(id)) stored);
                 create table child{number} (id bigint references {name} on update cascade on delete cascade)"
            ),
            4 => format!("); create unique index key{number} on {name} (id); alter table {name} replica identity using index key{number}"),
            5 => format!("); create table heir{number} (more int) inherits ({name})"),
            _ => ")".to_owned(),
        };
        let extra = match random.below(6) {
            0 => format!("alter table {name} add check (is_fine(id));"),
            1 => format!(
                "create trigger audited after delete on {name} for each row execute function audited();"
            ),
            2 => format!("create materialized view count{number} as select count(*) from {name};"),
            3 => format!(
                "alter table {name} owner to seed_app, enable row level security; create policy own on {name} using (id > 3);"
            ),
            _ => String::new(),
        };
        self.tables.push(table);
        format!("create table {name} ({}{rest}; {extra}", columns.join(", "))
    }
}

impl Table {
    /// Returns its definition.
    fn add_column(&mut self, name: String, random: &mut Random) -> String {
        let (ty, values) = *random.choose(&TYPES);
        let definition = format!("{name} {}", ty.replace('#', &name));
        self.columns.push((name, values));
        definition
    }

    /// Some of its columns, and values for them.
    fn assignments(&self, random: &mut Random) -> (String, String) {
        let (mut names, mut values) = ("n".to_owned(), (1 + random.below(9)).to_string());
        for (name, choices) in &self.columns {
            if random.below(3) > 0 {
                names += &format!(", {name}");
                values += &format!(", {}", random.choose(choices));
            }
        }
        (names, values)
    }

    fn insert(&self, random: &mut Random) -> String {
        let (names, values) = self.assignments(random);
        format!("insert into {} ({names}) values ({values});", self.name)
    }

    fn update_or_delete(&self, random: &mut Random) -> String {
        let ((names, values), rest) = (self.assignments(random), random.below(5));
        match random.below(3) {
            0 => format!("delete from {} where id % 5 = {rest};", self.name),
            _ => {
                format!("update {} set ({names}) = row({values}) where id % 5 = {rest};", self.name)
            }
        }
    }
}
