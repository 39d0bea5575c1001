//! The commands of a replication connection. Their grammar is not SQL's.

use crate::{Error, Result};
use datum::Lsn;

const COMMAND_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    IdentifySystem,
    CreateSlot {
        name: String,
        plugin: String,
        is_temporary: bool,
        snapshot: Snapshot,
    },
    /// It can only set FAILOVER, which every slot has.
    AlterSlot {
        name: String,
    },
    DropSlot {
        name: String,
        waits: bool,
    },
    /// An option without a value has `true`.
    Start {
        slot: String,
        from: Lsn,
        options: Vec<(String, String)>,
    },
}

/// What becomes of the snapshot at which a new slot begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Snapshot {
    Export,
    Use,
    Nothing,
}

impl Command {
    /// `None` if the text is to be taken as SQL.
    ///
    /// # Errors
    /// 42601, 54000; 0A000 for physical replication and two-phase decoding.
    pub fn parse(text: &str) -> Result<Option<Self>> {
        let mut parser = Parser(text);
        let word = parser.word().to_ascii_uppercase();
        let rest: fn(&mut Parser<'_>) -> Result<Self> = match word.as_str() {
            "IDENTIFY_SYSTEM" => |_| Ok(Self::IdentifySystem),
            "CREATE_REPLICATION_SLOT" => |parser| parser.create(),
            "ALTER_REPLICATION_SLOT" => |parser| {
                let name = parser.name()?;
                slot_options(parser.options()?).map(|_| Self::AlterSlot { name })
            },
            "DROP_REPLICATION_SLOT" => {
                |parser| Ok(Self::DropSlot { name: parser.name()?, waits: parser.keyword("wait") })
            }
            "START_REPLICATION" => |parser| parser.start(),
            "BASE_BACKUP" | "READ_REPLICATION_SLOT" | "TIMELINE_HISTORY" | "UPLOAD_MANIFEST" => {
                return Err(unsupported(&word));
            }
            _ => return Ok(None),
        };
        if text.len() > COMMAND_BYTES_MAX {
            return Err(Error::new("54000", "a replication command may have at most 1 MB"));
        }
        let command = rest(&mut parser)?;
        parser.symbol(';');
        if parser.0.trim().is_empty() { Ok(Some(command)) } else { Err(syntax()) }
    }
}

/// The text that is left.
struct Parser<'a>(&'a str);

impl<'a> Parser<'a> {
    fn create(&mut self) -> Result<Command> {
        let (name, is_temporary) = (self.name()?, self.keyword("temporary"));
        if !self.keyword("logical") {
            return Err(if self.keyword("physical") {
                unsupported("physical replication")
            } else {
                syntax()
            });
        }
        let (plugin, mut options) = (self.name()?, self.options()?);
        // The syntax before PostgreSQL 15.
        loop {
            let (option, value) = match self.word().to_ascii_lowercase().as_str() {
                "" => break,
                "export_snapshot" => ("snapshot", "export"),
                "noexport_snapshot" => ("snapshot", "nothing"),
                "use_snapshot" => ("snapshot", "use"),
                "two_phase" => ("two_phase", "true"),
                _ => return Err(syntax()),
            };
            options.push((option.to_owned(), value.to_owned()));
        }
        Ok(Command::CreateSlot { name, plugin, is_temporary, snapshot: slot_options(options)? })
    }

    fn start(&mut self) -> Result<Command> {
        let slot = self.keyword("slot").then(|| self.name()).transpose()?;
        let Some(slot) = slot.filter(|_| self.keyword("logical")) else {
            return Err(unsupported("physical replication"));
        };
        let from = self.word().parse().map_err(|_| syntax())?;
        Ok(Command::Start { slot, from, options: self.options()? })
    }

    fn options(&mut self) -> Result<Vec<(String, String)>> {
        let mut options = Vec::new();
        if !self.symbol('(') {
            return Ok(options);
        }
        loop {
            let name = self.name()?;
            let value = match self.quoted('\'')? {
                Some(value) => value,
                None if self.0.trim_start().starts_with([',', ')']) => "true".to_owned(),
                None => self.name()?,
            };
            options.push((name, value));
            if !self.symbol(',') {
                return if self.symbol(')') { Ok(options) } else { Err(syntax()) };
            }
        }
    }

