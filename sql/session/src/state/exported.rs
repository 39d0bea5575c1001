//! What a session behind a proxy reports of its state, so that another node can go on with it.
//!
//! | Key | Part | Reported |
//! |---|---|---|
//! | `settings` | Settings and roles | When they are committed |
//! | `channels` | LISTEN | Likewise |
//! | `counters` | `currval`, `lastval` and the state of `setseed` | At once, because no rollback undoes them |
//! | `prepared/NAME` | A prepared statement | Likewise |
//!
//! Any other state that outlives a transaction must make [`Session::mobility`] answer `Pinned`.

use super::Session;
use super::named::SavedStatement;
use super::transaction::Block;
use crate::session_core::proxied::{Change, NextCommit, Proxied, Reply};
use crate::session_core::seals::{Purpose, Sealed};
use executor::statement::Outcome;
use serde::{Deserialize, Serialize};
use settings::SavedSetting;
use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::Ordering;

/// Encodes the messages with which the client will get a statement's outcome. `None` if they are too long.
pub type Rehearsal = Box<dyn Fn(&Session, &Outcome) -> Option<Vec<u8>> + Send + Sync>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mobility {
    #[default]
    Free,
    /// The session can move, but its transaction cannot be replayed.
    SessionOnly,
    /// It has state that only this node has.
    Pinned,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Part {
    Settings(Vec<SavedSetting>),
    Channels(BTreeSet<String>),
    Counters(Counters),
    Statement(String, SavedStatement),
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Counters {
    pub current: HashMap<u32, i64>,
    pub last: Option<u32>,
    pub random: Option<u64>,
}

/// What the proxy has been told.
#[derive(Default)]
pub(crate) struct Exported {
    settings: Option<u64>,
    channels: u64,
    counters: Counters,
    unsent: Vec<Change>,
    rehearsal: Option<Rehearsal>,
    /// How often the session has moved, and has replayed a transaction.
    pub moves: u32,
    pub replays: u32,
}

fn change(proxied: &Proxied, key: &str, part: Option<Part>) -> Change {
    Change {
        key: key.to_owned(),
        value: part.map(|part| proxied.seals.seal(Purpose::State, &part)),
    }
}

/// A session as its proxy is told of it. Without a proxy, every method does nothing.
pub struct Reporter<'a> {
    session: &'a mut Session,
}

impl Reporter<'_> {
    /// What has changed for good since the last call.
    pub fn take_changes(&mut self) -> Vec<Change> {
        if self.session.txn.block == Block::None {
            self.export_committed();
        }
        self.export_immediate();
        self.session
            .exported
            .as_mut()
            .map(|own| std::mem::take(&mut own.unsent))
            .unwrap_or_default()
    }

    /// The volatile values that a transaction block has taken since the last call.
    pub fn take_volatile(&mut self) -> Option<Sealed> {
        let Session { core, txn, .. } = &*self.session;
        let is_explicit = !matches!(txn.block, Block::None | Block::Implicit);
        let proxied = core.proxied.get().filter(|_| is_explicit)?;
        let piece = proxied.volatile.lock().take_piece(txn.started_at)?;
        Some(proxied.seals.seal(Purpose::Volatile, &piece))
    }

    /// Call it before each ReadyForQuery. In a block it returns the expected commit point, if that has changed. It becomes
    /// `None` if the block has chained to a transaction without one.
    pub fn end_request(&mut self) -> Option<Option<Sealed>> {
        let Session { core, txn, .. } = &*self.session;
        let proxied = core.proxied.get()?;
        let (mut gate, is_idle) = (proxied.gate.lock(), txn.block == Block::None);
        (gate.is_expected_permitted, gate.is_effect_permitted) = (false, false);
        gate.has_effects = !is_idle && (gate.has_effects || gate.has_committed);
        gate.has_committed = false;
        if is_idle {
            gate.expected = None;
            return None;
        }
        let point = txn.kv.as_ref().and_then(|kv| kv.expected_commit_point());
        (point != gate.expected).then(|| {
            gate.expected = point;
            gate.expected.as_ref().map(|point| proxied.seals.seal(Purpose::CommitPoint, point))
        })
    }

    /// The proxy permits the expected commit, as the first statement of the next request. Any statement's end revokes that.
    pub fn permit_expected_commit(&self, is_permitted: bool) {
        if let Some(proxied) = self.session.core.proxied.get() {
            proxied.gate.lock().is_expected_permitted = is_permitted;
        }
    }

    /// For the next statement, in case it commits. `None`: more of the same request follows it.
    pub fn rehearse_with(&mut self, rehearsal: Option<Rehearsal>) {
        if let Some(exported) = &mut self.session.exported {
            exported.rehearsal = rehearsal;
        }
    }

    /// The client gets `messages` if the implicit transaction, which is about to end, commits.
    pub fn expect_reply(&mut self, messages: Vec<u8>) {
        if self.session.txn.block == Block::Implicit {
            self.session.txn.reply = Some(messages);
        }
    }

    /// The same for the outcome of a statement.
    pub(crate) fn expect_outcome(&mut self, outcome: &Outcome) {
        if let Some(rehearse) =
            self.session.exported.as_ref().and_then(|own| own.rehearsal.as_ref())
            && (self.session.txn.kv.is_some() || self.session.core.pending.lock().has_messages())
        {
            self.session.txn.reply = rehearse(self.session, outcome);
        }
    }

    /// Tells the gate what follows the commit of the running transaction.
    pub(crate) fn describe_commit(&mut self, channels: Option<&BTreeSet<String>>) {
        let (Some(proxied), Some(exported)) =
            (self.session.core.proxied.get(), &self.session.exported)
        else {
            return;
        };
        let mut changes = Vec::new();
        let settings = self.session.core.settings.lock();
        if exported.settings != Some(settings.edition()) {
            changes.push(change(proxied, "settings", Some(Part::Settings(settings.saved()))));
        }
        drop(settings);
        let channels = channels.filter(|new| **new != self.session.core.mailbox.channels());
        changes.extend(
            channels.map(|new| change(proxied, "channels", Some(Part::Channels(new.clone())))),
        );
        self.export_immediate();
        let unsent = self.session.exported.iter().flat_map(|own| own.unsent.iter().cloned());
        changes.splice(..0, unsent);
        let messages =
            self.session.txn.reply.take().filter(|_| self.session.mobility() != Mobility::Pinned);
        let is_plain = self.session.txn.is_plain_commit && changes.is_empty();
        let reply = messages.map(|messages| Reply { messages, changes });
        if let Some(proxied) = self.session.core.proxied.get() {
            proxied.gate.lock().next =
                NextCommit { started_at: self.session.txn.started_at, reply, is_plain };
        }
    }

    /// A transaction has committed, and its request may go on.
    pub(crate) fn note_commit(&mut self, has_written: bool) {
        if let Some(proxied) = self.session.core.proxied.get() {
            proxied.gate.lock().has_committed |= has_written;
            self.export_committed();
        }
    }

    fn export_committed(&mut self) {
        let (Some(proxied), Some(exported)) =
            (self.session.core.proxied.get(), &mut self.session.exported)
        else {
            return;
        };
        let settings = self.session.core.settings.lock();
        if exported.settings.replace(settings.edition()) != Some(settings.edition()) {
            exported.unsent.push(change(
                proxied,
                "settings",
                Some(Part::Settings(settings.saved())),
            ));
        }
        let edition = self.session.core.mailbox.edition();
        if std::mem::replace(&mut exported.channels, edition) != edition {
            let channels = Part::Channels(self.session.core.mailbox.channels());
            exported.unsent.push(change(proxied, "channels", Some(channels)));
        }
    }

    fn export_immediate(&mut self) {
        let (Some(proxied), Some(exported)) =
            (self.session.core.proxied.get(), &mut self.session.exported)
        else {
            return;
        };
        for (name, saved) in self.session.prepared.take_changed() {
            let key = format!("prepared/{name}");
            exported.unsent.push(change(
                proxied,
                &key,
                saved.map(|saved| Part::Statement(name, saved)),
            ));
        }
        let (now, random) =
            (self.session.core.sequences.lock(), *self.session.core.random_state.lock());
        let known = &mut exported.counters;
        if (&known.current, known.last, known.random) != (&now.current, now.last, random) {
            *known = Counters { current: now.current.clone(), last: now.last, random };
            exported.unsent.push(change(proxied, "counters", Some(Part::Counters(known.clone()))));
        }
    }

    /// The session has been restored from what the proxy has.
    pub(crate) fn mark_exported(&mut self, counters: Counters) {
        self.session.prepared.take_changed();
        if let Some(exported) = &mut self.session.exported {
            exported.settings = Some(self.session.core.settings.lock().edition());
            (exported.channels, exported.counters) =
                (self.session.core.mailbox.edition(), counters);
        }
    }
}

