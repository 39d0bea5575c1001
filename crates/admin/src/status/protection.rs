//! What health says about encryption and privileges.

use super::health::{Cause, Warning};
use super::survey::SurveyedNode;
use crate::node::Node;
use serde::{Deserialize, Serialize};

/// How one node protects its data.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Protection {
    encrypts: bool,
    requires_encryption: bool,
    /// It authenticates clients, and then lets each do everything.
    has_open_logins: bool,
}

impl Protection {
    pub fn of(node: &Node) -> Self {
        let settings = node.server.system_settings().borrow().clone();
        Self {
            encrypts: node.host.encrypts(),
            requires_encryption: settings.requires_encryption(),
            has_open_logins: (node.requires_passwords || node.server.has_login_rules())
                && settings.text("privileges") == "open",
        }
    }
}

pub(super) fn causes(members: &[&SurveyedNode]) -> Vec<Cause> {
    let nodes = reported(members);
    let is_expected = nodes.iter().any(|(_, own)| own.encrypts || own.requires_encryption);
    let cause = |id: u64| {
        let message = format!("node {id} stores its data without encryption");
        let advice = "Restart it with the cluster's keys, and turn require_encryption on.";
        Cause { node: Some(id), ..Cause::new("node_unencrypted", message, advice) }
    };
    nodes.iter().filter(|(_, own)| is_expected && !own.encrypts).map(|(id, _)| cause(*id)).collect()
}

pub(super) fn warnings(members: &[&SurveyedNode]) -> Vec<Warning> {
    let open = reported(members).into_iter().filter(|(_, own)| own.has_open_logins);
    let nodes: Vec<u64> = open.map(|(id, _)| id).collect();
    Vec::from_iter((!nodes.is_empty()).then(|| Warning {
        kind: "privileges_open".to_owned(),
        message: "clients must log in, but privileges are open, so any role can make itself a superuser".to_owned(),
        advice: "Grant each role what it needs, and run ALTER SYSTEM SET privileges = 'enforced'.".to_owned(),
        nodes,
    }))
}

fn reported(members: &[&SurveyedNode]) -> Vec<(u64, Protection)> {
    let heard = members.iter().filter(|node| node.is_heard);
    heard.filter_map(|node| Some((node.id, node.report.as_ref()?.supplement.protection?))).collect()
}
