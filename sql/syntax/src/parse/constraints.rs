//! Constraints of columns and tables, in CREATE TABLE and ALTER TABLE.

use super::cursor::Parser;
use crate::ast::{
    AlterTableAction, ColumnConstraint, ConstraintClause, ConstraintClauseKind, ExclusionClause,
    Ident,
};
use crate::error::Result;
use crate::lexer::Tok;
use crate::schema::{ForeignKeyAction, ForeignKeyMatch};
use sql_error::{SqlError, sqlstate};

impl Parser<'_> {
    pub(super) fn column_constraint(&mut self, column: &Ident) -> Result<Option<ColumnConstraint>> {
        let name = match self.accept_word("constraint") {
            true => Some(self.name()?),
            false => None,
        };
        if self.accept_words(&["not", "null"]) {
            let no_inherit = self.accept_words(&["no", "inherit"]);
            return Ok(Some(ColumnConstraint::NotNull { name, no_inherit }));
        }
        if self.accept_word("null") {
            return Ok(Some(ColumnConstraint::Null));
        }
        if self.accept_word("default") {
            let default = self.stored(|p| p.plain_expr())?;
            for words in [&["is", "distinct"][..], &["is", "not", "distinct"]] {
                self.refuse(words, "IS DISTINCT FROM in a DEFAULT without parentheses")?;
            }
            return Ok(Some(ColumnConstraint::Default(default)));
        }
        if self.accept_word("generated") {
            let always = self.accept_word("always");
            if !always {
                self.expect_words(&["by", "default"])?;
            }
            self.expect_word("as")?;
            if self.accept_word("identity") {
                let options = self.parenthesised_sequence_options()?;
                return Ok(Some(ColumnConstraint::Identity { always, options }));
            }
            let text = self.parenthesised(|p| p.stored(|p| p.expr()))?;
            let is_virtual = self.accept_one_of(&["stored", "virtual"]) != Some(0);
            if is_virtual && !always {
                return Err(SqlError::syntax(
                    "for a generated column, GENERATED ALWAYS must be specified",
                ));
            }
            return Ok(Some(ColumnConstraint::Generated { text, is_virtual }));
        }
        let mut index_options = Vec::new();
        let kind = if self.accept_words(&["primary", "key"]) {
            index_options = self.index_parameters()?;
            ConstraintClauseKind::PrimaryKey { columns: vec![column.clone()], include: Vec::new() }
        } else if self.accept_word("unique") {
            let nulls_not_distinct = self.nulls_not_distinct();
            index_options = self.index_parameters()?;
            let columns = vec![column.clone()];
            ConstraintClauseKind::Unique { columns, include: Vec::new(), nulls_not_distinct }
        } else if self.accept_word("check") {
            ConstraintClauseKind::Check(self.parenthesised(|p| p.stored(|p| p.expr()))?)
        } else if self.accept_word("references") {
            self.references(vec![column.clone()], false)?
        } else if name.is_some() {
            return Err(self.unexpected());
        } else {
            return Ok(None);
        };
        let clause = ConstraintClause { index_options, ..self.constraint_attributes(name, kind)? };
        if clause.deferrable && matches!(clause.kind, ConstraintClauseKind::Check(_)) {
            return Err(SqlError::syntax("misplaced DEFERRABLE clause"));
        }
        if clause.enforced.is_some() && !may_be_unenforced(&clause.kind) {
            return Err(SqlError::syntax("misplaced ENFORCED clause"));
        }
        refuse_unfit_attributes(&clause)?;
        Ok(Some(ColumnConstraint::Table(clause)))
    }

    /// CONSTRAINT, PRIMARY KEY, UNIQUE, CHECK, NOT NULL, FOREIGN KEY over the whole table.
    pub(super) fn table_constraint(&mut self) -> Result<Option<ConstraintClause>> {
        let name = match self.accept_word("constraint") {
            true => Some(self.name()?),
            false => None,
        };
        let mut index_options = Vec::new();
        let kind = if self.accept_words(&["primary", "key"]) {
            self.key_constraint(true, &mut index_options)?
        } else if self.at_word("unique") && !matches!(self.peek_at(1), Tok::Dot) {
            self.advance();
            self.key_constraint(false, &mut index_options)?
        } else if self.at_word("check") {
            self.advance();
            ConstraintClauseKind::Check(self.parenthesised(|p| p.stored(|p| p.expr()))?)
        } else if self.accept_words(&["not", "null"]) {
            ConstraintClauseKind::NotNull(self.name()?)
        } else if self.accept_words(&["foreign", "key"]) {
            let (columns, has_period) = self.foreign_key_columns()?;
            self.expect_word("references")?;
            self.references(columns, has_period)?
        } else if self.at_word("exclude")
            && (self.peek_at(1) == &Tok::LParen || self.word_at(1, "using"))
        {
            ConstraintClauseKind::Exclusion(self.exclusion(&mut index_options)?)
        } else if name.is_some() {
            return Err(self.unexpected());
        } else {
            return Ok(None);
        };
        let clause = ConstraintClause { index_options, ..self.constraint_attributes(name, kind)? };
        refuse_unfit_attributes(&clause)?;
        Ok(Some(clause))
    }

    /// After ALTER CONSTRAINT.
    pub(super) fn alter_constraint(&mut self) -> Result<AlterTableAction> {
        let name = self.name()?;
        for (words, inherits) in [(&["inherit"][..], true), (&["no", "inherit"], false)] {
            if self.accept_words(words) {
                return Ok(AlterTableAction::InheritConstraint(name, inherits));
            }
        }
        if self.at_words(&["not", "valid"]) {
            let message = "constraints cannot be altered to be NOT VALID";
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        // Only its attributes are wanted.
        let kind = ConstraintClauseKind::UsingIndex { index: name.clone(), primary: false };
        let ConstraintClause { deferrable, initially_deferred, states_deferral, enforced, .. } =
            self.constraint_attributes(None, kind)?;
        let deferral =
            (states_deferral || enforced.is_none()).then_some((deferrable, initially_deferred));
        Ok(AlterTableAction::AlterConstraint { name, deferral, enforced })
    }

    /// `(a, b)` or `(a, PERIOD b)`, and whether it is the latter.
    fn foreign_key_columns(&mut self) -> Result<(Vec<Ident>, bool)> {
        self.parenthesised(|p| {
            let (mut columns, mut has_period) = (vec![p.name()?], false);
            while !has_period && p.accept(&Tok::Comma) {
                has_period =
                    !matches!(p.peek_at(1), Tok::Comma | Tok::RParen) && p.accept_word("period");
                columns.push(p.name()?);
            }
            Ok((columns, has_period))
        })
    }

    fn exclusion(&mut self, options: &mut Vec<(String, String)>) -> Result<ExclusionClause> {
        self.expect_word("exclude")?;
        let method = self.accept_word("using").then(|| self.name()).transpose()?;
        let element = |p: &mut Self| {
            let element = p.index_element()?;
            p.expect_word("with")?;
            Ok((element, p.operator_name()?))
        };
        let elements = self.parenthesised(|p| p.list(element))?;
        let include = if self.accept_word("include") { self.name_list()? } else { Vec::new() };
        *options = self.index_parameters()?;
        Ok(ExclusionClause { method, elements, include, filter: self.condition_after(&["where"])? })
    }

    /// `&&` or `OPERATOR(pg_catalog.&&)`.
    pub(super) fn operator_name(&mut self) -> Result<String> {
        if self.accept_word("operator") {
            return Ok(self.qualified_operator()?.name);
        }
        let Tok::Op(name) = self.peek() else { return Err(self.unexpected()) };
        self.advance();
        Ok(if name == "!=" { "<>" } else { name }.to_owned())
    }

    fn key_constraint(
        &mut self,
        primary: bool,
        options: &mut Vec<(String, String)>,
    ) -> Result<ConstraintClauseKind> {
        if self.accept_words(&["using", "index"]) {
            return Ok(ConstraintClauseKind::UsingIndex { index: self.name()?, primary });
        }
        let nulls_not_distinct = !primary && self.nulls_not_distinct();
        let (columns, is_temporal) = self.parenthesised(|p| {
            Ok((p.list(|p| p.name())?, p.accept_words(&["without", "overlaps"])))
        })?;
        let include = match self.accept_word("include") {
            true => self.name_list()?,
            false => Vec::new(),
        };
        *options = self.index_parameters()?;
        if is_temporal && nulls_not_distinct {
            return Err(SqlError::unsupported("NULLS NOT DISTINCT with WITHOUT OVERLAPS"));
        }
        Ok(match primary {
            _ if is_temporal => ConstraintClauseKind::TemporalKey { columns, include, primary },
            true => ConstraintClauseKind::PrimaryKey { columns, include },
            false => ConstraintClauseKind::Unique { columns, include, nulls_not_distinct },
        })
    }

    pub(super) fn nulls_not_distinct(&mut self) -> bool {
        let found = self.accept_words(&["nulls", "not", "distinct"]);
        if !found {
            self.accept_words(&["nulls", "distinct"]);
        }
        found
    }

    fn references(
        &mut self,
        columns: Vec<Ident>,
        has_period: bool,
    ) -> Result<ConstraintClauseKind> {
        let table = self.object_name()?;
        let (referenced, references_period) = match self.peek() {
            Tok::LParen => self.foreign_key_columns()?,
            _ => (Vec::new(), has_period),
        };
        if has_period != references_period {
            let message = "foreign key must use PERIOD on both tables or on neither";
            return Err(SqlError::new(sqlstate::INVALID_FOREIGN_KEY, message));
        }
        let mut match_type = ForeignKeyMatch::Simple;
        let mut on_delete = ForeignKeyAction::NoAction;
        let mut on_update = ForeignKeyAction::NoAction;
        let mut set_on_delete = Vec::new();
        if self.accept_word("match") {
            match_type = match self.accept_one_of(&["simple", "full"]) {
                Some(0) => ForeignKeyMatch::Simple,
                Some(_) => ForeignKeyMatch::Full,
                None => return Err(SqlError::unsupported("MATCH PARTIAL")),
            };
        }
        while self.at_word("on") {
            self.advance();
            match self.accept_one_of(&["delete", "update"]) {
                Some(0) => {
                    let sets = self.at_word("set");
                    on_delete = self.foreign_key_action()?;
                    if sets {
                        set_on_delete = self.optional_name_list()?;
                    }
                }
                Some(_) => {
                    let has_list = self.at_word("set") && self.peek_at(2) == &Tok::LParen;
                    on_update = self.foreign_key_action()?;
                    if has_list {
                        let action = on_update.sql();
                        let message = format!(
                            "a column list with {action} is only supported for ON DELETE actions"
                        );
                        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
                    }
                }
                None => return Err(self.unexpected()),
            }
        }
        for (event, action) in [("UPDATE", on_update), ("DELETE", on_delete)] {
            if has_period && action != ForeignKeyAction::NoAction {
                let message = format!(
                    "unsupported ON {event} action for foreign key constraint using PERIOD"
                );
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
        }
        Ok(ConstraintClauseKind::ForeignKey {
            has_period,
            columns,
            table,
            referenced,
            on_delete,
            on_update,
            match_type,
            set_on_delete,
        })
    }

    fn foreign_key_action(&mut self) -> Result<ForeignKeyAction> {
        if self.accept_words(&["no", "action"]) {
            return Ok(ForeignKeyAction::NoAction);
        }
        if self.accept_words(&["set", "null"]) {
            return Ok(ForeignKeyAction::SetNull);
        }
        if self.accept_words(&["set", "default"]) {
            return Ok(ForeignKeyAction::SetDefault);
        }
        match self.accept_one_of(&["restrict", "cascade"]) {
            Some(0) => Ok(ForeignKeyAction::Restrict),
            Some(_) => Ok(ForeignKeyAction::Cascade),
            None => Err(self.unexpected()),
        }
    }

    pub(super) fn constraint_attributes(
        &mut self,
        name: Option<Ident>,
        kind: ConstraintClauseKind,
    ) -> Result<ConstraintClause> {
        let mut clause = ConstraintClause {
            name,
            kind,
            not_valid: false,
            no_inherit: false,
            deferrable: false,
            initially_deferred: false,
            states_deferral: false,
            enforced: None,
            index_options: Vec::new(),
        };
        let (mut deferrable, mut deferred) = (None, None);
        loop {
            let (said, value) = if self.accept_words(&["not", "deferrable"]) {
                (&mut deferrable, false)
            } else if self.accept_word("deferrable") {
                (&mut deferrable, true)
            } else if self.accept_words(&["initially", "deferred"]) {
                (&mut deferred, true)
            } else if self.accept_words(&["initially", "immediate"]) {
                (&mut deferred, false)
            } else if self.accept_words(&["not", "enforced"]) {
                (&mut clause.enforced, false)
            } else if self.accept_word("enforced") {
                (&mut clause.enforced, true)
            } else if self.accept_words(&["not", "valid"]) {
                clause.not_valid = true;
                continue;
            } else if self.accept_words(&["no", "inherit"]) {
                clause.no_inherit = true;
                continue;
            } else {
                break;
            };
            if said.replace(value) == Some(!value) {
                return Err(SqlError::syntax("conflicting constraint properties"));
            }
        }
        clause.states_deferral = deferrable.is_some() || deferred.is_some();
        clause.initially_deferred = deferred == Some(true);
        clause.deferrable = deferrable.unwrap_or(clause.initially_deferred);
        if clause.initially_deferred && !clause.deferrable {
            let message = "constraint declared INITIALLY DEFERRED must be DEFERRABLE";
            return Err(SqlError::syntax(message));
        }
        Ok(clause)
    }
}

fn may_be_unenforced(kind: &ConstraintClauseKind) -> bool {
    matches!(kind, ConstraintClauseKind::Check(_) | ConstraintClauseKind::ForeignKey { .. })
}

/// # Errors
/// 0A000 for an attribute that this kind of constraint cannot have.
fn refuse_unfit_attributes(clause: &ConstraintClause) -> Result<()> {
    use ConstraintClauseKind as C;
    let kind = match clause.kind {
        C::PrimaryKey { .. } | C::UsingIndex { primary: true, .. } => "PRIMARY KEY",
        C::Unique { .. } | C::UsingIndex { primary: false, .. } => "UNIQUE",
        C::TemporalKey { primary: true, .. } => "PRIMARY KEY",
        C::TemporalKey { primary: false, .. } => "UNIQUE",
        C::NotNull(_) => "NOT NULL",
        C::Exclusion(_) => "EXCLUDE",
        C::Check(_) => "CHECK",
        C::ForeignKey { .. } => "FOREIGN KEY",
    };
    let attribute = match clause.kind {
        _ if clause.enforced.is_some() && !may_be_unenforced(&clause.kind) => {
            if clause.enforced == Some(true) { "ENFORCED" } else { "NOT ENFORCED" }
        }
        C::Check(_) | C::NotNull(_) if clause.deferrable => "DEFERRABLE",
        C::Check(_) | C::NotNull(_) => return Ok(()),
        _ if clause.not_valid && !matches!(clause.kind, C::ForeignKey { .. }) => "NOT VALID",
        _ if clause.no_inherit => "NO INHERIT",
        _ => return Ok(()),
    };
    Err(SqlError::new(
        sqlstate::FEATURE_NOT_SUPPORTED,
        format!("{kind} constraints cannot be marked {attribute}"),
    ))
}