impl Session {
    #[inline]
    pub fn reporter(&mut self) -> Reporter<'_> {
        Reporter { session: self }
    }

    pub fn mobility(&self) -> Mobility {
        let Some(proxied) = self.core.proxied.get() else { return Mobility::Pinned };
        if self.temporary_objects().is_some()
            || !self.core.advisory.session_locks().is_empty()
            || self.portals.cursors.values().any(|cursor| cursor.hold)
            || !self.core.temporary_slots.lock().is_empty()
            || !self.core.hypothetical.lock().is_empty()
        {
            return Mobility::Pinned;
        }
        let is_bound = self.txn.block != Block::None
            && (proxied.gate.lock().has_effects
                || !proxied.volatile.lock().is_complete()
                // The client may have relied on the lock outside the database.
                || self.core.advisory.is_in_use()
                || self.core.has_exported_snapshot.load(Ordering::Relaxed));
        if is_bound { Mobility::SessionOnly } else { Mobility::Free }
    }

    /// What the last statement was served with.
    pub(crate) fn receipt(&self) -> String {
        let receipt = self.meter.receipt();
        match self.exported.as_ref().filter(|own| own.moves > 0 && !receipt.is_empty()) {
            Some(own) => format!("{receipt} moves={} replays={}", own.moves, own.replays),
            None => receipt,
        }
    }
}
