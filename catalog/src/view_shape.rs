//! Where a view's columns come from, and which writes it takes. Only the binder can tell, so it supplies an [`Inspector`].

use crate::{Catalog, Oid};
use syntax::schema::{TriggerEvent, TriggerTiming};

/// The bits of `pg_relation_is_updatable`.
pub const UPDATE: i32 = 4;
pub const INSERT: i32 = 8;
pub const DELETE: i32 = 16;

pub struct ViewShape {
    /// The relation that writes go to, if the view is simple enough to have one.
    pub base: Option<Oid>,
    /// For each column, the relation and the column number that it shows unchanged.
    pub origins: Vec<Option<(Oid, i16)>>,
}

/// `None` if the OID is no view's, or its query does not bind.
pub type Inspector = fn(&Catalog, Oid) -> Option<ViewShape>;

impl ViewShape {
    /// As much of PostgreSQL's `pg_rewrite.ev_action` as PostgREST reads to find the keys of a view.
    pub fn node_tree(&self) -> String {
        let entries = self.origins.iter().zip(1..).map(|(origin, number): (_, usize)| {
            let (relation, column) = origin.unwrap_or_default();
            format!("{{TARGETENTRY :resno {number} :resorigtbl {relation} :resorigcol {column} :resjunk false}}")
        });
        format!(
            "({{QUERY :commandType 1 :targetList ({}) :onConflict <>}})",
            Vec::from_iter(entries).join(" ")
        )
    }
}

/// The commands that a relation takes.
#[derive(Default)]
pub struct Writes {
    /// Those that need no particular column.
    whole: i32,
    /// Those that can assign to each column of a view.
    columns: Vec<i32>,
}

impl Writes {
    /// `with_triggers`: INSTEAD OF triggers count.
    pub fn of(relation: Oid, with_triggers: bool, catalog: &Catalog, inspect: Inspector) -> Self {
        if let Some(table) = catalog.table(relation) {
            let whole = if table.materialized.is_none() { UPDATE | INSERT | DELETE } else { 0 };
            return Self { whole, columns: Vec::new() };
        }
        let mut own = Self::default();
        // Views that read each other do not bind, so the recursion ends.
        if let Some(ViewShape { base: Some(base), origins }) = inspect(catalog, relation) {
            let below = Self::of(base, with_triggers, catalog, inspect);
            own.whole = below.whole & DELETE;
            own.columns.extend(origins.into_iter().map(|origin| match origin {
                Some((from, number)) if from == base => below.commands(Some(number)),
                _ => 0,
            }));
        }
        let triggers = catalog.triggers_on(relation).iter();
        for trigger in
            triggers.filter(|own| with_triggers && own.timing == TriggerTiming::InsteadOf)
        {
            for event in &trigger.events {
                own.whole |= match event {
                    TriggerEvent::Insert => INSERT,
                    TriggerEvent::Update => UPDATE,
                    TriggerEvent::Delete => DELETE,
                    TriggerEvent::Truncate => 0,
                };
            }
        }
        own
    }

    /// For the column of this number, or for any column.
    pub fn commands(&self, column: Option<i16>) -> i32 {
        match column {
            None => self.columns.iter().fold(self.whole, |all, own| all | own),
            Some(..=0) => 0,
            Some(number) => self.whole | self.columns.get(number as usize - 1).unwrap_or(&0),
        }
    }

    /// The standard asks for UPDATE and DELETE.
    pub fn is_updatable(&self, column: Option<i16>) -> bool {
        self.commands(column) & (UPDATE | DELETE) == UPDATE | DELETE
    }

    pub fn is_insertable(&self) -> bool {
        self.commands(None) & INSERT != 0
    }
}
