//! Which roles an external identity may log in as.

use crate::lines::{Line, Name, Users};
use crate::{Result, Role, invalid};

/// In the name of a role, it stands for the first group of the identity's pattern.
const CAPTURE: &str = "\\1";

pub(crate) struct Mapping {
    pub map: String,
    identity: Name,
    users: Users,
}

impl Mapping {
    pub fn parse(mut line: Line) -> Result<Self> {
        let mapping = Self {
            map: line.word("map")?.text,
            identity: Name::parse(line.word("identity")?)?,
            users: Users::parse(line.word("role")?)?,
        };
        if mapping.template().is_some()
            && !matches!(&mapping.identity, Name::Pattern(pattern) if pattern.captures_len() > 1)
        {
            return Err(invalid(format_args!("{CAPTURE} needs a pattern with a group")));
        }
        line.options()?.finish().map(|()| mapping)
    }

    /// The text before and after [`CAPTURE`].
    fn template(&self) -> Option<(&str, &str)> {
        let Users::Named(Name::Exact(name)) = &self.users else { return None };
        name.split_once(CAPTURE)
    }

    pub fn allows(&self, identity: &str, role: &Role) -> bool {
        match (&self.identity, self.template()) {
            (Name::Pattern(pattern), Some((before, after))) => pattern
                .captures(identity)
                .and_then(|groups| groups.get(1))
                .is_some_and(|group| [before, group.as_str(), after].concat() == role.name),
            _ => self.identity.matches(identity) && self.users.include(role),
        }
    }

    /// False only if no identity maps to the role.
    pub fn may_reach(&self, role: &Role) -> bool {
        match self.template() {
            Some((before, after)) => role.name.starts_with(before) && role.name.ends_with(after),
            None => self.users.include(role),
        }
    }
}
