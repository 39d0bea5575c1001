//! A catalog made by SQL, and plans made against it.

use binder::BindContext;
use catalog::Catalog;
use datum::{SqlType, TypeContext};
use plan::{DdlPlan, Plan, Planned};
use schema_changes::{CatalogChange, table, view};
use sql_error::SqlError;
use std::sync::Arc;

pub struct World {
    pub catalog: Arc<Catalog>,
    database: u32,
    role: u32,
}

impl World {
    /// The tables that these tests talk about.
    pub fn new() -> Self {
        let mut world = Self::bare();
        world.fill();
        world
    }

    /// Only what every cluster has.
    pub fn bare() -> Self {
        functions::install();
        let catalog = Arc::new(catalog::bootstrap::catalog());
        let database = catalog.database_named("postgres").expect("it is bootstrapped").oid;
        let role = catalog.role_named("shanghai").expect("it is bootstrapped").oid;
        Self { catalog, database, role }
    }

    fn fill(&mut self) {
        for sql in [
            "create table t (id int primary key, a int, s text, d numeric(12,2), ts timestamp)",
            "create table u (id bigint primary key, t_id int references t (id), name varchar(20) not null default 'x', check (id > 0))",
            "create table nokey (a int, b text)",
            "create table pair (x int, y text, z int, primary key (x, y))",
            "create table serials (id serial primary key, n int generated always as identity)",
            "create table accounts (aid int primary key, bid int, abalance int, filler char(84))",
        ] {
            self.run(sql);
        }
        for sql in
            ["create index u_name on u (name, id desc)", "create unique index u_t on u (t_id)"]
        {
            self.run(sql);
        }
        self.run("create view v as select id, a + 1 as next from t where a is not null");
    }

    /// Carries out a schema statement.
    pub fn run(&mut self, sql: &str) {
        let planned = self.plan(sql).unwrap_or_else(|e| panic!("{sql}: {e:?}"));
        let Plan::Ddl(ddl) = planned.plan else { panic!("{sql} is not DDL") };
        let path = ["public".to_string()];
        let mut change = CatalogChange::new(&self.catalog, self.database, self.role, &path);
        match *ddl {
            DdlPlan::CreateTable { table, .. } => {
                table::create_table(&mut change, table).expect(sql);
            }
            DdlPlan::CreateIndex { index, .. } => {
                table::create_index(&mut change, index).expect(sql);
            }
            DdlPlan::CreateView { view, .. } => {
                view::create_view(&mut change, view).expect(sql);
            }
            other => panic!("{sql}: {other:?}"),
        }
        self.catalog = change.finish().catalog;
    }

    pub fn plan(&self, sql: &str) -> Result<Planned, SqlError> {
        self.plan_with(sql, &[])
    }

    pub fn plan_with(&self, sql: &str, param_types: &[SqlType]) -> Result<Planned, SqlError> {
        let statement = syntax::parse_one(sql, catalog::TABLE_OPTIONS)?;
        let path = ["public".to_string()];
        let types = TypeContext::default();
        let context = BindContext {
            catalog: &self.catalog,
            database: self.database,
            search_path: &path,
            param_types,
            types: &types,
            user: "shanghai",
            session_user: "shanghai",
            rights: &catalog::Rights::unrestricted(catalog::builtin::BOOTSTRAP_ROLE),
            row_security: true,
            privilege_rules: datum::PgVersion::V15,
            optimizer: Some(&optimizer::CostBased),
            interrupt: &|| Ok(()),
        };
        binder::bind(&statement, &context)
    }

    /// The plan's shape in one line: what finds the rows.
    #[allow(dead_code)]
    pub fn shape(&self, sql: &str) -> String {
        match self.plan(sql) {
            Ok(planned) => shape(&planned.plan),
            Err(error) => describe(&error),
        }
    }
}

/// `42703 column "x" does not exist @ 8`
pub fn describe(error: &SqlError) -> String {
    let at = error.position.map_or_else(String::new, |p| format!(" @ {p}"));
    format!("{} {}{at}", error.sqlstate, error.message)
}

fn shape(plan: &Plan) -> String {
    match plan {
        Plan::Oltp(oltp) => access(&oltp.access),
        Plan::Query(_) => "relational".to_string(),
        Plan::Write(write) => match &write.op {
            plan::WriteOp::Merge(_) => "merge".to_string(),
            plan::WriteOp::Insert(_) => "insert".to_string(),
            plan::WriteOp::Update(op) => format!("update {}", source(&op.source)),
            plan::WriteOp::Delete(op) => format!("delete {}", source(&op.source)),
        },
        Plan::WithValues { first, queries, body } => {
            let queries: Vec<String> = queries.iter().map(shape).collect();
            format!("${} = ({}), {}", first + 1, queries.join(", "), shape(body))
        }
        other => format!("{other:?}"),
    }
}

fn source(source: &plan::TargetSource) -> String {
    match source {
        plan::TargetSource::Keys { access: a, .. } => access(a),
        plan::TargetSource::Rel { .. } => "relational".to_string(),
        plan::TargetSource::CurrentOf(_) => "cursor".to_string(),
    }
}

fn access(access: &plan::Access) -> String {
    use plan::{Access, KeyBound, KeyPart};
    let range = |range: &plan::KeyRange| {
        let index = if range.index == catalog::table::ROWS_INDEX { "rows" } else { "index" };
        let prefix = range.prefix.iter().map(|part| match part {
            KeyPart::Equal(_) => "=".to_owned(),
            KeyPart::OneOf(values) => format!("in{}", values.len()),
            KeyPart::AnyOf(_) => "any".to_owned(),
            KeyPart::IsNull => "null".to_owned(),
            KeyPart::Skip(_) => "skip".to_owned(),
        });
        let bounds = range.bounds.iter().map(|bound| match bound {
            KeyBound::Compare(op, _) => op.symbol().to_owned(),
            KeyBound::Row(op, values) => format!("row{}{}", values.len(), op.symbol()),
            KeyBound::Prefix(..) => "prefix".to_owned(),
            KeyBound::NotNull => "notnull".to_owned(),
        });
        let back = range.reverse.then(|| "backward".to_owned());
        let words: Vec<String> =
            [index.to_owned()].into_iter().chain(prefix).chain(bounds).chain(back).collect();
        words.join(" ")
    };
    match access {
        Access::Values(rows) => format!("values {}", rows.len()),
        Access::PkGet { key } => format!("get {}", key.len()),
        Access::Index { range: own, .. } => range(own),
        Access::Inverted(scan) => format!("search of {} matches", scan.search.matches().len()),
        Access::Nearest(scan) => format!("nearest by index {}", scan.index),
        Access::Union(ranges) => ranges.iter().map(range).collect::<Vec<_>>().join(" or "),
    }
}
