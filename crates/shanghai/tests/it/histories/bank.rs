//! A bank whose transfer is a PL/pgSQL function, with a trigger that keeps a journal for each account.
//!
//! The bank checker finds half a transfer. The journals are lists of transfer ids, so the list-append checker finds a
//! trigger that fired twice, never, or for an aborted transfer.

use super::{Client, Cluster, Workload, ended, refusal};
use core_domain::IsolationLevel;
use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;
use testkit::check::bank::{self, Statement};
use testkit::check::{Model, Outcome, Recorder, list_append};
use testkit::overtime;
use testkit::random::Random;
use testkit::simple_client::BlockingClient;

const ACCOUNTS: u64 = 8;
const OPENING_BALANCE: i64 = 100;

/// An overdraft is found after the writes, so the exception block has to undo them and their triggers' effects.
/// `statement` reads each row by a query of its own: it relies on the one snapshot of a STABLE function.
const ROUTINES: &str = "
    CREATE FUNCTION book() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN
        UPDATE journals SET moved = moved + NEW.balance - OLD.balance, transfers = transfers || NEW.transfer
            WHERE id = NEW.id;
        RETURN NULL;
    END $$;
    CREATE TRIGGER book AFTER UPDATE ON accounts FOR EACH ROW EXECUTE FUNCTION book();
    CREATE FUNCTION transfer(number int, payer int, payee int, amount int) RETURNS bool LANGUAGE plpgsql AS $$
    DECLARE
        account int;
    BEGIN
        FOREACH account IN ARRAY ARRAY[least(payer, payee), greatest(payer, payee)] LOOP
            UPDATE accounts SET balance = balance + CASE id WHEN payer THEN -amount ELSE amount END, transfer = number
                WHERE id = account;
        END LOOP;
        IF (SELECT balance < 0 FROM accounts WHERE id = payer) THEN
            RAISE check_violation;
        END IF;
        RETURN true;
    EXCEPTION WHEN check_violation THEN
        RETURN false;
    END $$;
    CREATE FUNCTION statement(count int) RETURNS TABLE (balance int, moved int, transfers int[])
    STABLE LANGUAGE plpgsql AS $$
    BEGIN
        FOR account IN 0 .. count - 1 LOOP
            SELECT a.balance INTO STRICT balance FROM accounts a WHERE id = account;
            SELECT j.moved, j.transfers INTO STRICT moved, transfers FROM journals j
                WHERE id = account;
            RETURN NEXT;
        END LOOP;
    END $$";

pub struct Bank {
    isolation: IsolationLevel,
    schema: String,
    recorder: Recorder,
    statements: Mutex<Vec<Statement>>,
}

impl Workload for Bank {
    fn turn(&self, number: usize, client: &mut Client<'_>) {
        client.in_session(&self.settings(), |session, random| match random.below(3) {
            0 => self.read(number, session).is_ok(),
            _ => self.transfer(number, session, random),
        });
    }

    fn has_enough(&self) -> bool {
        let statements = self.statements.lock().unwrap().len();
        statements > 20 && self.recorder.history().count(Outcome::Committed) > statements + 30
    }

    fn judge(&self, cluster: &Cluster<'_>) {
        let read_last = || {
            let mut session = cluster.connect(0)?;
            session.query(&self.settings())?;
            self.read(usize::MAX, &mut session)
        };
        let before = self.statements.lock().unwrap().len();
        overtime::blocking_until(|| read_last().unwrap_or(false));
        assert!(self.has_enough(), "too little to judge");
        let (history, statements) = (self.recorder.history(), self.statements.lock().unwrap());
        assert!(statements.len() > before, "the cluster does not come back");
        let (level, reads) = (self.isolation.as_str(), statements.len());
        let [committed, aborted, unknown] =
            [Outcome::Committed, Outcome::Aborted, Outcome::Unknown].map(|own| history.count(own));
        println!(
            "{level}: {reads} reads, {} transfers, {aborted} aborted, {unknown} unknown",
            committed - reads
        );
        let errors = bank::check(&statements, ACCOUNTS, ACCOUNTS as i64 * OPENING_BALANCE);
        assert!(errors.is_empty(), "{level}: {}", errors[0]);
        let violations = list_append::violations(&history, Model::strong(self.isolation));
        assert!(violations.is_empty(), "{level}: {}", violations[0]);
    }
}

