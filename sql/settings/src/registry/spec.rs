//! The description of one setting, and the constructors that the registry writes it with.

/// What values a setting takes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Domain {
    Bool,
    Int {
        min: i64,
        max: i64,
        unit: Unit,
    },
    Real {
        min: f64,
        max: f64,
    },
    Enum(&'static [&'static str]),
    /// Any of these, with commas between them.
    Words(&'static [&'static str]),
    Text,
    /// Checked and normalised by a rule of its own, in `domain.rs`.
    TimeZone,
    DateStyle,
    SearchPath,
    ClientEncoding,
    CausalToken,
    LogFilter,
    Localities,
    BackupUrl,
    /// The crate `login` checks it, by the setting's name.
    Login,
    TextSearchConfig,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    None,
    Milliseconds,
    Seconds,
    Minutes,
    Bytes,
    Kilobytes,
    Megabytes,
    /// Of 8 kB.
    Blocks,
}

/// Where and when a setting can be changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// In any session, at any time.
    Session,
    /// ALTER SYSTEM or a flag: it holds for a whole node.
    Node,
    /// ALTER ROLE or ALTER DATABASE, by a superuser: it holds for all their sessions together.
    Limit,
    /// Shown, never set.
    Internal,
}

#[derive(Clone, Copy, Debug)]
pub struct Spec {
    pub name: &'static str,
    pub default: &'static str,
    pub domain: Domain,
    pub scope: Scope,
    /// Reported to the driver as ParameterStatus.
    pub report: bool,
    pub description: &'static str,
    /// Why another value than the default has no effect; SET warns of it.
    pub ignored: Option<&'static str>,
    /// Another value than the default would change results in a way that is not built, and is refused.
    pub has_one_value: bool,
}

impl Spec {
    /// The part of the reference that lists it: `node`, `limit`, `session`, `compatibility`, `fixed` or `nominal`.
    pub fn group(&self) -> &'static str {
        let has_one_value = self.has_one_value || matches!(self.domain, Domain::Enum([_]));
        match self.scope {
            Scope::Node => "node",
            Scope::Limit => "limit",
            Scope::Internal if self.description == NO_SUCH_PART => "nominal",
            Scope::Internal => "fixed",
            Scope::Session
                if self.ignored.is_some() || has_one_value || self.description == NO_EFFECT =>
            {
                "compatibility"
            }
            Scope::Session => "session",
        }
    }
}

pub(super) const fn user(
    name: &'static str,
    default: &'static str,
    domain: Domain,
    description: &'static str,
) -> Spec {
    Spec {
        name,
        default,
        domain,
        scope: Scope::Session,
        report: false,
        description,
        ignored: None,
        has_one_value: false,
    }
}

pub(super) const fn fixed(
    name: &'static str,
    default: &'static str,
    description: &'static str,
) -> Spec {
    shown(name, default, Domain::Text, description)
}

/// As [`fixed`], of another type than text.
pub(super) const fn shown(
    name: &'static str,
    default: &'static str,
    domain: Domain,
    description: &'static str,
) -> Spec {
    Spec { scope: Scope::Internal, ..user(name, default, domain, description) }
}

pub(super) const fn unchangeable(
    name: &'static str,
    default: &'static str,
    domain: Domain,
    description: &'static str,
) -> Spec {
    Spec { has_one_value: true, ..user(name, default, domain, description) }
}

pub(super) const fn node(
    name: &'static str,
    default: &'static str,
    domain: Domain,
    description: &'static str,
) -> Spec {
    Spec { scope: Scope::Node, ..user(name, default, domain, description) }
}

pub(super) const fn limit(
    name: &'static str,
    default: &'static str,
    domain: Domain,
    description: &'static str,
) -> Spec {
    Spec { scope: Scope::Limit, ..user(name, default, domain, description) }
}

pub(super) const fn reported(mut spec: Spec) -> Spec {
    spec.report = true;
    spec
}

pub(super) const fn ignored(mut spec: Spec, why: &'static str) -> Spec {
    spec.ignored = Some(why);
    spec
}

/// A setting that tunes a part of PostgreSQL that Shanghai does not have. `why` says what applies instead.
pub(super) const fn unused(
    name: &'static str,
    default: &'static str,
    domain: Domain,
    why: &'static str,
) -> Spec {
    ignored(user(name, default, domain, NO_EFFECT), why)
}

pub(super) const NO_EFFECT: &str = "Has no effect here.";
pub(super) const NO_SUCH_PART: &str = "Describes a part of PostgreSQL that Shanghai does not have.";

/// The settings of all `parts`, which are `COUNT` together.
pub(super) const fn joined<const COUNT: usize>(parts: &[&[Spec]]) -> [Spec; COUNT] {
    let mut all = [parts[0][0]; COUNT];
    let (mut filled, mut part) = (0, 0);
    while part < parts.len() {
        let free = all.split_at_mut(filled).1;
        free.split_at_mut(parts[part].len()).0.copy_from_slice(parts[part]);
        filled += parts[part].len();
        part += 1;
    }
    all
}
