//! Aliases for the subqueries in FROM that have none: `unnamed_subquery`, `unnamed_subquery_1` and so on.
//!
//! No word of the statement is such an alias, so the statement can neither refer to one nor clash with it.

use super::cursor::Parser;
use crate::ast::{Ident, Pos, TableAlias};
use crate::lexer::Tok;
use std::collections::HashSet;

const STEM: &str = "unnamed_subquery";

/// The aliases of the statement that begins at `base`.
pub(super) struct UnnamedAliases {
    base: usize,
    next: usize,
    /// The words of the whole text that begin with [`STEM`].
    taken: HashSet<String>,
}

impl Parser<'_> {
    pub(super) fn unnamed_alias(&mut self, pos: Pos) -> TableAlias {
        let (base, tokens) = (self.base, self.tokens);
        let aliases = self.unnamed.get_or_insert_with(|| {
            let taken = tokens.iter().filter_map(|token| match &token.tok {
                Tok::Word(word) | Tok::Quoted(word) if word.starts_with(STEM) => Some(word.clone()),
                _ => None,
            });
            UnnamedAliases { base, next: 0, taken: taken.collect() }
        });
        // Starting again would search the taken names once for each statement.
        if aliases.base != base && aliases.taken.is_empty() {
            (aliases.base, aliases.next) = (base, 0);
        }
        loop {
            let name = match aliases.next {
                0 => STEM.to_owned(),
                number => format!("{STEM}_{number}"),
            };
            aliases.next += 1;
            if !aliases.taken.contains(&name) {
                return TableAlias { name: Ident { name, pos }, columns: Vec::new() };
            }
        }
    }
}
