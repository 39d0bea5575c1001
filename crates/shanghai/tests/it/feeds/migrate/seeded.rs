//! Moves random schemas from PostgreSQL 15 and 18 under random writes and schema changes, and sometimes kills the command.
//!
//! Every fourth seed changes one side alone, and must be refused with the cause. The others must end with equal dumps. Before the
//! cut-over no statement may fail on the source. `SHANGHAI_MIGRATE_SEEDS=20..30` chooses the seeds; they do not decide the timing.

use super::random_schema::{Order, Schema, UNSUPPORTED};
use super::*;
use std::cell::LazyCell;
use std::sync::Mutex;
use std::time::Duration;
use testkit::random::Random;

#[test]
fn random_schemas_arrive_equal_or_are_refused_with_the_cause() {
    let seeds = match std::env::var("SHANGHAI_MIGRATE_SEEDS") {
        Ok(range) => {
            let (start, end) = range.split_once("..").expect("a range such as 20..30");
            start.parse().unwrap()..end.parse().unwrap()
        }
        Err(_) if crate::soak() => 0..100,
        Err(_) => 1..4_u64,
    };
    let sources = Major::ALL.map(|major| (major, LazyCell::new(move || Postgres::start_at(major))));
    let node = crate::node();
    for seed in seeds {
        println!("SHANGHAI_MIGRATE_SEEDS={seed}..{}", seed + 1);
        let (major, postgres) = &sources[usize::from(seed % 3 != 2)];
        let servers = [postgres.server(), node.server()];
        for server in &servers {
            psql(server, "create database moved");
        }
        let [from, to] = servers.each_ref().map(|server| server.with_database("moved"));
        Trial { from, to, major: *major }.run(seed);
        for server in &servers {
            psql(server, "drop database moved with (force)");
            psql(
                server,
                &psql(
                    server,
                    "select 'drop role ' || rolname || ';' from pg_roles where rolname ~ '^seed_'",
                ),
            );
        }
    }
}

struct Trial {
    from: Server,
    to: Server,
    major: Major,
}

impl Trial {
    fn run(&self, seed: u64) {
        let random = &mut Random::new(seed);
        let streams_back = random.below(2) == 0;
        let (schema, script) = Schema::new(random);
        psql(&self.from, &script);
        if streams_back {
            psql(&self.from, "alter function is_fine set search_path = public");
        }
        let schema = Arc::new(Mutex::new(schema));
        let writer = self.start_writer(schema.clone(), random.fork(1));
        self.begin_move(&schema, random);
        for _ in 0..random.below(5) {
            self.change_schema(&schema, random, true);
        }
        let mut cut_over = self.migrate();
        cut_over.arg("--cut-over").args(streams_back.then_some("--stream-back"));
        if seed % 4 == 3 {
            let (is_on_source, change, cause) = UNSUPPORTED[seed as usize / 4 % UNSUPPORTED.len()];
            let no_writes = schema.lock().unwrap();
            psql(if is_on_source { &self.from } else { &self.to }, change);
            drop(no_writes);
            let report = failure(cut_over);
            assert!(report.contains(cause) && !report.contains("are equal"), "{change}:\n{report}");
            output_of(self.migrate().arg("--abandon")).unwrap();
            writer.stop();
        } else {
            success(cut_over);
            writer.stop();
            if streams_back {
                psql(&self.to, &schema.lock().unwrap().write_after_cut_over(random));
                success(self.migrate());
                drop_way_back(&self.from);
            }
            self.assert_equal_dumps(streams_back);
        }
        let left = "table pg_publication; table pg_replication_slots; table pg_event_trigger; select relname from pg_class where relreplident = 'f'";
        until(&self.from, left, "");
    }

    fn migrate(&self) -> Command {
        let mut command = self.from.command_of(self.major, binary().to_str().unwrap());
        command.args(["migrate", "--from", &self.from.url(), "--to", &self.to.url()]);
        command
    }

    /// It writes until the cut-over ends its session.
    fn start_writer(&self, schema: Arc<Mutex<Schema>>, mut random: Random) -> Background {
        let (mut client, outside) =
            (Some(session(&self.from)), self.from.with_database("postgres"));
        let mut pacer = session(&outside);
        Background::repeat(move || {
            // It slows down while Shanghai is behind, or on a busy machine the move would never catch up.
            pacer.query("select pg_sleep(least((pg_current_wal_lsn() - confirmed_flush_lsn) / 5e4, 2)) from pg_replication_slots where not temporary").unwrap();
            let Some(open) = &mut client else { return };
            let schema = schema.lock().unwrap();
            let sql = schema.write(&mut random);
            let answer = open.query(&sql).unwrap_or_default();
            if answer.last().is_none_or(|tag| tag != "COMMIT") {
                let is_paused = "select count(*) from pg_db_role_setting where 'default_transaction_read_only=on' = any (setconfig)";
                assert!(answer.iter().all(|line| !line.starts_with("ERROR")), "{sql}: {answer:?}");
                assert_eq!(ask(&outside, is_paused).unwrap(), "1", "{sql}: {answer:?}");
                client = None;
            }
        })
    }