    fn name(&mut self) -> Result<String> {
        let name = self.quoted('"')?.unwrap_or_else(|| self.word().to_ascii_lowercase());
        if name.is_empty() { Err(syntax()) } else { Ok(name) }
    }

    fn quoted(&mut self, quote: char) -> Result<Option<String>> {
        if !self.symbol(quote) {
            return Ok(None);
        }
        let mut text = String::new();
        loop {
            let (part, rest) = self.0.split_once(quote).ok_or_else(syntax)?;
            text.push_str(part);
            self.0 = rest.strip_prefix(quote).unwrap_or(rest);
            if !rest.starts_with(quote) {
                return Ok(Some(text));
            }
            text.push(quote);
        }
    }

    fn keyword(&mut self, keyword: &str) -> bool {
        let before = self.0;
        let is_there = self.word().eq_ignore_ascii_case(keyword);
        if !is_there {
            self.0 = before;
        }
        is_there
    }

    /// Empty if something else comes next.
    fn word(&mut self) -> &'a str {
        let text = self.0.trim_start();
        let end = text.find(|c: char| !c.is_alphanumeric() && !"_$/".contains(c));
        let (word, rest) = text.split_at(end.unwrap_or(text.len()));
        self.0 = rest;
        word
    }

    fn symbol(&mut self, symbol: char) -> bool {
        self.0.trim_start().strip_prefix(symbol).inspect(|rest| self.0 = rest).is_some()
    }
}

fn slot_options(options: Vec<(String, String)>) -> Result<Snapshot> {
    let mut snapshot = Snapshot::Export;
    for (name, value) in options {
        match (name.as_str(), value.as_str()) {
            ("snapshot", "export") => snapshot = Snapshot::Export,
            ("snapshot", "use") => snapshot = Snapshot::Use,
            ("snapshot", "nothing") => snapshot = Snapshot::Nothing,
            ("failover", _) | ("two_phase", "false" | "off" | "0") => {}
            ("two_phase", _) => return Err(unsupported("two-phase decoding")),
            _ => {
                return Err(Error::new(
                    "42601",
                    format!("unrecognized option or value: {name} \"{value}\""),
                ));
            }
        }
    }
    Ok(snapshot)
}

fn syntax() -> Error {
    Error::new("42601", "syntax error in a replication command")
}

fn unsupported(what: &str) -> Error {
    Error::new("0A000", format!("{what} is not supported"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_syntaxes_create_the_same_slot() {
        let (name, plugin) = ("s".into(), "pgoutput".into());
        let slot =
            Command::CreateSlot { name, plugin, is_temporary: true, snapshot: Snapshot::Use };
        for rest in ["USE_SNAPSHOT", "(SNAPSHOT 'use', FAILOVER);"] {
            let text = format!("CREATE_REPLICATION_SLOT \"s\" TEMPORARY LOGICAL pgoutput {rest}");
            assert_eq!(Command::parse(&text), Ok(Some(slot.clone())));
        }
    }

    #[test]
    fn options_keep_their_quotes_and_bad_commands_are_refused() {
        let options = vec![("a".into(), "\"it's\"".into()), ("b".into(), "true".into())];
        let start = Command::Start { slot: "s".into(), from: Lsn(1 << 32 | 10), options };
        assert_eq!(
            Command::parse("START_REPLICATION SLOT S LOGICAL 1/A (\"a\" '\"it''s\"', b)"),
            Ok(Some(start))
        );
        assert_eq!(Command::parse("SELECT 1"), Ok(None));
        let code = |text| Command::parse(text).unwrap_err().sqlstate;
        assert_eq!(code("START_REPLICATION 0/0"), "0A000");
        assert_eq!(code("START_REPLICATION SLOT s LOGICAL 0/0 (a 'b"), "42601");
    }
}
