//! CREATE, ALTER and DROP of triggers and policies, and the ALTER TABLE actions that enable them.

use super::cursor::Parser;
use crate::ast::{
    AlterTableAction, ConstraintClause, ConstraintClauseKind, Ident, NameOnTable, ObjectName,
    PolicyAction, PolicyClauses, Stmt, StoredText, TriggerAction, TriggerClauses,
};
use crate::error::Result;
use crate::lexer::Tok;
use crate::schema::{
    PolicyCommand, TriggerConstraint, TriggerEnabled, TriggerEvent, TriggerSelector, TriggerTiming,
};
use sql_error::{SqlError, sqlstate};

impl Parser<'_> {
    pub(super) fn create_trigger(&mut self, or_replace: bool) -> Result<Stmt> {
        let is_constraint = self.accept_word("constraint");
        self.expect_word("trigger")?;
        if is_constraint && or_replace {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "CREATE OR REPLACE CONSTRAINT TRIGGER is not supported",
            ));
        }
        let name = self.name()?;
        let timing = self.trigger_timing(is_constraint)?;
        let (events, update_columns) = self.trigger_events()?;
        self.expect_word("on")?;
        let table = self.object_name()?;
        let constraint = is_constraint.then(|| self.trigger_constraint(&name)).transpose()?;
        let [old_table, new_table] =
            if is_constraint { [None, None] } else { self.transition_tables()? };
        let for_each_row = is_constraint || self.for_each_row()?;
        let when = self.condition_after(&["when"])?;
        self.expect_word("execute")?;
        self.accept_one_of(&["function", "procedure"]).ok_or_else(|| self.unexpected())?;
        let function = self.routine_name()?;
        let arguments = self.parenthesised(|p| match p.peek() {
            Tok::RParen => Ok(Vec::new()),
            _ => p.list(Self::trigger_argument),
        })?;
        let clauses = TriggerClauses {
            or_replace,
            timing,
            events,
            update_columns,
            constraint,
            old_table,
            new_table,
            for_each_row,
            when,
            function,
            arguments,
        };
        Ok(Stmt::Trigger(NameOnTable { name, table }, TriggerAction::Create(Box::new(clauses))))
    }

    pub(super) fn alter_trigger(&mut self) -> Result<Stmt> {
        self.expect_word("trigger")?;
        let trigger = self.name_on_table()?;
        self.refuse(&["depends"], "DEPENDS ON EXTENSION")?;
        self.refuse(&["no", "depends"], "DEPENDS ON EXTENSION")?;
        self.expect_words(&["rename", "to"])?;
        Ok(Stmt::Trigger(trigger, TriggerAction::Rename(self.name()?)))
    }

    pub(super) fn create_policy(&mut self) -> Result<Stmt> {
        use PolicyCommand as C;
        self.expect_word("policy")?;
        let policy = self.name_on_table()?;
        let permissive = !self.accept_word("as") || self.is_permissive()?;
        let mut command = C::All;
        if self.accept_word("for") {
            let at = self.accept_one_of(&["all", "select", "insert", "update", "delete"]);
            let at = at.ok_or_else(|| self.unexpected())?;
            command = [C::All, C::Select, C::Insert, C::Update, C::Delete][at];
        }
        let clauses = self.policy_clauses()?;
        Ok(Stmt::Policy(policy, PolicyAction::Create { permissive, command, clauses }))
    }

    pub(super) fn alter_policy(&mut self) -> Result<Stmt> {
        self.expect_word("policy")?;
        let policy = self.name_on_table()?;
        let action = match self.accept_words(&["rename", "to"]) {
            true => PolicyAction::Rename(self.name()?),
            false => PolicyAction::Alter(self.policy_clauses()?),
        };
        Ok(Stmt::Policy(policy, action))
    }

    pub(super) fn drop_trigger_or_policy(&mut self) -> Result<Stmt> {
        let is_trigger = self.accept_one_of(&["trigger", "policy"]) == Some(0);
        let (if_exists, name) = (self.if_exists(), self.name_on_table()?);
        // Nothing can depend on either.
        self.cascade();
        Ok(match is_trigger {
            true => Stmt::Trigger(name, TriggerAction::Drop { if_exists }),
            false => Stmt::Policy(name, PolicyAction::Drop { if_exists }),
        })
    }

    /// An action of ALTER TABLE on triggers or row-level security, if one comes next.
    pub(super) fn enabling_action(&mut self) -> Result<Option<AlterTableAction>> {
        use AlterTableAction as A;
        for (words, action) in [
            (&["enable", "row"][..], A::EnableRowSecurity(true)),
            (&["disable", "row"], A::EnableRowSecurity(false)),
            (&["force", "row"], A::ForceRowSecurity(true)),
            (&["no", "force", "row"], A::ForceRowSecurity(false)),
        ] {
            if self.accept_words(words) {
                return self.expect_words(&["level", "security"]).map(|()| Some(action));
            }
        }
        let forms = [
            (&["enable", "trigger"][..], TriggerEnabled::Origin),
            (&["disable", "trigger"], TriggerEnabled::Disabled),
            (&["enable", "always", "trigger"], TriggerEnabled::Always),
            (&["enable", "replica", "trigger"], TriggerEnabled::Replica),
        ];
        let Some((_, enabled)) = forms.into_iter().find(|(words, _)| self.accept_words(words))
        else {
            return Ok(None);
        };
        let takes_many = matches!(enabled, TriggerEnabled::Origin | TriggerEnabled::Disabled);
        let selector = if takes_many && self.accept_word("all") {
            TriggerSelector::All
        } else if takes_many && self.accept_word("user") {
            TriggerSelector::User
        } else {
            TriggerSelector::Named(self.name()?.name)
        };
        Ok(Some(A::EnableTriggers(selector, enabled)))
    }

    pub(super) fn name_on_table(&mut self) -> Result<NameOnTable> {
        let name = self.name()?;
        self.expect_word("on")?;
        Ok(NameOnTable { name, table: self.object_name()? })
    }

    /// `words (expression)`, if it comes next.
    pub(super) fn condition_after(&mut self, words: &[&str]) -> Result<Option<StoredText>> {
        self.accept_words(words).then(|| self.parenthesised(|p| p.stored(Self::expr))).transpose()
    }

    fn trigger_timing(&mut self, is_constraint: bool) -> Result<TriggerTiming> {
        if !is_constraint && self.accept_word("before") {
            Ok(TriggerTiming::Before)
        } else if !is_constraint && self.accept_words(&["instead", "of"]) {
            Ok(TriggerTiming::InsteadOf)
        } else {
            self.expect_word("after").map(|()| TriggerTiming::After)
        }
    }

    /// The events, and the columns of UPDATE OF.
    fn trigger_events(&mut self) -> Result<(Vec<TriggerEvent>, Vec<Ident>)> {
        use TriggerEvent as E;
        let (mut events, mut columns) = (Vec::new(), Vec::new());
        while events.is_empty() || self.accept_word("or") {
            let pos = self.pos();
            let at = self.accept_one_of(&["insert", "delete", "update", "truncate"]);
            let at = at.ok_or_else(|| self.unexpected())?;
            let event = [E::Insert, E::Delete, E::Update, E::Truncate][at];
            if events.contains(&event) {
                return Err(self.error_at(
                    sqlstate::SYNTAX_ERROR,
                    "duplicate trigger events specified",
                    pos,
                ));
            }
            if event == E::Update && self.accept_word("of") {
                columns = self.list(Self::name)?;
            }
            events.push(event);
        }
        events.sort();
        Ok((events, columns))
    }

    /// `[FROM table] [DEFERRABLE ...] FOR EACH ROW`
    fn trigger_constraint(
        &mut self,
        name: &Ident,
    ) -> Result<(TriggerConstraint, Option<ObjectName>)> {
        let from = self.accept_word("from").then(|| self.object_name()).transpose()?;
        // Only its attributes are wanted.
        let kind = ConstraintClauseKind::UsingIndex { index: name.clone(), primary: false };
        let ConstraintClause { deferrable, initially_deferred, not_valid, enforced, .. } =
            self.constraint_attributes(None, kind)?;
        if enforced == Some(false) {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "TRIGGER constraints cannot be marked NOT ENFORCED",
            ));
        }
        if not_valid {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "TRIGGER constraints cannot be marked NOT VALID",
            ));
        }
        self.expect_words(&["for", "each", "row"])?;
        Ok((TriggerConstraint { deferrable, initially_deferred, ..Default::default() }, from))
    }

    /// The names of OLD TABLE and NEW TABLE.
    fn transition_tables(&mut self) -> Result<[Option<String>; 2]> {
        let mut names = [None, None];
        if !self.accept_word("referencing") {
            return Ok(names);
        }
        while let Some(at) = self.accept_one_of(&["old", "new"]) {
            self.refuse(&["row"], "ROW variable naming in the REFERENCING clause")?;
            self.expect_word("table")?;
            self.accept_word("as");
            if names[at].replace(self.name()?.name).is_some() {
                let message =
                    format!("{} TABLE cannot be specified multiple times", ["OLD", "NEW"][at]);
                return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
            }
        }
        if names == [None, None] { Err(self.unexpected()) } else { Ok(names) }
    }

    fn for_each_row(&mut self) -> Result<bool> {
        if !self.accept_word("for") {
            return Ok(false);
        }
        self.accept_word("each");
        Ok(self.accept_one_of(&["row", "statement"]).ok_or_else(|| self.unexpected())? == 0)
    }

    fn trigger_argument(&mut self) -> Result<String> {
        let (Tok::Int(digits) | Tok::Decimal(digits)) = self.peek() else {
            return self.word_or_string();
        };
        self.advance();
        Ok(digits.parse::<i32>().map_or_else(|_| digits.clone(), |number| number.to_string()))
    }

    fn is_permissive(&mut self) -> Result<bool> {
        let Ident { name, pos } = self.name()?;
        if name == "permissive" || name == "restrictive" {
            return Ok(name == "permissive");
        }
        let error = self.error_at(
            sqlstate::SYNTAX_ERROR,
            format!("unrecognized row security option \"{name}\""),
            pos,
        );
        Err(error.with_hint("Use PERMISSIVE or RESTRICTIVE."))
    }

    fn policy_clauses(&mut self) -> Result<Box<PolicyClauses>> {
        Ok(Box::new(PolicyClauses {
            roles: self.accept_word("to").then(|| self.list(Self::role_spec)).transpose()?,
            using: self.condition_after(&["using"])?,
            with_check: self.condition_after(&["with", "check"])?,
        }))
    }
}
