//! Sessions that go from node to node with their token, and now and then take another's.

use super::{Load, Nodes, TXN_TIMEOUT, Turn, begin, decode, encode, end, key, lock};
use crate::check::causal::{Seen, Sessions, Step};
use crate::random::Random;
use core_domain::{
    ConsistencyLevel, IsolationLevel, Key, KvResult, KvStore, ReadAt, ReadWish, Span,
    StatementMode, Timestamp, TxnOptions,
};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// Replicas that are cut off do not get further: those reads fail, and others go on.
const WAIT_MAX: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug)]
pub struct Causal {
    /// Its results are the reads that were served as causal, at most two for each write.
    pub load: Load,
    pub keys: u64,
}

/// What a session carries along.
#[derive(Clone, Debug, Default)]
pub struct Token {
    pub timestamp: Timestamp,
    /// The steps that it came from.
    pub after: Vec<usize>,
}

impl Causal {
    /// Where a counted value is stored; ascending.
    pub fn key(number: u64) -> Key {
        key("causal", number)
    }

    pub async fn run(&self, nodes: &Nodes) -> Vec<Step> {
        let sessions = Sessions::default();
        let tokens = Arc::new(Mutex::new(vec![Token::default(); self.load.clients]));
        let (keys, recording) = (self.keys, sessions.clone());
        let counted = sessions.clone();
        let results = move || {
            let steps = counted.steps();
            let (writes, _) = count(&steps);
            count_follower_reads(&steps).min(2 * writes)
        };
        self.load
            .run(nodes, results, move |turn| {
                let (sessions, tokens) = (recording.clone(), tokens.clone());
                async move { step(keys, turn, &sessions, &tokens).await }
            })
            .await;
        sessions.steps()
    }
}

async fn step(keys: u64, turn: Turn, sessions: &Sessions, tokens: &Mutex<Vec<Token>>) -> Random {
    let Turn { client, store, mut random } = turn;
    let mut token = {
        let tokens = tokens.lock();
        let mut token = tokens[client].clone();
        if random.below(6) == 0 {
            let other = &tokens[random.below(tokens.len() as u64) as usize];
            token.timestamp = token.timestamp.max(other.timestamp);
            token.after.extend(&other.after);
        }
        token
    };
    let whole = async {
        match random.below(3) {
            0 => {
                let first = random.below(keys);
                let second = (first + 1 + random.below(keys - 1)) % keys;
                write(&store, client, &[first.min(second), first.max(second)], &token, sessions)
                    .await
            }
            _ => read(&store, client, keys, &token, sessions).await,
        }
    };
    if let Ok(Ok(next)) = tokio::time::timeout(TXN_TIMEOUT, whole).await {
        token = next;
    }
    tokens.lock()[client] = token;
    random
}

/// Counts the keys up in one transaction; the token afterwards.
///
/// # Errors
/// It may have committed nevertheless, which the history says, too.
pub async fn write(
    store: &Arc<dyn KvStore>,
    session: usize,
    keys: &[u64],
    token: &Token,
    sessions: &Sessions,
) -> KvResult<Token> {
    let step = sessions.begin(session, token.after.clone());
    let txn = begin(store, IsolationLevel::ReadCommitted).await?;
    let statements = async {
        for number in keys {
            let key = Causal::key(*number);
            let seen = seen(lock(&txn, &key).await?.as_ref());
            sessions.saw(step, *number, seen);
            sessions.writes(step, *number, seen.version + 1);
            txn.put(key, encode(&[seen.version + 1, step as u64]))?;
        }
        Ok(())
    };
    let done = statements.await;
    if done.is_err() {
        end(&txn, &done).await;
        return done.map(|()| token.clone());
    }
    let committed = txn.commit().await?;
    sessions.served(step, format!("committed at {:?}", committed.timestamp));
    Ok(Token { timestamp: committed.timestamp.max(token.timestamp), after: vec![step] })
}

/// Reads all keys in one snapshot, wherever they are near; the token afterwards.
///
/// # Errors
/// No replica got so far in time.
pub async fn read(
    store: &Arc<dyn KvStore>,
    session: usize,
    keys: u64,
    token: &Token,
    sessions: &Sessions,
) -> KvResult<Token> {
    let (level, after) = (ConsistencyLevel::Causal, token.timestamp);
    let wish = ReadWish { level, after, wait_max: WAIT_MAX, ..ReadWish::default() };
    let txn = store.begin(TxnOptions::default()).await?;
    let span = Span::new(Causal::key(0), Causal::key(keys));
    let snapshot = txn.begin_statement(StatementMode::Read(&wish, &[span])).await?;
    let all: Vec<Key> = (0..keys).map(Causal::key).collect();
    let values = txn.multi_get(&all, ReadAt::Snapshot).await?;
    let receipt = format!("token {:?}, {}", token.timestamp, txn.statement().guarantee);
    txn.commit().await?;
    // Recorded as a whole: a read that failed has seen nothing.
    let step = sessions.begin(session, token.after.clone());
    sessions.served(step, receipt);
    for (number, value) in (0..).zip(&values) {
        sessions.saw(step, number, seen(value.as_ref()));
    }
    Ok(Token { timestamp: snapshot.max(token.timestamp), after: vec![step] })
}

fn seen(stored: Option<&core_domain::Value>) -> Seen {
    match decode(stored)[..] {
        [version, writer] => Seen { version, writer: writer as usize },
        _ => Seen::default(),
    }
}

/// Whether the history is long enough to say something.
pub fn count(steps: &[Step]) -> (usize, usize) {
    let writes = steps.iter().filter(|step| !step.wrote.is_empty()).count();
    (writes, steps.len() - writes)
}

/// How many steps were served as causal, and not by a leader.
pub fn count_follower_reads(steps: &[Step]) -> usize {
    steps.iter().filter(|step| step.receipt.contains("served=causal")).count()
}
