//! All grants of one role, and which of them depend on which.
//!
//! A grant is *supported* if its grantor is the bootstrap superuser, or holds a supported grant WITH ADMIN OPTION:
//!
//! ```text
//! bootstrap ──admin──▶ lead ──admin──▶ deputy ──▶ friend      without the first grant, the other two have no support
//! ```
//!
//! The rules of PostgreSQL 15, and formats before 9, store any role as the grantor, and keep a grant when its grantor loses the
//! option or is dropped. Such a grant counts as that of the role whose option the grantor can use, or else as the bootstrap
//! superuser's. So every grant that is read here is supported.

use crate::builtin::BOOTSTRAP_ROLE;
use crate::snapshot::role_graph;
use crate::{Catalog, Oid, RoleMembership};
use std::collections::{BTreeMap, BTreeSet};

/// By grantor and member.
#[derive(Clone, Default)]
pub struct RoleGrants(BTreeMap<(Oid, Oid), RoleMembership>);

impl RoleGrants {
    pub fn of(role: Oid, catalog: &Catalog) -> Self {
        Self::read(catalog, |own| own == role).remove(&role).unwrap_or_default()
    }

    /// By the granted role.
    pub fn of_all(catalog: &Catalog) -> BTreeMap<Oid, Self> {
        Self::read(catalog, |_| true)
    }

    /// Each grant with its member.
    pub fn iter(&self) -> impl Iterator<Item = (Oid, &RoleMembership)> {
        self.0.iter().map(|((_, member), grant)| (*member, grant))
    }

    pub fn get(&self, grantor: Oid, member: Oid) -> Option<&RoleMembership> {
        self.0.get(&(grantor, member))
    }

    pub fn insert(&mut self, member: Oid, grant: RoleMembership) {
        self.0.insert((grant.grantor, member), grant);
    }

    /// `keeps` gets the member and the grant, whose options it may change.
    pub fn retain(&mut self, mut keeps: impl FnMut(Oid, &mut RoleMembership) -> bool) {
        self.0.retain(|(_, member), grant| keeps(*member, grant));
    }

    /// Returns whether there were any.
    pub fn remove_unsupported(&mut self) -> bool {
        let (grantors, count) = (self.possible_grantors(), self.0.len());
        self.retain(|_, grant| grantors.contains(&grant.grantor));
        self.0.len() < count
    }

    /// The roles whose grants are supported.
    pub fn possible_grantors(&self) -> BTreeSet<Oid> {
        let (mut found, mut open) = (BTreeSet::from([BOOTSTRAP_ROLE]), vec![BOOTSTRAP_ROLE]);
        while let Some(grantor) = open.pop() {
            for ((_, member), grant) in self.0.range((grantor, 0)..=(grantor, Oid::MAX)) {
                if grant.admin_option && found.insert(*member) {
                    open.push(*member);
                }
            }
        }
        found
    }

    fn read(catalog: &Catalog, is_wanted: impl Fn(Oid) -> bool) -> BTreeMap<Oid, Self> {
        let mut all = BTreeMap::<Oid, Self>::new();
        for member in catalog.roles() {
            for grant in member.member_of.iter().filter(|grant| is_wanted(grant.role)) {
                all.entry(grant.role).or_default().insert(member.oid, grant.clone());
            }
        }
        for grants in all.values_mut() {
            grants.reassign(|member, grant| {
                if role_graph::holds_admin_option(catalog, grant.grantor, grant.role) {
                    return (grant.admin_option && grant.grantor == member)
                        .then_some(BOOTSTRAP_ROLE);
                }
                let ordinary = catalog.role(grant.grantor).filter(|own| !own.superuser);
                let holder = ordinary
                    .and_then(|own| role_graph::administrator(catalog, own.oid, grant.role));
                Some(holder.unwrap_or(BOOTSTRAP_ROLE))
            });
            // What lacks support now hangs on a cycle of grantors.
            let grantors = grants.possible_grantors();
            grants.reassign(|_, grant| {
                (grant.admin_option && !grantors.contains(&grant.grantor)).then_some(BOOTSTRAP_ROLE)
            });
        }
        all
    }

    /// Gives some grants another grantor. Their members keep every option.
    fn reassign(&mut self, new_grantor: impl Fn(Oid, &RoleMembership) -> Option<Oid>) {
        let moves: Vec<_> = self
            .iter()
            .filter(|(_, grant)| grant.grantor != BOOTSTRAP_ROLE)
            .filter_map(|(member, grant)| {
                Some((member, grant.grantor, new_grantor(member, grant)?))
            })
            .collect();
        for (member, former, grantor) in moves {
            let Some(mut grant) = self.0.remove(&(former, member)) else { continue };
            if let Some(other) = self.get(grantor, member) {
                grant.admin_option |= other.admin_option;
                grant.forbids_set &= other.forbids_set;
                if other.inherit_option == Some(true) || grant.inherit_option == Some(false) {
                    grant.inherit_option = other.inherit_option;
                }
            }
            self.insert(member, RoleMembership { grantor, ..grant });
        }
    }
}
