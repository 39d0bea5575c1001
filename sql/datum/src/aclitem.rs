//! The text of `aclitem`: `grantee=letters/grantor`. A `*` after a letter is the grant option.
//!
//! A value is a `Datum::Text` in normal form: `group bob=wr*/"al"` becomes `bob=r*w/al`. So equal items have equal text. PostgreSQL
//! keeps the OIDs of the roles, and its values follow a rename. These hold names, so no table or definition may store one.
//!
//! This module does not know which roles exist. `expr::cast` checks that.

use crate::keywords::quote_in_acl;
use crate::{Result, SqlType};
use sql_error::{SqlError, sqlstate};

/// The privileges, in the order in which an item shows them.
const LETTERS: &str = "arwdDxtXUCTcsAm";

/// `NAMEDATALEN` less one.
const NAME_BYTES_MAX: usize = 63;

pub struct Item {
    /// Empty for PUBLIC.
    pub grantee: String,
    pub grantor: String,
    /// One bit for each of `LETTERS`.
    privileges: u16,
    grantable: u16,
}

impl Item {
    /// `default_grantor` supplies the grantor if the text has none.
    ///
    /// # Errors
    /// 22P02, or 42622 for a name that is too long.
    pub fn parse(input: &str, default_grantor: impl FnOnce() -> Option<String>) -> Result<Self> {
        let (mut grantee, mut rest) = read_name(input)?;
        if !rest.starts_with('=') {
            if grantee != "group" && grantee != "user" {
                return Err(invalid(format!("unrecognized key word: \"{grantee}\""))
                    .with_hint("ACL key word must be \"group\" or \"user\"."));
            }
            (grantee, rest) = read_name(rest)?;
            if grantee.is_empty() {
                return Err(invalid("missing name"));
            }
        }
        let rest = rest.strip_prefix('=').ok_or_else(|| invalid("missing \"=\" sign"))?;
        let end = rest.find(|own: char| !own.is_ascii_alphabetic() && own != '*');
        let (letters, rest) = rest.split_at(end.unwrap_or(rest.len()));
        let (privileges, grantable) = read_letters(letters)?;
        let (grantor, rest) = match rest.strip_prefix('/') {
            Some(rest) => read_name(rest)?,
            None => (default_grantor().unwrap_or_default(), rest.trim_ascii_start()),
        };
        if grantor.is_empty() {
            return Err(invalid("a name must follow the \"/\" sign"));
        }
        if !rest.is_empty() {
            return Err(invalid("extra garbage at the end of the ACL specification"));
        }
        Ok(Self { grantee, grantor, privileges, grantable })
    }

    /// The letter of each privilege, and whether it has the grant option.
    pub fn letters(&self) -> impl Iterator<Item = (char, bool)> {
        let (privileges, grantable) = (self.privileges, self.grantable);
        LETTERS
            .char_indices()
            .filter(move |(at, _)| privileges & (1 << *at) != 0)
            .map(move |(at, letter)| (letter, grantable & (1 << at) != 0))
    }

    /// Whether it has the roles of `other`, and at least its privileges and grant options.
    pub fn includes(&self, other: &Self) -> bool {
        self.grantee == other.grantee
            && self.grantor == other.grantor
            && other.privileges & !self.privileges == 0
            && other.grantable & !self.grantable == 0
    }
}

impl std::fmt::Display for Item {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}=", quote_in_acl(&self.grantee))?;
        for (letter, is_grantable) in self.letters() {
            write!(f, "{letter}{}", if is_grantable { "*" } else { "" })?;
        }
        write!(f, "/{}", quote_in_acl(&self.grantor))
    }
}

impl SqlType {
    /// Whether this type, or an element or a declared field at any depth, is `aclitem`.
    pub fn contains_aclitem(&self) -> bool {
        match self {
            Self::Array(element) => element.contains_aclitem(),
            Self::Defined(defined) => defined
                .composite()
                .is_some_and(|own| own.fields.iter().any(|field| field.ty.contains_aclitem())),
            _ => matches!(self, Self::Aclitem),
        }
    }
}

/// # Errors
/// 0A000 if a column or an attribute of this type would store an `aclitem`.
pub fn check_column_type(ty: &SqlType) -> Result<()> {
    if ty.contains_aclitem() {
        return Err(SqlError::unsupported("a column of type aclitem")
            .with_hint("Store the value as text, and cast it when you read it."));
    }
    Ok(())
}

/// A role name, which may be empty, and the text after it and its blanks. Unquoted letters keep their case.
fn read_name(input: &str) -> Result<(String, &str)> {
    let (mut name, mut is_quoted, mut rest) = (String::new(), false, input.trim_ascii_start());
    while let Some(next) = rest.chars().next() {
        metering::step();
        let mut length = next.len_utf8();
        if is_quoted && rest.starts_with("\"\"") {
            name.push('"');
            length = 2;
        } else if next == '"' {
            is_quoted = !is_quoted;
        } else if is_quoted || next.is_ascii_alphanumeric() || next == '_' || !next.is_ascii() {
            name.push(next);
        } else {
            break;
        }
        if name.len() > NAME_BYTES_MAX {
            return Err(SqlError::new(sqlstate::NAME_TOO_LONG, "identifier too long"));
        }
        rest = &rest[length..];
    }
    Ok((name, rest.trim_ascii_start()))
}

/// The bits of the privileges, and those of their grant options.
fn read_letters(letters: &str) -> Result<(u16, u16)> {
    let (mut privileges, mut grantable, mut last) = (0_u16, 0_u16, 0_u16);
    for letter in letters.chars() {
        metering::step();
        if letter == '*' {
            grantable |= last;
            continue;
        }
        let unknown = || invalid(format!("invalid mode character: must be one of \"{LETTERS}\""));
        let at = LETTERS.find(letter).ok_or_else(unknown)?;
        last = 1 << at;
        privileges |= last;
    }
    Ok((privileges, grantable))
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message)
}
