//! Audit events: logins, changes of roles and privileges, and DDL. Each is a log line with the target `audit`, and a row of
//! `shanghai.events` on every node.

use super::Server;
use core_domain::{AuditKind, DomainEvent};
use plan::DdlPlan;

/// Clients choose user names, before they have logged in.
const NAME_BYTES_MAX: usize = 200;

/// `None` for a statement that changes nothing.
pub(crate) fn audit_kind(plan: &DdlPlan) -> Option<AuditKind> {
    Some(match plan {
        DdlPlan::Skip { .. } => return None,
        DdlPlan::CreateRole { .. }
        | DdlPlan::AlterRole { .. }
        | DdlPlan::RenameRole { .. }
        | DdlPlan::DropRoles { .. }
        | DdlPlan::GrantRole { .. }
        | DdlPlan::AlterSettings { role: 1.., .. } => AuditKind::Role,
        DdlPlan::Grant { .. }
        | DdlPlan::DefaultPrivileges { .. }
        | DdlPlan::ReassignOwned { .. } => AuditKind::Privilege,
        _ => AuditKind::Ddl,
    })
}

impl Server {
    /// `origin` says where the client is; `failure` why it was refused.
    pub fn audit_login(&self, user: &str, origin: &str, failure: Option<&str>) {
        let role = user[..user.floor_char_boundary(NAME_BYTES_MAX)].to_owned();
        let (kind, description) = match failure {
            None => (AuditKind::Login, format!("logged in from {origin}")),
            Some(reason) => {
                let reason = &reason[..reason.floor_char_boundary(2 * NAME_BYTES_MAX)];
                (AuditKind::FailedLogin, format!("failed to log in from {origin}: {reason}"))
            }
        };
        self.audit(kind, role, description);
    }

    pub fn audit(&self, kind: AuditKind, role: String, description: String) {
        match kind {
            AuditKind::FailedLogin => {
                tracing::warn!(target: "audit", kind = kind.as_str(), role, description)
            }
            _ => tracing::info!(target: "audit", kind = kind.as_str(), role, description),
        }
        self.config.events.publish(DomainEvent::Audit { kind, role, description });
    }
}
