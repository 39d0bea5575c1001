//! Predicts whether the triggers of a statement can run in a provisional transaction.
//!
//! A routine binds its statements only when it runs them, so this reads the words of its body, and of the routines that
//! it calls. A wrong guess is safe: a transaction through Raft can do everything, and a provisional one refuses each
//! statement that it cannot merge.

use super::provisional::{is_referenced, takes_rows};
use catalog::routine::FunctionRef;
use catalog::{Catalog, Oid, Relation, TableDescriptor};
use std::collections::HashSet;
use syntax::schema::TriggerEvent;
use syntax::{Tok, Token};

/// The first words of statements that need a leader.
const COMMANDS: [&str; 8] =
    ["alter", "copy", "create", "drop", "lock", "merge", "notify", "truncate"];
/// How the names of functions begin that need one.
const FUNCTIONS: [&str; 5] =
    ["lo_", "pg_advisory_", "pg_logical_emit_message", "pg_notify", "pg_try_advisory_"];

/// Whether the triggers that `operations` fire in `table` seem to write only provisionally.
pub(super) fn stays_provisional(
    table: &TableDescriptor,
    operations: &[TriggerEvent],
    catalog: &Catalog,
) -> bool {
    let mut reach =
        Reach { catalog, database: table.database, seen: HashSet::new(), unread: Vec::new() };
    if !reach.add_triggers(table, operations) {
        return false;
    }
    while let Some(oid) = reach.unread.pop() {
        let tokens = catalog.routine(oid).and_then(|own| syntax::tokenize(&own.body).ok());
        if !tokens.is_some_and(|tokens| (0..tokens.len()).all(|at| reach.admits(&tokens, at))) {
            return false;
        }
    }
    true
}

struct Reach<'a> {
    catalog: &'a Catalog,
    database: Oid,
    /// The routines that may run.
    seen: HashSet<Oid>,
    unread: Vec<Oid>,
}

impl Reach<'_> {
    fn add_routine(&mut self, oid: Oid) {
        if self.seen.insert(oid) {
            self.unread.push(oid);
        }
    }

    /// False if a built-in trigger function needs a leader.
    fn add_triggers(&mut self, table: &TableDescriptor, operations: &[TriggerEvent]) -> bool {
        let catalog = self.catalog;
        // A row that moves to another partition is deleted and inserted.
        let may_move = table.is_partitioned() && operations.contains(&TriggerEvent::Update);
        let fires = |event: &TriggerEvent| {
            operations.contains(event) || (may_move && *event != TriggerEvent::Truncate)
        };
        for trigger in catalog.partition_tree(table.oid).into_iter().flat_map(|own| &own.triggers) {
            if !trigger.enabled.fires(false) || !trigger.events.iter().any(fires) {
                continue;
            }
            match &trigger.function {
                FunctionRef::Routine(oid) => self.add_routine(*oid),
                FunctionRef::BuiltIn(name) if name == "lo_manage" => return false,
                FunctionRef::BuiltIn(_) => {}
            }
        }
        true
    }

    /// False if something that needs a leader begins at this token.
    fn admits(&mut self, tokens: &[Token], at: usize) -> bool {
        let (catalog, rest) = (self.catalog, &tokens[at + 1..]);
        let previous = tokens[..at].last();
        let is_call = rest.first().is_some_and(|next| next.tok == Tok::LParen);
        if let Some(name) = identifier(&tokens[at]).filter(|_| is_call) {
            for schema in catalog.schemas_of(self.database) {
                for routine in catalog.routines_named(schema.oid, name) {
                    self.add_routine(routine.oid);
                }
            }
            if FUNCTIONS.iter().any(|start| name.starts_with(start)) {
                return false;
            }
        }
        match (word(previous), word(tokens.get(at)), word(rest.first())) {
            (_, "execute", _) | ("for" | "key", "update" | "share", _) => false,
            ("do", "update", _) => true,
            // ON CONFLICT may update the row.
            (_, "insert", "into") => {
                self.admits_write(&rest[1..], &[TriggerEvent::Insert, TriggerEvent::Update])
            }
            (_, "update", _) => self.admits_write(rest, &[TriggerEvent::Update]),
            (_, "delete", "from") => self.admits_write(&rest[1..], &[TriggerEvent::Delete]),
            ("begin" | "then" | "else" | "loop", command, _) => !COMMANDS.contains(&command),
            (_, command, _) => {
                !COMMANDS.contains(&command)
                    || previous.is_some_and(|token| token.tok != Tok::Semicolon)
            }
        }
    }

    /// `tokens` begin with the table's name. Without a schema, it may mean the table of that name in any schema.
    fn admits_write(&mut self, tokens: &[Token], operations: &[TriggerEvent]) -> bool {
        let catalog = self.catalog;
        let (schema, name) = match &tokens[usize::from(word(tokens.first()) == "only")..] {
            [schema, dot, name, ..] if dot.tok == Tok::Dot => {
                (identifier(schema), identifier(name))
            }
            [name, ..] => (None, identifier(name)),
            [] => (None, None),
        };
        let Some(name) = name else { return false };
        let found: Vec<_> = catalog
            .schemas_of(self.database)
            .filter(|own| schema.is_none_or(|schema| own.name == schema))
            .filter_map(|own| catalog.relation(own.oid, name))
            .collect();
        !found.is_empty()
            && found.into_iter().all(|relation| {
                let Relation::Table(table) = relation else { return false };
                takes_rows(table, catalog)
                    && !(operations == [TriggerEvent::Delete] && is_referenced(table, catalog))
                    && self.add_triggers(table, operations)
            })
    }
}

/// Empty unless it is an unquoted word.
fn word(token: Option<&Token>) -> &str {
    match token.map(|token| &token.tok) {
        Some(Tok::Word(word)) => word,
        _ => "",
    }
}

fn identifier(token: &Token) -> Option<&str> {
    match &token.tok {
        Tok::Word(name) | Tok::Quoted(name) => Some(name),
        _ => None,
    }
}
