//! Roles.

use super::cursor::Parser;
use crate::ast::{RoleSpec, Stmt};
use crate::error::Result;
use crate::lexer::Tok;
use crate::options::RoleOptions;

impl Parser<'_> {
    pub(super) fn role_spec(&mut self) -> Result<RoleSpec> {
        if self.accept_one_of(&["current_user", "current_role"]).is_some() {
            return Ok(RoleSpec::CurrentUser);
        }
        if self.accept_word("session_user") {
            return Ok(RoleSpec::SessionUser);
        }
        if self.accept_word("public") {
            return Ok(RoleSpec::Public);
        }
        Ok(RoleSpec::Name(self.name()?))
    }

    fn role_specs(&mut self) -> Result<Vec<RoleSpec>> {
        self.list(|p| p.role_spec())
    }

    pub(super) fn create_role(&mut self) -> Result<Stmt> {
        let user = self.at_word("user");
        self.advance();
        let name = self.name()?;
        self.accept_word("with");
        let mut options = RoleOptions { login: user.then_some(true), ..RoleOptions::default() };
        let (mut member_of, mut members, mut admins) = (Vec::new(), Vec::new(), Vec::new());
        loop {
            if self.role_option(&mut options)? {
                continue;
            }
            if self.accept_words(&["in", "role"]) || self.accept_words(&["in", "group"]) {
                member_of = self.role_specs()?;
            } else if self.at_one_of(&["role", "user"]) {
                self.advance();
                members = self.role_specs()?;
            } else if self.accept_word("admin") {
                admins = self.role_specs()?;
            } else if self.accept_word("sysid") {
                self.integer()?;
            } else {
                return Ok(Stmt::CreateRole { name, options, member_of, members, admins });
            }
        }
    }

    /// One option of CREATE or ALTER ROLE.
    fn role_option(&mut self, options: &mut RoleOptions) -> Result<bool> {
        let Tok::Word(word) = self.peek() else { return Ok(false) };
        let (positive, on) = match word.strip_prefix("no") {
            Some(rest) if rest != "inherit" || word == "noinherit" => (rest, false),
            _ => (word.as_str(), true),
        };
        let flag = match positive {
            "superuser" => &mut options.superuser,
            "createdb" => &mut options.create_db,
            "createrole" => &mut options.create_role,
            "inherit" => &mut options.inherit,
            "login" => &mut options.login,
            "replication" => &mut options.replication,
            "bypassrls" => &mut options.bypass_rls,
            _ => return self.role_option_with_value(options),
        };
        *flag = Some(on);
        self.advance();
        Ok(true)
    }

    fn role_option_with_value(&mut self, options: &mut RoleOptions) -> Result<bool> {
        if self.accept_words(&["connection", "limit"]) {
            let pos = self.pos();
            let limit = self.integer()?;
            let limit = i32::try_from(limit).map_err(|_| {
                self.error_at("22003", format!("invalid connection limit: {limit}"), pos)
            })?;
            options.connection_limit = Some(limit);
        } else if self.accept_words(&["valid", "until"]) {
            options.valid_until = Some(self.string()?);
        } else if self.at_words(&["encrypted", "password"]) || self.at_word("password") {
            self.accept_word("encrypted");
            self.advance();
            options.password = Some(match self.accept_word("null") {
                true => None,
                false => Some(self.string()?),
            });
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    pub(super) fn alter_role(&mut self) -> Result<Stmt> {
        let group = self.at_word("group");
        self.advance();
        if self.at_word("all") {
            self.advance();
            return self.alter_role_setting(None);
        }
        let role = self.role_spec()?;
        if self.accept_words(&["rename", "to"]) {
            let RoleSpec::Name(role) = role else { return Err(self.unexpected()) };
            return Ok(Stmt::RenameRole { role, name: self.name()? });
        }
        if self.at_one_of(&["set", "reset", "in"]) {
            return self.alter_role_setting(Some(role));
        }
        if group && self.at_one_of(&["add", "drop"]) {
            let revoke = self.at_word("drop");
            self.advance();
            self.expect_word("user")?;
            let to = self.role_specs()?;
            let RoleSpec::Name(role) = role else { return Err(self.unexpected()) };
            let options = crate::schema::MembershipOptions::default();
            return Ok(Stmt::GrantRole {
                roles: vec![role],
                to,
                options,
                grantor: None,
                revoke,
                cascade: false,
                alters_group: true,
            });
        }
        self.accept_word("with");
        let mut options = RoleOptions::default();
        while self.role_option(&mut options)? {}
        Ok(Stmt::AlterRole { role, options })
    }

    fn alter_role_setting(&mut self, role: Option<RoleSpec>) -> Result<Stmt> {
        let database = match self.accept_words(&["in", "database"]) {
            true => Some(self.name()?),
            false => None,
        };
        let (setting, value) = self.stored_setting()?;
        Ok(Stmt::AlterRoleSetting { role, database, setting, value })
    }
}
