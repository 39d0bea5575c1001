//! GRANT and REVOKE of roles, and what DROP ROLE and DROP OWNED do about a role's grants.
//!
//! Each statement reads the [`RoleGrants`] of a role, changes them, and stores the difference in the members' descriptors.

use crate::{CatalogChange, DropBehavior};
use catalog::builtin::{BOOTSTRAP_ROLE, roles};
use catalog::privileges::RoleGrants;
use catalog::snapshot::role_graph;
use catalog::{Oid, Result, Rights, RoleMembership};
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeMap;
use syntax::schema::MembershipOptions;

/// The cluster decides them, never a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MembershipRules {
    /// A role has one membership in another, and its grantor does not matter.
    Postgres15,
    /// The same, but CASCADE works: for version 18 while older nodes take part.
    Upgrading,
    /// One membership for each grantor, which lasts only while that grantor has the ADMIN OPTION.
    Postgres18,
}

/// What a GRANT or a REVOKE says about one role.
#[derive(Clone, Copy)]
pub struct RoleGrant<'a> {
    pub role: Oid,
    pub members: &'a [Oid],
    /// If a REVOKE names any, the memberships stay and lose only those.
    pub options: MembershipOptions,
    /// GRANTED BY. The caller has checked that the current role may act for it.
    pub grantor: Option<Oid>,
    pub rules: MembershipRules,
}

/// An existing membership keeps the options that are not named.
///
/// # Errors
/// 0LP01 for a cycle of members or of grantors; 42501 if the grantor lacks the ADMIN OPTION; 2BP01 if ADMIN FALSE would leave
/// grants without support.
pub fn grant_role(change: &mut CatalogChange, grant: RoleGrant<'_>, rights: &Rights) -> Result<()> {
    let RoleGrant { role, members, options, .. } = grant;
    if members.is_empty() {
        return Ok(());
    }
    members.iter().try_for_each(|member| check_new_member(change, role, *member))?;
    if grant.rules != MembershipRules::Postgres18 {
        return members.iter().try_for_each(|member| grant_single(change, grant, *member));
    }
    let grantor = grantor_of_grant(change, grant, rights)?;
    let mut grants = RoleGrants::of(role, &change.catalog);
    if options.admin == Some(true) && depends_on(grantor, members, &grants) {
        let message = "ADMIN option cannot be granted back to your own grantor";
        return Err(SqlError::new(sqlstate::INVALID_GRANT_OPERATION, message));
    }
    for &member in members {
        let old = grants.get(grantor, member);
        let mut new = old.cloned().unwrap_or_else(|| RoleMembership::new(role, grantor));
        new.apply(options);
        if old == Some(&new) {
            let message = describe_grant(change, member, "already", role, grantor);
            change.notice(message);
        }
        grants.insert(member, new);
    }
    store_grants(change, role, grants, DropBehavior::Restrict)
}

/// # Errors
/// 2BP01 if other grants depend on these, unless they go too; 42501 if there is no grantor to act as.
pub fn revoke_role(
    change: &mut CatalogChange,
    grant: RoleGrant<'_>,
    behavior: DropBehavior,
    rights: &Rights,
) -> Result<()> {
    let RoleGrant { role, members, options, .. } = grant;
    let survives = |own: &mut RoleMembership| {
        own.apply(options);
        options != MembershipOptions::default()
    };
    let grantor = match (grant.rules, behavior) {
        (MembershipRules::Postgres18, _) => {
            Some(choose_grantor(change, role, grant.grantor, rights)?)
        }
        (MembershipRules::Upgrading, DropBehavior::Cascade) => None,
        (MembershipRules::Postgres15 | MembershipRules::Upgrading, _) => {
            return members.iter().try_for_each(|member| {
                super::alter_role(change, *member, |member| {
                    member.member_of.retain_mut(|own| own.role != role || survives(own));
                })
            });
        }
    };
    let mut grants = RoleGrants::of(role, &change.catalog);
    for &member in members {
        if let Some(grantor) = grantor.filter(|own| grants.get(*own, member).is_none()) {
            warn_of_absent_grant(change, member, role, grantor, &grants);
        }
    }
    grants.retain(|member, own| {
        let is_named = members.contains(&member) && grantor.is_none_or(|it| it == own.grantor);
        !is_named || survives(own)
    });
    store_grants(change, role, grants, behavior)
}

