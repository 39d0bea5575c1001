//! ALTER.

use super::cursor::Parser;
use super::options::{KEY_ORDER, SAME_STATISTICS};
use crate::ast::{
    AlterDatabaseAction, AlterObjectAction, AlterTableAction, AlterTableStmt, Ident, ObjectName,
    OptionValue, SplitPoints, Stmt, TableRef,
};
use crate::error::Result;
use crate::lexer::Tok;
use crate::options::{ObjectKind, SettingValue};

impl Parser<'_> {
    pub(super) fn alter(&mut self) -> Result<Stmt> {
        self.expect_word("alter")?;
        if let Some(class) = self.routine_class() {
            return self.alter_routine(class);
        }
        let Tok::Word(word) = self.peek() else { return Err(self.unexpected()) };
        match word.as_str() {
            "table" => self.alter_table(),
            "index" => self.alter_object(ObjectKind::Index),
            "view" => self.alter_object(ObjectKind::View),
            "sequence" => self.alter_sequence(),
            "schema" => self.alter_schema(),
            "database" => self.alter_database(),
            "user" if self.at_user_mapping() => self.unsupported("ALTER USER MAPPING"),
            "role" | "user" | "group" => self.alter_role(),
            "system" => self.alter_system(),
            "range" => self.alter_range(),
            "default" => self.alter_default_privileges(),
            "materialized" => {
                self.advance();
                self.alter_object(ObjectKind::MaterializedView)
            }
            "type" => self.alter_type(false),
            "domain" => self.alter_type(true),
            "extension" => self.alter_extension(),
            "trigger" => self.alter_trigger(),
            "policy" => self.alter_policy(),
            "publication" => self.alter_publication(),
            "subscription" => self.alter_subscription(),
            "language" => self.unsupported("ALTER LANGUAGE"),
            "large" => self.alter_large_object(),
            "operator" => self.alter_operator(),
            "statistics" => self.alter_statistics(),
            "tablespace" => self.unsupported("ALTER TABLESPACE"),
            "foreign" if self.word_at(1, "data") => self.unsupported("ALTER FOREIGN DATA WRAPPER"),
            "foreign" => self.unsupported("ALTER FOREIGN TABLE"),
            "collation" => self.alter_collation(),
            "conversion" => self.unsupported("ALTER CONVERSION"),
            "event" => self.alter_event_trigger(),
            "rule" => self.unsupported("ALTER RULE"),
            "server" => self.unsupported("ALTER SERVER"),
            "text" => self.alter_text_search(),
            _ => Err(self.unexpected()),
        }
    }

    fn alter_large_object(&mut self) -> Result<Stmt> {
        self.expect_words(&["large", "object"])?;
        let oid = self.large_object()?;
        self.expect_words(&["owner", "to"])?;
        Ok(Stmt::AlterLargeObject { oid, owner: self.role_spec()? })
    }

    pub(super) fn large_object(&mut self) -> Result<u32> {
        let (pos, number) = (self.pos(), self.integer()?);
        u32::try_from(number).or(i32::try_from(number).map(i32::cast_unsigned)).map_err(|_| {
            let message = format!("value \"{number}\" is out of range for type oid");
            self.error_at(sql_error::sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message, pos)
        })
    }

    fn alter_table(&mut self) -> Result<Stmt> {
        self.advance();
        let if_exists = self.if_exists();
        let TableRef { name, only } = self.table_ref()?;
        if let Some(stmt) = self.lone_action(ObjectKind::Table, &name, if_exists, only)? {
            return Ok(stmt);
        }
        if self.at_word("split") || self.at_word("unsplit") {
            return self.split(ObjectKind::Table, name, if_exists);
        }
        let actions = match self.partition_action()? {
            Some(action) => vec![action],
            None => self.list(|p| p.alter_table_action())?,
        };
        Ok(Stmt::AlterTable(Box::new(AlterTableStmt { name, if_exists, only, actions })))
    }

    /// RENAME and SET SCHEMA stand alone; they apply to every kind of relation.
    fn lone_action(
        &mut self,
        kind: ObjectKind,
        name: &ObjectName,
        if_exists: bool,
        only: bool,
    ) -> Result<Option<Stmt>> {
        let action = if self.accept_word("rename") {
            if self.accept_word("constraint") {
                let from = self.name()?;
                self.expect_word("to")?;
                let actions = vec![AlterTableAction::RenameConstraint { from, to: self.name()? }];
                let stmt = AlterTableStmt { name: name.clone(), if_exists, only, actions };
                return Ok(Some(Stmt::AlterTable(Box::new(stmt))));
            }
            if self.accept_word("to") {
                AlterObjectAction::Rename(self.name()?)
            } else {
                self.accept_word("column");
                let from = self.name()?;
                self.expect_word("to")?;
                AlterObjectAction::RenameColumn { from, to: self.name()?, only }
            }
        } else if self.accept_words(&["set", "schema"]) {
            AlterObjectAction::SetSchema(self.name()?)
        } else {
            return Ok(None);
        };
        Ok(Some(Stmt::AlterObject { kind, name: name.clone(), if_exists, action }))
    }

    fn alter_table_action(&mut self) -> Result<AlterTableAction> {
        use AlterTableAction as A;
        if self.accept_word("add") {
            return self.alter_add();
        }
        if self.accept_word("drop") {
            if self.accept_word("constraint") {
                let if_exists = self.if_exists();
                let name = self.name()?;
                return Ok(A::DropConstraint { name, if_exists, cascade: self.cascade() });
            }
            self.accept_word("column");
            let if_exists = self.if_exists();
            let column = self.name()?;
            return Ok(A::DropColumn { column, if_exists, cascade: self.cascade() });
        }
        if self.accept_words(&["validate", "constraint"]) {
            return Ok(A::ValidateConstraint(self.name()?));
        }
        if self.accept_words(&["owner", "to"]) {
            return Ok(A::Owner(self.role_spec()?));
        }
        if self.accept_word("alter") {
            if self.accept_word("constraint") {
                return self.alter_constraint();
            }
            self.accept_word("column");
            let column = self.name()?;
            return self.alter_column(column);
        }
        if let Some(options) = self.changed_options(Self::table_options)? {
            return Ok(A::SetOptions(options));
        }
        if let Some(action) = self.enabling_action()? {
            return Ok(action);
        }
        if self.accept_word("inherit") {
            return Ok(A::Inherit(self.object_name()?));
        }
        if self.accept_words(&["no", "inherit"]) {
            return Ok(A::NoInherit(self.object_name()?));
        }
        if self.accept_word("of") {
            return Ok(A::Of(Some(self.object_name()?)));
        }
        if self.accept_words(&["not", "of"]) {
            return Ok(A::Of(None));
        }
        if self.accept_words(&["replica", "identity"]) {
            return self.replica_identity().map(A::ReplicaIdentity);
        }
        if self.accept_words(&["set", "logged"]) {
            return Ok(A::SetUnlogged(false));
        }
        if self.at_words(&["set", "unlogged"]) {
            self.advance();
            return Ok(A::SetUnlogged(self.unlogged()));
        }
        if self.storage_action()? {
            return Ok(A::Nothing);
        }
        for (words, what) in [
            (&["enable", "rule"][..], A::Unsupported("ENABLE RULE")),
            (&["enable", "always", "rule"], A::Unsupported("ENABLE RULE")),
            (&["enable", "replica", "rule"], A::Unsupported("ENABLE RULE")),
            (&["disable", "rule"], A::Unsupported("DISABLE RULE")),
        ] {
            if self.at_words(words) {
                return self.skip_action(what);
            }
        }
        Err(self.unexpected())
    }

    /// An action on how the table is stored, if one comes next.
    fn storage_action(&mut self) -> Result<bool> {
        if self.accept_words(&["set", "tablespace"]) {
            self.tablespace()?;
        } else if self.accept_words(&["set", "access", "method"]) {
            self.table_access_method()?;
        } else if self.accept_words(&["set", "without"]) {
            self.accept_one_of(&["cluster", "oids"]).ok_or_else(|| self.unexpected())?;
        } else if self.accept_words(&["cluster", "on"]) {
            self.name()?;
            self.ignore("CLUSTER ON", KEY_ORDER);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// `SET (name = value, …)`, also with WITH as in CREATE TABLE; `RESET (name, …)` has no values.
    fn changed_options(
        &mut self,
        values: fn(&mut Self) -> Result<Vec<(String, String)>>,
    ) -> Result<Option<Vec<(String, Option<String>)>>> {
        if self.at_one_of(&["set", "with"]) && self.peek_at(1) == &Tok::LParen {
            self.advance();
            let options = values(self)?;
            return Ok(Some(options.into_iter().map(|(k, v)| (k, Some(v))).collect()));
        }
        if self.at_word("reset") && self.peek_at(1) == &Tok::LParen {
            self.advance();
            let names = self.parenthesised(|p| p.list(|p| p.option_name()))?;
            return Ok(Some(names.into_iter().map(|name| (name, None)).collect()));
        }
        Ok(None)
    }

    fn skip_action(&mut self, action: AlterTableAction) -> Result<AlterTableAction> {
        self.skip_to(&[Tok::Comma, Tok::Semicolon]);
        Ok(action)
    }

    fn alter_add(&mut self) -> Result<AlterTableAction> {
        if let Some(constraint) = self.table_constraint()? {
            return Ok(AlterTableAction::AddConstraint(constraint));
        }
        self.accept_word("column");
        let if_not_exists = self.if_not_exists();
        let column = self.column_clause()?;
        Ok(AlterTableAction::AddColumn { column, if_not_exists })
    }

    fn alter_column(&mut self, column: Ident) -> Result<AlterTableAction> {
        use AlterTableAction as A;
        if self.accept_words(&["set", "default"]) {
            let default = Some(self.stored(|p| p.expr())?);
            return Ok(A::SetDefault { column, default });
        }
        if self.accept_words(&["drop", "default"]) {
            return Ok(A::SetDefault { column, default: None });
        }
        if self.accept_words(&["set", "not", "null"]) {
            return Ok(A::SetNotNull { column, not_null: true });
        }
        if self.accept_words(&["drop", "not", "null"]) {
            return Ok(A::SetNotNull { column, not_null: false });
        }
        if self.accept_words(&["drop", "identity"]) {
            return Ok(A::DropIdentity { column, if_exists: self.if_exists() });
        }
        if self.accept_words(&["set", "expression", "as"]) {
            let text = self.parenthesised(|p| p.stored(|p| p.expr()))?;
            return Ok(A::SetExpression { column, text });
        }
        if self.accept_words(&["drop", "expression"]) {
            return Ok(A::DropExpression { column, if_exists: self.if_exists() });
        }
        if self.accept_words(&["add", "generated"]) {
            let always = self.accept_word("always");
            if !always {
                self.expect_words(&["by", "default"])?;
            }
            self.expect_words(&["as", "identity"])?;
            let options = self.parenthesised_sequence_options()?;
            return Ok(A::AddIdentity { column, always, options });
        }
        if self.accept_words(&["set", "statistics"]) {
            if !self.accept_word("default") {
                self.integer()?;
                self.ignore("SET STATISTICS", SAME_STATISTICS);
            }
            return column_options(column, Vec::new());
        }
        if self.at_words(&["set", "storage"]) || self.at_words(&["set", "compression"]) {
            self.advance();
            self.column_storage()?;
            return column_options(column, Vec::new());
        }
        if let Some(options) = self.changed_options(Self::storage_options)? {
            for (name, _) in
                options.iter().filter(|(name, value)| name != "merge" && value.is_some())
            {
                self.ignore(format_args!("column option \"{name}\""), SAME_STATISTICS);
            }
            return column_options(column, options);
        }
        let (mut options, mut always) = (Vec::new(), None);
        let at_option = |p: &Self| {
            p.at_word("set")
                && ["increment", "start", "minvalue", "maxvalue", "cache", "cycle", "no"]
                    .iter()
                    .any(|word| p.word_at(1, word))
        };
        loop {
            if self.accept_words(&["set", "generated"]) {
                if !*always.insert(self.accept_word("always")) {
                    self.expect_words(&["by", "default"])?;
                }
            } else if self.at_word("restart") || at_option(self) {
                self.accept_word("set");
                options.extend(self.sequence_options()?);
            } else {
                break;
            }
        }
        if always.is_some() || !options.is_empty() {
            return Ok(A::AlterIdentity { column, always, options });
        }
        self.accept_words(&["set", "data"]);
        self.expect_word("type")?;
        let ty = self.type_name()?;
        let collation = match self.accept_word("collate") {
            true => Some(self.object_name()?),
            false => None,
        };
        let using = match self.accept_word("using") {
            true => Some(self.expr()?),
            false => None,
        };
        Ok(A::SetType { column, ty, collation, using })
    }

    fn alter_object(&mut self, kind: ObjectKind) -> Result<Stmt> {
        self.advance();
        let if_exists = self.if_exists();
        let name = self.object_name()?;
        if let Some(stmt) = self.lone_action(kind, &name, if_exists, false)? {
            return Ok(stmt);
        }
        if self.accept_words(&["owner", "to"]) {
            let action = AlterObjectAction::Owner(self.role_spec()?);
            return Ok(Stmt::AlterObject { kind, name, if_exists, action });
        }
        let options = match kind {
            ObjectKind::View => self.changed_options(Self::storage_options)?,
            ObjectKind::Index => self.changed_options(Self::index_options)?,
            _ => None,
        };
        if let Some(options) = options {
            let action = AlterObjectAction::Options(options);
            return Ok(Stmt::AlterObject { kind, name, if_exists, action });
        }
        match kind {
            ObjectKind::Index if self.at_word("split") || self.at_word("unsplit") => {
                self.split(kind, name, if_exists)
            }
            ObjectKind::Index if self.accept_words(&["attach", "partition"]) => {
                Ok(Stmt::AttachIndex { parent: name, index: self.object_name()? })
            }
            ObjectKind::View if self.at_word("alter") => match self.alter_table_action()? {
                AlterTableAction::SetDefault { column, default } => Ok(Stmt::AlterObject {
                    kind,
                    name,
                    if_exists,
                    action: AlterObjectAction::SetDefault { column, default },
                }),
                _ => self.unsupported("this form of ALTER VIEW"),
            },
            ObjectKind::Index | ObjectKind::MaterializedView
                if self.storage_action()? || self.key_statistics()? =>
            {
                Ok(Stmt::AlterObject { kind, name, if_exists, action: AlterObjectAction::Nothing })
            }
            ObjectKind::Index if self.at_word("alter") => match self.alter_table_action()? {
                AlterTableAction::SetColumnOptions { .. } => Err(sql_error::SqlError::new(
                    "42809",
                    format!(
                        "ALTER action ALTER COLUMN ... SET cannot be performed on relation \"{name}\""
                    ),
                )),
                _ => self.unsupported("this form of ALTER INDEX"),
            },
            ObjectKind::Index => self.unsupported("this form of ALTER INDEX"),
            ObjectKind::MaterializedView => {
                self.unsupported("this form of ALTER MATERIALIZED VIEW")
            }
            _ => self.unsupported("this form of ALTER VIEW"),
        }
    }

    /// `ALTER COLUMN key SET STATISTICS target`, if it comes next.
    fn key_statistics(&mut self) -> Result<bool> {
        let key = 1 + usize::from(self.word_at(1, "column"));
        if !(self.at_word("alter")
            && self.word_at(key + 1, "set")
            && self.word_at(key + 2, "statistics"))
        {
            return Ok(false);
        }
        (0..key + 3).for_each(|_| self.advance());
        self.integer()?;
        self.ignore("SET STATISTICS", SAME_STATISTICS);
        Ok(true)
    }

    /// SPLIT AT VALUES (...), (...), SPLIT APART, UNSPLIT AT VALUES and UNSPLIT ALL: no PostgreSQL has them.
    fn split(&mut self, kind: ObjectKind, name: ObjectName, if_exists: bool) -> Result<Stmt> {
        let points = if self.accept_words(&["split", "apart"]) {
            SplitPoints::Apart
        } else if self.accept_words(&["unsplit", "all"]) {
            SplitPoints::UnsplitAll
        } else {
            let splits = self.at_word("split");
            self.advance();
            self.expect_words(&["at", "values"])?;
            let rows = self.list(|p| p.parenthesised(|p| p.exprs()))?;
            if splits { SplitPoints::Values(rows) } else { SplitPoints::UnsplitValues(rows) }
        };
        Ok(Stmt::Split { kind, name, if_exists, points })
    }

    /// ALTER RANGE number TRANSFER LEADER TO node
    fn alter_range(&mut self) -> Result<Stmt> {
        self.advance();
        let range = self.integer()?;
        self.expect_words(&["transfer", "leader", "to"])?;
        Ok(Stmt::TransferLeader { range, node: self.integer()? })
    }

    fn alter_sequence(&mut self) -> Result<Stmt> {
        self.advance();
        let if_exists = self.if_exists();
        let name = self.object_name()?;
        if let Some(stmt) = self.lone_action(ObjectKind::Sequence, &name, if_exists, false)? {
            return Ok(stmt);
        }
        if self.accept_words(&["owner", "to"]) {
            let action = AlterObjectAction::Owner(self.role_spec()?);
            return Ok(Stmt::AlterObject { kind: ObjectKind::Sequence, name, if_exists, action });
        }
        if self.at_words(&["set", "logged"]) || self.at_words(&["set", "unlogged"]) {
            self.advance();
            _ = self.accept_word("logged") || self.unlogged();
            return Ok(Stmt::AlterObject {
                kind: ObjectKind::Sequence,
                name,
                if_exists,
                action: AlterObjectAction::Nothing,
            });
        }
        let options = self.sequence_options()?;
        Ok(Stmt::AlterSequence { name, if_exists, options })
    }

    fn alter_schema(&mut self) -> Result<Stmt> {
        self.advance();
        let name = self.name()?;
        let action = if self.accept_words(&["rename", "to"]) {
            AlterObjectAction::Rename(self.name()?)
        } else {
            self.expect_words(&["owner", "to"])?;
            AlterObjectAction::Owner(self.role_spec()?)
        };
        Ok(Stmt::AlterSchema { name, action })
    }

    fn alter_database(&mut self) -> Result<Stmt> {
        self.advance();
        let name = self.name()?;
        let action = if self.accept_words(&["rename", "to"]) {
            AlterDatabaseAction::Rename(self.name()?)
        } else if self.accept_words(&["owner", "to"]) {
            AlterDatabaseAction::Owner(self.role_spec()?)
        } else if self.at_one_of(&["set", "reset"]) {
            let (setting, value) = self.stored_setting()?;
            AlterDatabaseAction::Set { setting, value }
        } else {
            self.accept_word("with");
            let options: Vec<(Ident, OptionValue)> = self.database_options()?;
            AlterDatabaseAction::Options(options)
        };
        Ok(Stmt::AlterDatabase { name, action })
    }

    /// SET name = value, RESET name, RESET ALL (`None`), of a role, a database or the system.
    pub(super) fn stored_setting(&mut self) -> Result<(Option<String>, SettingValue)> {
        if self.accept_word("reset") {
            if self.accept_word("all") {
                return Ok((None, SettingValue::Default));
            }
            return Ok((Some(self.setting_name()?), SettingValue::Default));
        }
        self.expect_word("set")?;
        let (name, value) = self.setting()?;
        Ok((Some(name), value))
    }

    fn alter_system(&mut self) -> Result<Stmt> {
        self.advance();
        let (name, value) = self.stored_setting()?;
        Ok(Stmt::AlterSystem { name, value })
    }
}

/// How a column is merged is an option of its table; hints for PostgreSQL's statistics mean nothing here.
fn column_options(
    column: Ident,
    options: Vec<(String, Option<String>)>,
) -> Result<AlterTableAction> {
    let mut of_table = Vec::new();
    for (name, value) in options {
        match name.as_str() {
            "merge" => of_table.push((format!("merge.{}", column.name), value)),
            "n_distinct" | "n_distinct_inherited" => {}
            _ => {
                return Err(sql_error::SqlError::new(
                    "22023",
                    format!("unrecognized parameter \"{name}\""),
                ));
            }
        }
    }
    Ok(AlterTableAction::SetColumnOptions { column, options: of_table })
}