    /// The first run races with schema changes, so it may see one on a single side.
    fn begin_move(&self, schema: &Mutex<Schema>, random: &mut Random) {
        let mut first =
            self.migrate().stdout(Stdio::inherit()).stderr(Stdio::piped()).spawn().unwrap();
        until(&self.to, "select count(*) from shanghai.subscriptions", "1");
        for _ in 0..random.below(4) {
            std::thread::sleep(Duration::from_millis(random.below(400)));
            self.change_schema(schema, random, false);
        }
        let signal = *random.choose(&[None, None, Some("INT"), Some("KILL")]);
        if let Some(signal) = signal {
            std::thread::sleep(Duration::from_millis(random.below(1500)));
            end_with(signal, &mut first);
        }
        let output = first.wait_with_output().unwrap();
        if !output.status.success() {
            let error = String::from_utf8(output.stderr).unwrap();
            assert!(signal.is_some() || error.contains("run this command again"), "{error}");
            success(self.migrate());
        }
    }

    fn change_schema(&self, schema: &Mutex<Schema>, random: &mut Random, is_running: bool) {
        // Writes wait meanwhile, or the two sessions could deadlock with each other.
        let mut schema = schema.lock().unwrap();
        let (order, sql) = schema.change(random, is_running);
        println!("{order:?}: {sql}");
        if matches!(order, Order::ShanghaiFirst) {
            self.change_target(&sql);
        }
        psql(&self.from, &sql);
        if matches!(order, Order::SourceFirst) {
            let position = ask(&self.from, "select pg_current_wal_flush_lsn()").unwrap();
            until(
                &self.to,
                &format!("select applied_lsn >= '{position}' from shanghai.subscriptions"),
                "t",
            );
            self.change_target(&sql);
        }
    }

    /// Like any client's, its transaction may lose a conflict with the subscription's.
    fn change_target(&self, sql: &str) {
        while let Err(error) = ask(&self.to, sql) {
            assert!(error.contains("40001") || error.contains("40P01"), "{sql}: {error}");
        }
    }

    fn assert_equal_dumps(&self, streams_back: bool) {
        psql(&self.from, "begin read write; drop schema shanghai_migrate_fence cascade; commit");
        let [there, mut here] = [&self.from, &self.to].map(|side| self.dump_after_restore(side));
        here.retain(|line| !(streams_back && line.ends_with("REPLICA IDENTITY FULL;")));
        let only_in = |a: &[String], b: &[String]| {
            Vec::from_iter(a.iter().filter(|line| !b.contains(line)).cloned())
        };
        assert!(
            there == here,
            "source: {:#?}\nShanghai: {:#?}",
            only_in(&there, &here),
            only_in(&here, &there)
        );
        let roles = "select rolname, rolsuper, rolcanlogin, rolpassword, pg_has_role(rolname, 'seed_staff', 'member')
                     from pg_authid where rolname ~ '^seed_' order by 1";
        assert_eq!(psql(&self.from, roles), psql(&self.to, roles));
    }

    /// Its sorted lines, each with the first line of its statement. A trip through PostgreSQL gives both sides one spelling.
    fn dump_after_restore(&self, side: &Server) -> Vec<String> {
        let dump = |server: &Server| {
            let mut command = server.command_of(self.major, "pg_dump");
            if server.port == self.to.port {
                command.env("PGOPTIONS", format!("-c {}", self.major.setting()));
            }
            output_of(command.arg("--no-publications")).unwrap()
        };
        let (outside, restored) =
            (self.from.with_database("postgres"), self.from.with_database("restored"));
        let script = tempfile::NamedTempFile::new().unwrap();
        // PostgreSQL could not restore a check that calls is_fine.
        std::fs::write(&script, dump(side).replace("'search_path', ''", "'search_path', 'public'"))
            .unwrap();
        psql(&outside, "create database restored");
        let (_, errors) = psql_file(&restored, script.path(), &[]);
        assert!(!errors.contains("ERROR"), "{errors}");
        let mut lines = Vec::new();
        for statement in
            dump(&restored).split("\n\n").map(str::trim).filter(|own| !own.starts_with(['-', '\\']))
        {
            let first = statement.lines().next().unwrap_or_default();
            lines.extend(
                statement.lines().map(|line| format!("{first} {}", without_not_null_name(line))),
            );
        }
        psql(&outside, "drop database restored with (force)");
        lines.sort();
        lines
    }
}

/// In Shanghai, the generated name follows a renamed table.
fn without_not_null_name(line: &str) -> String {
    match (line.find(" CONSTRAINT "), line.rfind(" NOT NULL")) {
        (Some(start), Some(end)) if line.contains("_not_null") => {
            [&line[..start], &line[end..]].concat()
        }
        _ => line.to_owned(),
    }
}