/// For DROP OWNED: revokes the memberships that `grantors` have granted, and those that depend on them.
pub(super) fn revoke_grants_by(
    change: &mut CatalogChange,
    grantors: &[Oid],
    rules: MembershipRules,
) -> Result<()> {
    if rules != MembershipRules::Postgres18 {
        return Ok(());
    }
    for (role, mut grants) in RoleGrants::of_all(&change.catalog) {
        if grants.iter().any(|(_, own)| grantors.contains(&own.grantor)) {
            grants.retain(|_, own| !grantors.contains(&own.grantor));
            store_grants(change, role, grants, DropBehavior::Cascade)?;
        }
    }
    Ok(())
}

/// For DROP ROLE: by grantor, a line of the error's detail for each grant that would outlive it.
pub(super) fn grants_outliving(
    change: &CatalogChange,
    dropped: &[Oid],
    rules: MembershipRules,
) -> BTreeMap<Oid, Vec<String>> {
    let mut lines = BTreeMap::<Oid, Vec<String>>::new();
    if rules != MembershipRules::Postgres18 {
        return lines;
    }
    let all = RoleGrants::of_all(&change.catalog);
    for (member, own) in all.values().flat_map(RoleGrants::iter) {
        let ends = [member, own.role];
        if dropped.contains(&own.grantor) && !ends.iter().any(|end| dropped.contains(end)) {
            let [member, role] = ends.map(|oid| change.catalog.role_name(oid));
            let line = format!("privileges for membership of role {member} in role {role}");
            lines.entry(own.grantor).or_default().push(line);
        }
    }
    lines
}

fn check_new_member(change: &CatalogChange, role: Oid, member: Oid) -> Result<()> {
    if role == roles::DATABASE_OWNER || member == roles::DATABASE_OWNER {
        let what =
            "role \"pg_database_owner\" cannot have explicit members or be a member of any role";
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, what));
    }
    if role_graph::member_roles(&change.catalog, role).contains(&member) {
        let [role, member] = [role, member].map(|oid| change.catalog.role_name(oid));
        let what = format!("role \"{role}\" is a member of role \"{member}\"");
        return Err(SqlError::new(sqlstate::INVALID_GRANT_OPERATION, what));
    }
    Ok(())
}

/// The role that a statement acts as. A superuser's grants must outlive it, so they are the bootstrap superuser's.
fn choose_grantor(
    change: &CatalogChange,
    role: Oid,
    named: Option<Oid>,
    rights: &Rights,
) -> Result<Oid> {
    let catalog = &change.catalog;
    let is_superuser = |oid| catalog.role(oid).is_some_and(|own| own.superuser);
    let bootstrap = rights.is_unrestricted().then_some(BOOTSTRAP_ROLE);
    let grantor = match named {
        // A dump names the bootstrap superuser of its source, which has another name here.
        Some(named)
            if is_superuser(named) && !role_graph::holds_admin_option(catalog, named, role) =>
        {
            bootstrap.or(Some(named))
        }
        Some(named) => Some(named),
        None if is_superuser(change.role) => bootstrap,
        // The statement may have revoked or granted the ADMIN OPTION itself. While privileges are open, a role needs none.
        None => [&change.before, catalog]
            .into_iter()
            .find_map(|at| role_graph::administrator(at, change.role, role))
            .or(bootstrap),
    };
    grantor.ok_or_else(|| {
        let role = catalog.role_name(role);
        SqlError::new(
            sqlstate::INSUFFICIENT_PRIVILEGE,
            format!("must have admin option on role \"{role}\""),
        )
    })
}

fn grantor_of_grant(
    change: &mut CatalogChange,
    grant: RoleGrant<'_>,
    rights: &Rights,
) -> Result<Oid> {
    let grantor = choose_grantor(change, grant.role, grant.grantor, rights)?;
    if grantor == BOOTSTRAP_ROLE
        || role_graph::holds_admin_option(&change.catalog, grantor, grant.role)
    {
        return Ok(grantor);
    }
    let [grantor, role] = [grantor, grant.role].map(|oid| change.catalog.role_name(oid));
    if !rights.is_unrestricted() {
        let message = format!("permission denied to grant privileges as role \"{grantor}\"");
        return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message)
            .with_detail(format!("The grantor must have the ADMIN option on role \"{role}\".")));
    }
    // The dumps of PostgreSQL 15 name such grantors, and must load.
    let message =
        format!("GRANTED BY is ignored: role \"{grantor}\" has no ADMIN option on role \"{role}\"");
    change.notices_push(sqlstate::WARNING, message, None);
    choose_grantor(change, grant.role, None, rights)
}

