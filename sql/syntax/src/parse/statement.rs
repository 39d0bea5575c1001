//! Which statement it is.

use super::cursor::Parser;
use crate::ast::{CreateAsSource, CreateTableAsStmt, ObjectName, Query, SetExpr, Stmt};
use crate::error::Result;
use crate::lexer::Tok;

impl Parser<'_> {
    pub(super) fn statement(&mut self) -> Result<Stmt> {
        if self.peek() == &Tok::LParen {
            return self.query_statement();
        }
        let Tok::Word(word) = self.peek() else { return Err(self.unexpected()) };
        match word.as_str() {
            "select" | "values" | "table" => self.query_statement(),
            "with" => self.with_statement(),
            "insert" => Ok(Stmt::Insert(Box::new(self.insert(None)?))),
            "update" => Ok(Stmt::Update(Box::new(self.update(None)?))),
            "delete" => Ok(Stmt::Delete(Box::new(self.delete(None)?))),
            "begin" | "start" | "commit" | "end" | "rollback" | "abort" | "savepoint"
            | "release" => self.transaction(),
            "set" => self.set(),
            "show" => self.show(),
            "reset" => self.reset(),
            "discard" => self.discard(),
            "prepare" => self.prepare(),
            "execute" => self.execute(),
            "deallocate" => self.deallocate(),
            "declare" => self.declare(),
            "fetch" | "move" => self.fetch(),
            "close" => self.close(),
            "listen" | "unlisten" | "notify" => self.notification(),
            "explain" => self.explain(),
            "copy" => self.copy(),
            "vacuum" => self.vacuum(),
            "analyze" | "analyse" => self.analyze(),
            "checkpoint" => {
                self.advance();
                Ok(Stmt::Checkpoint)
            }
            "reindex" => self.reindex(),
            "cluster" => self.cluster(),
            "lock" => self.lock_table(),
            "truncate" => self.truncate(),
            "create" => self.create(),
            "drop" => self.drop(),
            "alter" => self.alter(),
            "comment" => self.comment(),
            "grant" | "revoke" => self.grant(),
            "backup" => self.backup(),
            "restore" => self.restore(),
            "undrop" => self.undrop(),
            "untruncate" => self.untruncate(),
            "cancel" => self.cancel_job(),
            "call" => self.call_statement(),
            "do" => self.do_statement(),
            "import" => self.unsupported("IMPORT FOREIGN SCHEMA"),
            "load"
                if let Tok::Str(library) = self.peek_at(1)
                    && library.trim_start_matches("$libdir/") == "pg_hint_plan" =>
            {
                self.advance();
                self.advance();
                Ok(Stmt::Load)
            }
            "load" => self.unsupported("LOAD"),
            "merge" => Ok(Stmt::Merge(Box::new(self.merge(None)?))),
            "reassign" => self.reassign_owned(),
            "refresh" => self.refresh(),
            "security" => self.unsupported("SECURITY LABEL"),
            _ => Err(self.unexpected()),
        }
    }

    /// A statement that is PostgreSQL's but not there yet: skips to its end.
    pub(super) fn unsupported(&mut self, feature: &'static str) -> Result<Stmt> {
        self.skip_to(&[Tok::Semicolon]);
        Ok(Stmt::Unsupported(feature))
    }

    /// Skips to the first of `ends` outside parentheses, or to the end of the text.
    pub(super) fn skip_to(&mut self, ends: &[Tok]) {
        let mut depth = 0usize;
        loop {
            match self.peek() {
                Tok::End => return,
                Tok::LParen => depth += 1,
                Tok::RParen => depth = depth.saturating_sub(1),
                tok if depth == 0 && ends.contains(tok) => return,
                _ => {}
            }
            self.advance();
        }
    }

    /// Fails with 0A000 if a clause that Shanghai lacks starts with `words` here.
    pub(super) fn refuse(&self, words: &[&str], feature: &str) -> Result<()> {
        if self.at_words(words) { Err(sql_error::SqlError::unsupported(feature)) } else { Ok(()) }
    }

    /// `USER MAPPING`, as opposed to a role named `mapping`.
    pub(super) fn at_user_mapping(&self) -> bool {
        self.at_words(&["user", "mapping", "for"]) || self.at_words(&["user", "mapping", "if"])
    }

    fn query_statement(&mut self) -> Result<Stmt> {
        let query = self.query()?;
        Ok(select_into(query))
    }

    fn with_statement(&mut self) -> Result<Stmt> {
        let with = self.with()?;
        let Tok::Word(word) = self.peek() else {
            return Ok(select_into(self.query_after_with(with)?));
        };
        match word.as_str() {
            "insert" => Ok(Stmt::Insert(Box::new(self.insert(with)?))),
            "update" => Ok(Stmt::Update(Box::new(self.update(with)?))),
            "delete" => Ok(Stmt::Delete(Box::new(self.delete(with)?))),
            "merge" => Ok(Stmt::Merge(Box::new(self.merge(with)?))),
            _ => Ok(select_into(self.query_after_with(with)?)),
        }
    }
}

/// SELECT ... INTO t is CREATE TABLE t AS SELECT ...
fn select_into(mut query: Query) -> Stmt {
    let SetExpr::Select(select) = &mut query.body else { return Stmt::Query(Box::new(query)) };
    let Some(into) = select.into.take() else { return Stmt::Query(Box::new(query)) };
    let name: ObjectName = into.name;
    Stmt::CreateTableAs(Box::new(CreateTableAsStmt {
        name,
        unlogged: into.unlogged,
        if_not_exists: false,
        on_commit: Default::default(),
        columns: Vec::new(),
        options: Vec::new(),
        query: CreateAsSource::Query(Box::new(query)),
        with_data: true,
    }))
}
