//! Databases, schemas, roles: what relations live in and who owns them.

use super::collation::Locale;
use super::publication::Publication;
use crate::Oid;
use serde::{Deserialize, Serialize};
use syntax::schema::MembershipOptions;

/// A database: a namespace that sessions cannot reach across, and a table group, so that its
/// tables are neighbours in the keyspace and start in ranges of their own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseDescriptor {
    pub oid: Oid,
    pub name: String,
    pub owner: Oid,
    /// `TableId::group` of every table in it.
    pub group: u32,
    pub is_template: bool,
    pub allow_connections: bool,
    /// -1: no limit.
    pub connection_limit: i32,
    /// Of its default collation. `None` is C.UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locale: Option<Locale>,
    /// In the order of their OIDs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub publications: Vec<Publication>,
    /// Where transactions log their changes of published tables. It exists only while the database has a replication slot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change_log: Option<core_domain::TableId>,
    #[serde(default, skip_serializing_if = "FunctionResults::are_released")]
    pub results: FunctionResults,
    /// In the order of their names, in which they fire.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub event_triggers: Vec<super::event_trigger::EventTrigger>,
    #[serde(default, skip_serializing_if = "LargeObjects::is_default")]
    pub large_objects: LargeObjects,
}

/// What the catalog knows of a database's [large objects](crate::large_objects).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LargeObjects {
    /// The number in their storage id, if a restore has chosen it.
    pub storage: Option<u32>,
    /// Until one gets a comment, `pg_description` need not look for any.
    pub has_comments: bool,
}

impl LargeObjects {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// Which immutable functions still give the results of release 0.3, on which stored data may depend.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FunctionResults {
    /// All. It is so until the cluster is upgraded, and for as long as a key of the database may hold such a result.
    #[default]
    Released,
    /// Only `hashtext`, whose results applications store themselves.
    ReleasedHashes,
    /// None.
    Corrected,
}

impl FunctionResults {
    pub fn are_released(&self) -> bool {
        *self == Self::Released
    }

    pub fn has_released_hashes(self) -> bool {
        self != Self::Corrected
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaDescriptor {
    pub oid: Oid,
    pub database: Oid,
    pub name: String,
    pub owner: Oid,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoleDescriptor {
    pub oid: Oid,
    pub name: String,
    pub superuser: bool,
    pub inherit: bool,
    pub create_role: bool,
    pub create_db: bool,
    pub login: bool,
    pub replication: bool,
    pub bypass_rls: bool,
    /// -1: no limit.
    pub connection_limit: i32,
    /// A SCRAM-SHA-256 verifier, never a password.
    pub password: Option<String>,
    /// Microseconds since 1970-01-01 UTC.
    pub valid_until: Option<i64>,
    pub member_of: Vec<RoleMembership>,
}

/// A mark that a superuser stores among the settings of a role. Sessions have no such setting, and earlier releases ignore it.
pub const TRUSTED_OWNER: &str = "trusted_owner";

/// (database or zero, role or zero): what ALTER DATABASE/ROLE ... SET applies to.
pub type SettingScope = (Oid, Oid);

impl RoleDescriptor {
    /// What `CREATE ROLE name` without options means.
    pub fn named(name: impl Into<String>) -> Self {
        Self {
            oid: 0,
            name: name.into(),
            superuser: false,
            inherit: true,
            create_role: false,
            create_db: false,
            login: false,
            replication: false,
            bypass_rls: false,
            connection_limit: -1,
            password: None,
            valid_until: None,
            member_of: Vec::new(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoleMembership {
    pub role: Oid,
    pub admin_option: bool,
    pub grantor: Oid,
    /// Whether the member has the role's privileges. `None` follows the member's INHERIT attribute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherit_option: Option<bool>,
    /// WITH SET FALSE: this membership does not let the member become the role.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forbids_set: bool,
}

impl RoleMembership {
    /// What GRANT without options makes.
    pub fn new(role: Oid, grantor: Oid) -> Self {
        Self { role, admin_option: false, grantor, inherit_option: None, forbids_set: false }
    }

    pub fn apply(&mut self, options: MembershipOptions) {
        self.admin_option = options.admin.unwrap_or(self.admin_option);
        self.inherit_option = options.inherit.or(self.inherit_option);
        self.forbids_set = options.set.map_or(self.forbids_set, |set| !set);
    }
}

/// What a comment is attached to, addressed as in pg_description: the catalog that lists the
/// object (1259 for relations, 1262 for databases, ...), its OID, and a column number or zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CommentKey {
    pub class: Oid,
    pub object: Oid,
    pub sub: i32,
}