impl Bank {
    pub fn new(cluster: &Cluster<'_>, isolation: IsolationLevel, round: u64) -> Self {
        let schema = format!("{}_{round}", isolation.as_str().replace(' ', "_"));
        cluster.arrange(&format!("CREATE SCHEMA IF NOT EXISTS {schema}"));
        let accounts = format!("balance int DEFAULT {OPENING_BALANCE}, transfer int");
        cluster.make(&format!("{schema}.accounts"), &accounts, ACCOUNTS);
        let journals = "moved int DEFAULT 0, transfers int[] DEFAULT '{}'";
        cluster.make(&format!("{schema}.journals"), journals, ACCOUNTS);
        cluster.arrange(&format!("SET search_path = {schema}; {ROUTINES}"));
        Self { isolation, schema, recorder: Recorder::default(), statements: Mutex::default() }
    }

    fn settings(&self) -> String {
        let (schema, level) = (&self.schema, self.isolation.as_str());
        format!("SET search_path = {schema}; SET default_transaction_isolation = '{level}'")
    }

    /// Returns whether the session goes on.
    fn transfer(&self, client: usize, session: &mut BlockingClient, random: &mut Random) -> bool {
        let payer = random.below(ACCOUNTS);
        let payee = (payer + 1 + random.below(ACCOUNTS - 1)) % ACCOUNTS;
        let (number, amount) = (self.recorder.element(), 1 + random.below(60));
        let mut running = self.recorder.invoke(client);
        running.append(payer, number);
        running.append(payee, number);
        let end = match session
            .query(&format!("SELECT transfer({number}, {payer}, {payee}, {amount})"))
        {
            Ok(answer) if answer.first().is_some_and(|done| done == "f") => {
                ended(&answer).map(|_| Outcome::Aborted)
            }
            Ok(answer) => {
                assert_no_defect(&answer);
                ended(&answer)
            }
            Err(_) => Err(Outcome::Unknown),
        };
        running.finish(end.unwrap_or_else(|outcome| outcome));
        end.is_ok()
    }

    /// Records all balances and journals. Returns whether the query succeeded.
    fn read(&self, client: usize, session: &mut BlockingClient) -> io::Result<bool> {
        let mut running = self.recorder.invoke(client);
        let answer = session.query(&format!("SELECT * FROM statement({ACCOUNTS})"));
        let answer = match answer.inspect(|answer| assert_no_defect(answer)) {
            Ok(answer) if refusal(&answer).is_none() => answer,
            failed => {
                running.finish(Outcome::Aborted);
                return failed.map(|_| false);
            }
        };
        let mut balances = BTreeMap::new();
        for (account, row) in (0..ACCOUNTS).zip(&answer) {
            let fields: Vec<&str> = row.split('|').collect();
            let [balance, moved] = [0, 1].map(|at| fields[at].parse::<i64>().expect("a number"));
            assert!(balance >= 0, "account {account} is overdrawn: {answer:?}");
            assert_eq!(balance, OPENING_BALANCE + moved, "the journal of {account}: {answer:?}");
            let transfers = fields[2].trim_matches(['{', '}']).split_terminator(',');
            let transfers = transfers.map(|own| own.parse().expect("a number"));
            running.read(account, &transfers.collect::<Vec<u64>>());
            balances.insert(account, balance);
        }
        running.finish(Outcome::Committed);
        self.statements.lock().unwrap().push(Statement { client, balances });
        Ok(true)
    }
}

/// A fault explains neither an internal error nor a row that INTO STRICT misses.
fn assert_no_defect(answer: &[String]) {
    let is_defect = |error: &str| error.starts_with("XX") || error.starts_with("P0");
    assert!(!refusal(answer).is_some_and(is_defect), "{answer:?}");
}