/// Adds a membership only if `member` has none in the role, whatever its grantor.
fn grant_single(change: &mut CatalogChange, grant: RoleGrant<'_>, member: Oid) -> Result<()> {
    let (role, grantor) = (grant.role, grant.grantor.unwrap_or(change.role));
    let mut memberships = change.catalog.memberships(member).to_vec();
    if memberships.iter().all(|own| own.role != role) {
        memberships.push(RoleMembership::new(role, grantor));
    }
    let has_own_grant = memberships.iter().any(|own| own.role == role && own.grantor == member);
    // The creator of a role has only the ADMIN OPTION. Its grant to itself adds the others.
    if grantor == member
        && !has_own_grant
        && let Some(own) = memberships.iter_mut().find(|own| own.role == role && own.admin_option)
    {
        *own = RoleMembership { admin_option: true, ..RoleMembership::new(role, member) };
    }
    for own in memberships.iter_mut().filter(|own| own.role == role) {
        own.apply(grant.options);
    }
    if memberships == change.catalog.memberships(member) {
        let [member, role] = [member, role].map(|oid| change.catalog.role_name(oid));
        let message = format!("role \"{member}\" is already a member of role \"{role}\"");
        change.notice(message);
    }
    super::alter_role(change, member, |own| own.member_of = memberships)
}

/// Makes `grants` the memberships in `role`. None is stored without support.
fn store_grants(
    change: &mut CatalogChange,
    role: Oid,
    mut grants: RoleGrants,
    behavior: DropBehavior,
) -> Result<()> {
    if grants.remove_unsupported() && behavior == DropBehavior::Restrict {
        return Err(SqlError::new(
            sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
            "dependent privileges exist",
        )
        .with_hint("Use CASCADE to revoke them too."));
    }
    let former =
        change.catalog.roles().filter(|it| it.member_of.iter().any(|own| own.role == role));
    let mut by_member: BTreeMap<Oid, Vec<&RoleMembership>> =
        former.map(|member| (member.oid, Vec::new())).collect();
    for (member, own) in grants.iter() {
        by_member.entry(member).or_default().push(own);
    }
    for (member, wanted) in by_member {
        let old = change.catalog.memberships(member);
        let kept = old.iter().filter(|own| own.role != role || wanted.contains(own));
        let added = wanted.iter().copied().filter(|own| !old.contains(own));
        let new: Vec<RoleMembership> = kept.chain(added).cloned().collect();
        if new != old {
            super::alter_role(change, member, |own| own.member_of = new)?;
        }
    }
    Ok(())
}

fn warn_of_absent_grant(
    change: &mut CatalogChange,
    member: Oid,
    role: Oid,
    grantor: Oid,
    grants: &RoleGrants,
) {
    let detail = grants.iter().find(|(own, _)| *own == member).map(|(_, other)| {
        let other = change.catalog.role_name(other.grantor);
        format!("It stays a member by a grant of role \"{other}\". Name that role with GRANTED BY.")
    });
    let message = describe_grant(change, member, "not", role, grantor);
    change.notices_push(sqlstate::WARNING, message, detail);
}

fn describe_grant(
    change: &CatalogChange,
    member: Oid,
    adverb: &str,
    role: Oid,
    grantor: Oid,
) -> String {
    let [member, role, grantor] = [member, role, grantor].map(|oid| change.catalog.role_name(oid));
    format!(
        "role \"{member}\" has {adverb} been granted membership in role \"{role}\" by role \"{grantor}\""
    )
}

/// Whether `grantor` has its ADMIN OPTION only through `members`.
fn depends_on(grantor: Oid, members: &[Oid], grants: &RoleGrants) -> bool {
    let mut others = grants.clone();
    others.retain(|member, _| !members.contains(&member));
    grantor != BOOTSTRAP_ROLE
        && (members.contains(&BOOTSTRAP_ROLE) || !others.possible_grantors().contains(&grantor))
}
