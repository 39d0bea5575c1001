//! GRANT, REVOKE, ALTER DEFAULT PRIVILEGES, REASSIGN OWNED and DROP OWNED.

use super::cursor::Parser;
use crate::ast::{GrantOn, GrantStmt, Ident, PrivilegeItem, RoleSpec, RoutineClass, Stmt};
use crate::error::Result;
use crate::lexer::Tok;
use crate::schema::{MembershipOptions, SecurableKind};
use sql_error::{SqlError, sqlstate};

/// In the singular and in the plural.
const ROUTINES: [(&str, &str, RoutineClass); 3] = [
    ("function", "functions", RoutineClass::Function),
    ("procedure", "procedures", RoutineClass::Procedure),
    ("routine", "routines", RoutineClass::Routine),
];

/// Kinds of object that have no privileges here, by their first word.
const OTHER_OBJECTS: [(&str, &str); 3] = [
    ("tablespace", "TABLESPACE"),
    ("foreign", "FOREIGN DATA WRAPPER or SERVER"),
    ("parameter", "PARAMETER"),
];

impl Parser<'_> {
    pub(super) fn grant(&mut self) -> Result<Stmt> {
        let (revoke, grant_option) = self.grant_or_revoke()?;
        let mut options = MembershipOptions::default();
        if revoke && self.word_at(1, "option") && self.word_at(2, "for") {
            let name = self.label()?;
            self.accept_words(&["option", "for"]);
            self.set_membership_option(&mut options, &name, false)?;
        }
        let privileges = self.privileges()?;
        if options == MembershipOptions::default() && self.accept_word("on") {
            let on = self.grant_on()?;
            return self.grant_rest(revoke, grant_option, privileges, on);
        }
        self.expect_word(if revoke { "from" } else { "to" })?;
        let to = self.list(|p| p.role_spec())?;
        if !revoke && self.accept_word("with") {
            options = self.membership_options()?;
        } else if self.accept_words(&["with", "admin", "option"]) {
            options.admin = Some(false);
        }
        let grantor = self.granted_by()?;
        let cascade = self.cascade();
        if privileges.iter().any(|item| !item.columns.is_empty()) {
            return Err(SqlError::new(
                sqlstate::INVALID_GRANT_OPERATION,
                "column names cannot be included in GRANT/REVOKE ROLE",
            ));
        }
        let roles = privileges.into_iter().map(|item| item.name).collect();
        Ok(Stmt::GrantRole { roles, to, options, grantor, revoke, cascade, alters_group: false })
    }

    /// `ADMIN OPTION, INHERIT TRUE, SET FALSE`
    fn membership_options(&mut self) -> Result<MembershipOptions> {
        let named = self.list(|p| {
            let name = p.label()?;
            match p.accept_one_of(&["false", "true", "option"]) {
                Some(which) => Ok((name, which > 0)),
                None => Err(p.unexpected()),
            }
        })?;
        let mut options = MembershipOptions::default();
        for (name, value) in named {
            self.set_membership_option(&mut options, &name, value)?;
        }
        Ok(options)
    }

    fn set_membership_option(
        &self,
        options: &mut MembershipOptions,
        name: &Ident,
        value: bool,
    ) -> Result<()> {
        match name.name.as_str() {
            "admin" => options.admin = Some(value),
            "inherit" => options.inherit = Some(value),
            "set" => options.set = Some(value),
            other => {
                let message = format!("unrecognized role option \"{other}\"");
                return Err(self.error_at(sqlstate::SYNTAX_ERROR, message, name.pos));
            }
        }
        Ok(())
    }

    pub(super) fn alter_default_privileges(&mut self) -> Result<Stmt> {
        self.expect_word("default")?;
        self.expect_word("privileges")?;
        let (mut roles, mut schemas) = (Vec::new(), Vec::new());
        loop {
            if self.accept_words(&["for", "role"]) || self.accept_words(&["for", "user"]) {
                roles = self.list(|p| p.role_spec())?;
            } else if self.accept_words(&["in", "schema"]) {
                schemas = self.list(|p| p.name())?;
            } else {
                break;
            }
        }
        let (revoke, grant_option) = self.grant_or_revoke()?;
        let privileges = self.privileges()?;
        self.expect_word("on")?;
        let kind = match self.accept_one_of(&[
            "tables",
            "sequences",
            "schemas",
            "types",
            "functions",
            "routines",
        ]) {
            Some(0) => SecurableKind::Table,
            Some(1) => SecurableKind::Sequence,
            Some(2) => SecurableKind::Schema,
            Some(3) => SecurableKind::Type,
            Some(_) => SecurableKind::Function,
            None if self.accept_words(&["large", "objects"]) => SecurableKind::LargeObject,
            None => return Err(self.unexpected()),
        };
        self.grant_rest(revoke, grant_option, privileges, GrantOn::Future { kind, roles, schemas })
    }

    pub(super) fn reassign_owned(&mut self) -> Result<Stmt> {
        self.expect_word("reassign")?;
        let roles = self.owned_by()?;
        self.expect_word("to")?;
        Ok(Stmt::ReassignOwned { roles, to: self.role_spec()? })
    }

    /// After DROP.
    pub(super) fn drop_owned(&mut self) -> Result<Stmt> {
        Ok(Stmt::DropOwned { roles: self.owned_by()?, cascade: self.cascade() })
    }

    fn owned_by(&mut self) -> Result<Vec<RoleSpec>> {
        self.expect_word("owned")?;
        self.expect_word("by")?;
        self.list(|p| p.role_spec())
    }

    /// Whether it is REVOKE, and whether of the grant option only.
    fn grant_or_revoke(&mut self) -> Result<(bool, bool)> {
        match self.accept_one_of(&["grant", "revoke"]) {
            Some(0) => Ok((false, false)),
            Some(_) => Ok((true, self.accept_words(&["grant", "option", "for"]))),
            None => Err(self.unexpected()),
        }
    }

    fn privileges(&mut self) -> Result<Vec<PrivilegeItem>> {
        self.list(|p| {
            let name = p.label()?;
            if name.name == "all" {
                p.accept_word("privileges");
            } else if name.name == "alter" {
                p.accept_word("system");
            }
            Ok(PrivilegeItem { name, columns: p.optional_name_list()? })
        })
    }

    fn granted_by(&mut self) -> Result<Option<RoleSpec>> {
        self.accept_words(&["granted", "by"]).then(|| self.role_spec()).transpose()
    }

    /// From TO or FROM on.
    fn grant_rest(
        &mut self,
        revoke: bool,
        option_only: bool,
        privileges: Vec<PrivilegeItem>,
        on: GrantOn,
    ) -> Result<Stmt> {
        self.expect_word(if revoke { "from" } else { "to" })?;
        let roles = self.list(|p| {
            p.accept_word("group");
            p.role_spec()
        })?;
        let grant_option =
            option_only || (!revoke && self.accept_words(&["with", "grant", "option"]));
        let (grantor, cascade) = (self.granted_by()?, revoke && self.cascade());
        Ok(Stmt::Grant(Box::new(GrantStmt {
            revoke,
            privileges,
            on,
            roles,
            grant_option,
            grantor,
            cascade,
        })))
    }

    fn grant_on(&mut self) -> Result<GrantOn> {
        for (one, many, class) in ROUTINES {
            if self.accept_words(&["all", many, "in", "schema"]) {
                return Ok(GrantOn::AllRoutinesInSchema(class, self.names()?));
            }
            if self.accept_kind(one) {
                return Ok(GrantOn::Routines(self.list(|p| p.routine_ref(class))?));
            }
        }
        if self.accept_word("all") {
            let kind = match self.accept_one_of(&["tables", "sequences"]) {
                Some(0) => SecurableKind::Table,
                Some(_) => SecurableKind::Sequence,
                None => return Err(self.unexpected()),
            };
            self.expect_word("in")?;
            self.expect_word("schema")?;
            return Ok(GrantOn::AllInSchema(kind, self.names()?));
        }
        if self.accept_kind("schema") {
            return Ok(GrantOn::Schemas(self.names()?));
        }
        if self.accept_kind("database") {
            return Ok(GrantOn::Databases(self.names()?));
        }
        if self.accept_kind("sequence") {
            return Ok(GrantOn::Sequences(self.object_names()?));
        }
        if let Some(word) = ["type", "domain"].into_iter().find(|word| self.accept_kind(word)) {
            return Ok(GrantOn::Types {
                names: self.object_names()?,
                are_domains: word == "domain",
            });
        }
        if self.accept_words(&["large", "object"]) {
            return Ok(GrantOn::LargeObjects(self.list(Self::large_object)?));
        }
        if self.accept_kind("language") {
            return Ok(GrantOn::Languages(self.names()?));
        }
        if let Some((_, kind)) = OTHER_OBJECTS.into_iter().find(|(word, _)| self.accept_kind(word))
        {
            while !self.at_one_of(&["to", "from"])
                && !matches!(self.peek(), Tok::End | Tok::Semicolon)
            {
                self.advance();
            }
            return Ok(GrantOn::Other(kind));
        }
        self.accept_word("table");
        Ok(GrantOn::Relations(self.object_names()?))
    }

    /// Accepts `word` unless it is the name of a table.
    fn accept_kind(&mut self, word: &str) -> bool {
        let is_name = matches!(self.peek_at(1), Tok::Comma | Tok::Dot)
            || self.word_at(1, "to")
            || self.word_at(1, "from");
        !is_name && self.accept_word(word)
    }

    fn names(&mut self) -> Result<Vec<Ident>> {
        self.list(|p| p.name())
    }
}
