//! What replicas are asked and what they answer, compared with the model.

use super::locks::Grant;
use super::model::{Checked, Model, Push, rule, within};
use super::reads::Reader;
use core_domain::facts::Moment;
use core_domain::{Generation, Key, Span, Timestamp, TxnId, TxnStatus, Value};
use std::slice::from_ref;
use transactions::facts::{Answer, ReplicaFact};
use transactions::{LockedKey, Outcome, RangeRequest as Request, RangeResponse as Response, Write};

/// With each answer, a leader's `max_ts` is compared with so many of the cluster's reads above it.
const COMPARED_READS_MAX: usize = 16;

impl Model {
    pub fn on_replica_fact(&mut self, fact: ReplicaFact<'_>) -> Checked {
        match fact {
            ReplicaFact::Received(request) => self.on_request(request.innermost()),
            ReplicaFact::CopyRead { request, response } => self.on_copy_read(request, response),
            ReplicaFact::Closed { span, at } => self.note_closed(span, at),
            ReplicaFact::Answered(answer) => {
                self.on_read(&answer)?;
                self.on_grants(&answer)?;
                self.on_first_phase(&answer)?;
                self.on_decision(&answer)
            }
        }
    }

    fn on_request(&mut self, request: &Request) -> Checked {
        match *request {
            Request::ConcludeAsync { txn, commit, .. } => {
                self.witness(txn, Outcome::Committed(commit), "its coordinator")
            }
            Request::Resolve { txn, outcome, .. }
            | Request::BulkDecide { txn, outcome: outcome @ Outcome::Committed(_), .. } => {
                self.witness(txn, outcome, "a request to resolve it")
            }
            Request::CommitValidated(ref commit) => {
                self.txn(commit.txn)
                    .validated
                    .extend(commit.reads.iter().map(|read| (read.span.clone(), None)));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Rule 29. The gateway's exports were the reads that keep later commits above the cut.
    fn on_copy_read(&self, request: &Request, response: &Response) -> Checked {
        match (request, response) {
            (Request::Get { keys, at }, Response::Values(values)) => keys
                .iter()
                .zip(values)
                .try_for_each(|(key, value)| self.check_value(None, key, *at, value.as_deref())),
            (Request::Scan(scan), Response::Page(page)) => self.check_page(None, scan, page),
            _ => Ok(()),
        }
    }

    fn on_read(&mut self, answer: &Answer<'_>) -> Checked {
        let request = answer.request.innermost();
        let own = match request {
            Request::OwnGet { txn, .. } | Request::OwnScan { txn, .. } => Some(*txn),
            _ => None,
        };
        let point = |key: &Key, at, value: Option<&Value>| {
            self.check_value(own, key, at, value.map(|value| &value[..]))
                .map(|()| Span::point(key.clone()))
        };
        let (at, spans): (Timestamp, Vec<Span>) = match (request, answer.response) {
            (
                Request::Get { keys, at } | Request::OwnGet { keys, at, .. },
                Response::Values(values),
            ) => {
                let points =
                    keys.iter().zip(values).map(|(key, value)| point(key, *at, value.as_ref()));
                (*at, points.collect::<Checked<_>>()?)
            }
            (Request::GetVersion { key, .. }, Response::Version { at, version, .. }) => (
                *at,
                vec![point(key, *at, version.as_ref().and_then(|(_, value)| value.as_ref()))?],
            ),
            (Request::Scan(scan) | Request::OwnScan { scan, .. }, Response::Page(page))
                if !scan.spans.is_empty() =>
            {
                self.check_page(own, scan, page)?;
                (scan.at, page.covered(&scan.spans, scan.reverse).collect())
            }
            (Request::Export(export), Response::Exported(page)) => {
                let end = page.rest.as_ref().map_or(&export.span.end, |rest| &rest.span.start);
                (export.upto, vec![Span::new(export.span.start.clone(), end.clone())])
            }
            // It lists the keys of an undecided large transaction instead of waiting, so it rules out no commit.
            (Request::Changes(changes), Response::Changes(list)) => {
                self.check_change_list(changes, list)?;
                (changes.at, Vec::new())
            }
            (&Request::Validate { txn, at, ref reads, .. }, Response::Done) => {
                self.txn(txn)
                    .validated
                    .extend(reads.iter().map(|read| (read.span.clone(), Some(at))));
                reads.iter().try_for_each(|read| self.validate(txn, read, at))?;
                return self.check_read_is_kept(answer, Reader::Validation(txn), at);
            }
            _ => return Ok(()),
        };
        for span in spans {
            if let Request::IfNewest(_) = answer.request {
                self.check_recent(&span, at, answer.received)?;
            }
            self.note_read(Reader::Statement(own), span, at)?;
        }
        self.check_read_is_kept(answer, Reader::Statement(own), at)
    }

    /// Locks, timestamps and pushes, which a leader grants from its memory.
    fn on_grants(&mut self, answer: &Answer<'_>) -> Checked {
        let received = answer.received;
        match (answer.request.innermost(), answer.response) {
            (
                &Request::Lock { txn, ref keys, mode, snapshot, .. },
                Response::Locked(values) | Response::Stamped { values, .. },
            ) => {
                let grant = Grant { txn, mode, snapshot, received };
                keys.iter()
                    .zip(values)
                    .try_for_each(|(key, value)| self.on_grant(&grant, key, value))?;
            }
            (
                &(Request::Draw { count, .. }
                | Request::Lease { count }
                | Request::Count { count, .. }),
                &(Response::Drawn { first, catalog } | Response::Counted { first, catalog, .. }),
            ) => {
                self.timestamps.check_fresh("a new timestamp", first, received)?;
                self.timestamps
                    .issued
                    .raise(Timestamp(first.0 + u64::from(count.saturating_sub(1))));
                self.timestamps.rely_on_epoch("a timestamp", catalog, first)?;
            }
            (&Request::PushTxn { txn, ref primary, above, .. }, Response::Pushed { .. }) => {
                self.on_push(answer, txn, primary, above)?
            }
            _ => return Ok(()),
        }
        self.check_leader(answer)
    }

    fn on_push(
        &mut self,
        answer: &Answer<'_>,
        txn: TxnId,
        primary: &Key,
        above: Timestamp,
    ) -> Checked {
        if let Some(Outcome::Committed(at)) = self.outcome(txn) {
            rule!(
                5,
                at > above || self.is_forgotten(txn),
                "{txn} is pushed above {above}, but has committed at {at}"
            );
        }
        let pushed = &mut self.txn(txn).pushed_above;
        *pushed = above.max(*pushed);
        if let Some(leader) = &answer.leader {
            let leader = (answer.descriptor.range, leader.term);
            self.pushes
                .insert(primary.clone(), Push { txn, above, leader, granted: Moment::now() });
        }
        Ok(())
    }

    fn on_first_phase(&mut self, answer: &Answer<'_>) -> Checked {
        let min_commit = match (answer.request.innermost(), answer.response) {
            (Request::BulkWrite(part), Response::Done) => return self.on_part(part),
            (
                _,
                &(Response::Prewritten { min_commit } | Response::Drawn { first: min_commit, .. }),
            ) => min_commit,
            _ => return Ok(()),
        };
        let keys = |writes: &[Write], locked: &[LockedKey]| -> Vec<Key> {
            writes
                .iter()
                .map(|it| &it.key)
                .chain(locked.iter().map(|it| &it.key))
                .cloned()
                .collect()
        };
        match answer.request.innermost() {
            // Another attempt may have raised their `min_commit` since.
            Request::Prewrite { txn, writes, locked, .. } => {
                self.check_prewritten(*txn, &keys(writes, locked), Timestamp::MAX)
            }
            Request::PrewriteAsync(it) => {
                self.check_prewritten(it.txn, &keys(&it.writes, &it.locked), min_commit)
            }
            Request::SettleSecondaries { txn, keys } => {
                self.check_prewritten(*txn, keys, min_commit)
            }
            Request::BulkPrepare { txn, generation, .. } => {
                let span = self.span_in(answer, *generation);
                self.txn(*txn).prepared_spans.push(span);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn span_in(&self, answer: &Answer<'_>, generation: Generation) -> Span {
        let logged =
            self.logs.get(&answer.descriptor.range).and_then(|log| log.spans.get(&generation));
        logged.unwrap_or(&answer.descriptor.span).clone()
    }

    fn check_prewritten(&mut self, id: TxnId, keys: &[Key], answered: Timestamp) -> Checked {
        let txn = self.txn(id);
        for key in keys.iter().filter(|_| txn.outcome.is_none()) {
            let stored = txn.prewritten.get(key);
            rule!(
                4,
                stored.is_some_and(|stored| *stored <= answered),
                "{id} counts as prewritten on {key} by {answered}, but has {stored:?}"
            );
        }
        Ok(())
    }

    /// An outcome that a leader tells is recorded beside one of the keys, so that no later request can change it.
    fn on_decision(&mut self, answer: &Answer<'_>) -> Checked {
        let (id, keys) = match answer.request.innermost() {
            Request::Commit { txn, primary, .. }
            | Request::CommitPrimary { txn, primary, .. }
            | Request::BulkCommit { txn, primary, .. }
            | Request::Rollback { txn, primary }
            | Request::Abort { txn, primary }
            | Request::QueryTxn { txn, primary, .. }
            | Request::PushTxn { txn, primary, .. } => (*txn, from_ref(primary)),
            Request::CommitValidated(commit) => (commit.txn, from_ref(&commit.primary)),
            Request::SettleSecondaries { txn, keys } => (*txn, &keys[..]),
            _ => return Ok(()),
        };
        let outcome = match *answer.response {
            Response::Committed(at) | Response::Status(TxnStatus::Committed(at)) => {
                Outcome::Committed(at)
            }
            Response::Status(TxnStatus::RolledBack) => Outcome::RolledBack,
            _ => return Ok(()),
        };
        let is_recorded = keys.iter().any(|key| self.txn(id).records.contains(key));
        rule!(
            4,
            is_recorded,
            "a leader answers that {id} is {outcome:?}, without a record beside {keys:?}"
        );
        self.witness(id, outcome, "a leader's answer")
    }

    fn check_read_is_kept(&self, answer: &Answer<'_>, reader: Reader, at: Timestamp) -> Checked {
        if let Some(leader) = &answer.leader {
            let (range, name, max_ts) =
                (answer.descriptor.range, answer.request.name(), leader.max_ts);
            rule!(
                reader.rule(),
                max_ts >= at,
                "{range} answers \"{name}\" at {at}, but would commit right above {max_ts}"
            );
        }
        self.check_leader(answer)
    }

    /// It has no successor, and keeps what earlier leaders of its keys have promised.
    fn check_leader(&self, answer: &Answer<'_>) -> Checked {
        let Some(leader) = &answer.leader else { return Ok(()) };
        let (range, span, term, max_ts) =
            (answer.descriptor.range, &answer.descriptor.span, leader.term, leader.max_ts);
        let latest = self.logs.get(&range).map_or(0, |log| log.term.before(answer.received));
        rule!(
            11,
            term >= latest,
            "{range} serves in term {term}, after an entry of term {latest} was applied"
        );
        for read in self.reads_from(max_ts.next()).take(COMPARED_READS_MAX) {
            let is_forgotten =
                read.served < answer.received && !read.span.is_empty() && read.span.overlaps(span);
            rule!(
                2,
                !is_forgotten,
                "{range} would commit right above {max_ts}, but {:?} was {read}",
                read.span
            );
        }
        for (_, &Push { txn, above, leader: grantor, granted }) in within(&self.pushes, span) {
            // A successor cannot know which pushes still matter.
            let matters = granted < answer.received
                && (grantor != (range, term) || self.outcome(txn).is_none());
            rule!(
                5,
                !matters || (leader.pushed_above)(txn) >= above,
                "{range} has forgotten in term {term} that {txn} was pushed above {above}"
            );
        }
        Ok(())
    }
}
