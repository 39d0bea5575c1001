//! Event triggers: functions that run before and after the schema changes of one database.

use crate::Oid;
use serde::{Deserialize, Serialize};
use syntax::schema::TriggerEnabled;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventTrigger {
    pub oid: Oid,
    pub name: String,
    pub owner: Oid,
    pub event: DdlEvent,
    /// The commands that it fires for, in upper case. Empty: all.
    pub tags: Vec<String>,
    pub function: Oid,
    pub enabled: TriggerEnabled,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DdlEvent {
    CommandStart,
    /// The command has dropped something.
    Drop,
    CommandEnd,
}

impl DdlEvent {
    pub const ALL: [Self; 3] = [Self::CommandStart, Self::Drop, Self::CommandEnd];

    pub fn name(self) -> &'static str {
        match self {
            Self::CommandStart => "ddl_command_start",
            Self::Drop => "sql_drop",
            Self::CommandEnd => "ddl_command_end",
        }
    }
}

/// What CREATE, ALTER and DROP apply to in PostgreSQL, within a database.
const OBJECT_KINDS: &str = "ACCESS METHOD,AGGREGATE,CAST,COLLATION,CONSTRAINT,CONVERSION,DOMAIN,EXTENSION,FOREIGN DATA WRAPPER,\
    FOREIGN TABLE,FUNCTION,INDEX,LANGUAGE,LARGE OBJECT,MATERIALIZED VIEW,OPERATOR,OPERATOR CLASS,OPERATOR FAMILY,POLICY,PROCEDURE,\
    PUBLICATION,ROUTINE,RULE,SCHEMA,SEQUENCE,SERVER,STATISTICS,SUBSCRIPTION,TABLE,TEXT SEARCH CONFIGURATION,TEXT SEARCH DICTIONARY,\
    TEXT SEARCH PARSER,TEXT SEARCH TEMPLATE,TRANSFORM,TRIGGER,TYPE,USER MAPPING,VIEW";
const OTHER_TAGS: &str = "ALTER DEFAULT PRIVILEGES,COMMENT,CREATE TABLE AS,DROP OWNED,GRANT,IMPORT FOREIGN SCHEMA,\
    REFRESH MATERIALIZED VIEW,REINDEX,REVOKE,SECURITY LABEL,SELECT INTO";

/// Whether commands with this tag fire event triggers. Those on databases, roles and event triggers do not.
pub fn fires_for(tag: &str) -> bool {
    let kind = ["CREATE ", "ALTER ", "DROP "].into_iter().find_map(|verb| tag.strip_prefix(verb));
    OBJECT_KINDS.split(',').any(|own| Some(own) == kind)
        || OTHER_TAGS.split(',').any(|own| own == tag)
}
