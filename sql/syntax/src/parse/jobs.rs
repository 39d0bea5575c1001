//! BACKUP, RESTORE, SHOW BACKUPS and CANCEL JOB.
//!
//! ```text
//! BACKUP [FULL] INTO 'url' [WITH] [FULL] [DETACHED]
//! RESTORE { CLUSTER | DATABASE name | SCHEMA name | TABLE name [, ...] } FROM 'url' [AS OF SYSTEM TIME time]
//!     [AS name | CASCADE] [[WITH] DETACHED]
//! ```

use super::cursor::Parser;
use crate::ast::{JobStmt, RestoreStmt, RestoreTarget, Stmt};
use crate::error::Result;
use crate::lexer::Tok;

impl Parser<'_> {
    pub(super) fn backup(&mut self) -> Result<Stmt> {
        self.expect_word("backup")?;
        let mut is_full = self.accept_word("full");
        self.expect_word("into")?;
        let url = self.string()?;
        let mut is_detached = false;
        let mut needs_option = self.accept_word("with");
        loop {
            match self.accept_one_of(&["full", "detached"]) {
                Some(0) => is_full = true,
                Some(_) => is_detached = true,
                None if needs_option => return Err(self.unexpected()),
                None => return Ok(Stmt::Job(JobStmt::Backup { url, is_full, is_detached })),
            }
            needs_option = self.accept(&Tok::Comma);
        }
    }

    pub(super) fn restore(&mut self) -> Result<Stmt> {
        self.expect_word("restore")?;
        let mut target = match self.accept_word("cluster") {
            true => RestoreTarget::Cluster,
            false => self.restored_objects()?,
        };
        self.expect_word("from")?;
        let url = self.string()?;
        let mut as_of = self.as_of_system_time()?;
        self.new_name_of(&mut target)?;
        if as_of.is_none() {
            as_of = self.as_of_system_time()?;
        }
        let cascade = matches!(target, RestoreTarget::Schema(_) | RestoreTarget::Tables(_, None))
            && self.accept_word("cascade");
        let is_detached = self.accept_word("detached") || self.accept_words(&["with", "detached"]);
        Ok(Stmt::Restore(Box::new(RestoreStmt {
            target,
            url,
            as_of: as_of.map(|(time, _)| time),
            cascade,
            is_detached,
        })))
    }

    pub(super) fn undrop(&mut self) -> Result<Stmt> {
        self.expect_word("undrop")?;
        let mut target = self.restored_objects()?;
        self.new_name_of(&mut target).map(|()| Stmt::Undrop(target))
    }

    pub(super) fn untruncate(&mut self) -> Result<Stmt> {
        self.expect_word("untruncate")?;
        self.accept_word("table");
        self.object_name().map(Stmt::Untruncate)
    }

    fn restored_objects(&mut self) -> Result<RestoreTarget> {
        Ok(match self.accept_one_of(&["database", "schema", "table"]) {
            Some(0) => RestoreTarget::Database(self.name()?, None),
            Some(1) => RestoreTarget::Schema(self.name()?),
            Some(_) => RestoreTarget::Tables(self.object_names()?, None),
            None => return Err(self.unexpected()),
        })
    }

    fn new_name_of(&mut self, target: &mut RestoreTarget) -> Result<()> {
        match target {
            RestoreTarget::Database(_, new_name) if self.accept_word("as") => {
                *new_name = Some(self.name()?)
            }
            RestoreTarget::Tables(names, new_name)
                if names.len() == 1 && self.accept_word("as") =>
            {
                *new_name = Some(self.object_name()?)
            }
            _ => {}
        }
        Ok(())
    }

    /// After SHOW BACKUPS IN.
    pub(super) fn show_backups(&mut self) -> Result<Stmt> {
        Ok(Stmt::Job(JobStmt::ShowBackups { url: self.string()? }))
    }

    pub(super) fn cancel_job(&mut self) -> Result<Stmt> {
        self.expect_words(&["cancel", "job"])?;
        Ok(Stmt::Job(JobStmt::Cancel { job: self.integer()? }))
    }
}
