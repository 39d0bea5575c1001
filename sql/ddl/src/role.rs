//! Roles: CREATE, ALTER, DROP, GRANT role TO role. Passwords are kept as SCRAM-SHA-256 verifiers only.

mod saslprep;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use catalog::RoleDescriptor;
use catalog::builtin::BOOTSTRAP_ROLE;
use datum::{Datum, SqlType};
use executor::execution::ExecContext;
use hmac::{Hmac, KeyInit, Mac};
use plan::DdlPlan;
use saslprep::{prepared, prepared_formerly};
use schema_changes::role::{self, membership};
use schema_changes::{CatalogChange, DropBehavior, RoleGrant};
use sha2::{Digest, Sha256};
use sql_error::{SqlError, SqlResult};
use syntax::options::RoleOptions;
use syntax::schema::MembershipOptions;

/// PostgreSQL's default number of rounds.
const SCRAM_ITERATIONS: u32 = 4096;
/// A client's verifier with more rounds is stored unchecked: the check would take too long.
const CHECKED_ITERATIONS_MAX: u32 = 4 * SCRAM_ITERATIONS;
/// No password fits a verifier with more rounds where the server has to compute them, as for the dashboard.
const ITERATIONS_MAX: u32 = 100_000;

pub(super) fn apply(
    plan: &DdlPlan,
    change: &mut CatalogChange,
    ctx: &ExecContext,
) -> SqlResult<()> {
    let (rights, rules) = (ctx.host.rights(), ctx.host.membership_rules());
    match plan {
        DdlPlan::CreateRole { name, options, member_of, members, admins, creator } => {
            let mut role = RoleDescriptor::named(name.clone());
            set_options(&mut role, options, ctx)?;
            role.password = new_password(options, change)?.flatten();
            let oid = role::create_role(change, role)?;
            let mut grant = |role, members: &[u32], options, grantor| {
                membership::grant_role(
                    change,
                    RoleGrant { role, members, options, grantor, rules },
                    rights,
                )
            };
            let plain = MembershipOptions::default();
            let admin = MembershipOptions { admin: Some(true), ..plain };
            let only_admin = MembershipOptions { inherit: Some(false), set: Some(false), ..admin };
            for of in member_of {
                grant(*of, &[oid], plain, None)?;
            }
            grant(oid, creator.as_slice(), only_admin, Some(BOOTSTRAP_ROLE))?;
            let wanted = ctx.eval().setting("createrole_self_grant")?;
            if !wanted.is_empty() {
                let [inherit, set] = ["inherit", "set"].map(|word| Some(wanted.contains(word)));
                grant(oid, creator.as_slice(), MembershipOptions { inherit, set, ..plain }, None)?;
            }
            grant(oid, members, plain, None)?;
            for member in admins {
                // The creator has the option already, and cannot grant it to itself.
                let options = if Some(*member) == *creator { plain } else { admin };
                grant(oid, &[*member], options, None)?;
            }
        }
        DdlPlan::AlterRole { role, options } => {
            let mut probe = RoleDescriptor::named("");
            set_options(&mut probe, options, ctx)?;
            let password = new_password(options, change)?;
            let mut failed = None;
            role::alter_role(change, *role, |role| {
                failed = set_options(role, options, ctx).err();
                if let Some(password) = password {
                    role.password = password;
                }
            })?;
            if let Some(error) = failed {
                return Err(error);
            }
        }
        DdlPlan::RenameRole { role, name } => {
            if rights.is_enforced() && *role == ctx.host.effective().identity.session_actor.role {
                return Err(SqlError::new("0A000", "session user cannot be renamed"));
            }
            if rights.is_enforced() && *role == rights.role() {
                return Err(SqlError::new("0A000", "current user cannot be renamed"));
            }
            role::rename_role(change, *role, name)?;
        }
        DdlPlan::DropRoles { roles, missing } => {
            for name in missing {
                change.notice(format!("role \"{name}\" does not exist, skipping"));
            }
            for role in roles {
                if *role == ctx.host.effective().identity.session_actor.role
                    && *role != ctx.host.rights().role()
                {
                    return Err(SqlError::new("55006", "session user cannot be dropped"));
                }
            }
            role::drop_roles(change, roles, rules)?;
        }
        DdlPlan::GrantRole { roles, to, options, grantor, revoke, cascade } => {
            for &role in roles {
                let grant =
                    RoleGrant { role, members: to, options: *options, grantor: *grantor, rules };
                match (revoke, cascade) {
                    (true, true) => {
                        membership::revoke_role(change, grant, DropBehavior::Cascade, rights)?
                    }
                    (true, false) => {
                        membership::revoke_role(change, grant, DropBehavior::Restrict, rights)?
                    }
                    (false, _) => membership::grant_role(change, grant, rights)?,
                }
            }
        }
        _ => return Err(SqlError::internal("not a statement about roles")),
    }
    Ok(())
}

/// All but the password.
fn set_options(
    role: &mut RoleDescriptor,
    options: &RoleOptions,
    ctx: &ExecContext,
) -> SqlResult<()> {
    let set = |to: &mut bool, from: Option<bool>| {
        if let Some(value) = from {
            *to = value;
        }
    };
    set(&mut role.superuser, options.superuser);
    set(&mut role.create_db, options.create_db);
    set(&mut role.create_role, options.create_role);
    set(&mut role.inherit, options.inherit);
    set(&mut role.login, options.login);
    set(&mut role.replication, options.replication);
    set(&mut role.bypass_rls, options.bypass_rls);
    if let Some(limit) = options.connection_limit {
        role.connection_limit = limit;
    }
    if let Some(until) = &options.valid_until {
        let value = datum::text::parse(&SqlType::Timestamptz.into(), until, &ctx.types)?;
        role.valid_until = match value {
            Datum::Timestamptz(micros) => Some(micros),
            _ => None,
        };
    }
    Ok(())
}

/// The verifier to store, or none; `None` if the statement leaves the password as it is.
fn new_password(
    options: &RoleOptions,
    change: &mut CatalogChange,
) -> SqlResult<Option<Option<String>>> {
    let Some(password) = &options.password else { return Ok(None) };
    if password.as_deref().is_some_and(is_empty) {
        change.notice("empty string is not a valid password, clearing password".to_owned());
        return Ok(Some(None));
    }
    Ok(Some(password.as_deref().map(verifier).transpose()?))
}

/// Also if the client has made a verifier of it, as psql's `\password` does.
fn is_empty(password: &str) -> bool {
    match verifier_parameters(password) {
        Some((iterations @ ..=CHECKED_ITERATIONS_MAX, salt)) => {
            verifier_with("", &salt, iterations) == password
        }
        _ => password.is_empty(),
    }
}

/// What is stored for a password: RFC 5803's form, as PostgreSQL spells it.
pub fn verifier(password: &str) -> SqlResult<String> {
    if verifier_parameters(password).is_some() {
        return Ok(password.to_owned());
    }
    if password.starts_with("md5") && password.len() == 35 {
        return Err(SqlError::unsupported("an MD5 password").with_hint("Give the password itself."));
    }
    let salt: [u8; 16] = rand::random();
    Ok(verifier_with(&prepared(password), &salt, SCRAM_ITERATIONS))
}

/// The rounds and the salt of a verifier; `None` if `text` is not one.
fn verifier_parameters(text: &str) -> Option<(u32, Vec<u8>)> {
    let parts: Vec<&str> = text.strip_prefix("SCRAM-SHA-256$")?.split(['$', ':']).collect();
    let [iterations, salt, stored_key, server_key] = parts[..] else { return None };
    STANDARD.decode(stored_key).and(STANDARD.decode(server_key)).ok()?;
    Some((iterations.parse().ok()?, STANDARD.decode(salt).ok()?))
}

/// Whether `verifier` was made from `password`. It takes as long as making one, or two for a few rare characters.
pub fn is_password_of(password: &str, verifier: &str) -> bool {
    let Some((iterations, salt)) = verifier_parameters(verifier) else { return false };
    let fits = |prepared: &str| {
        let made = verifier_with(prepared, &salt, iterations.min(ITERATIONS_MAX));
        // Comparing hashes tells nothing of where the two differ.
        Sha256::digest(made) == Sha256::digest(verifier)
    };
    let (current, former) = (prepared(password), prepared_formerly(password));
    fits(&current) || (former != current && fits(&former))
}

fn verifier_with(password: &str, salt: &[u8], iterations: u32) -> String {
    // Hi() of RFC 5802.
    let mut block = [salt, &1u32.to_be_bytes()].concat();
    let mut salted = [0u8; 32];
    for _ in 0..iterations {
        let round = mac(password.as_bytes(), &block);
        salted.iter_mut().zip(round).for_each(|(sum, byte)| *sum ^= byte);
        block = round.to_vec();
    }
    let stored = Sha256::digest(mac(&salted, b"Client Key"));
    let server = mac(&salted, b"Server Key");
    format!(
        "SCRAM-SHA-256${iterations}:{}${}:{}",
        STANDARD.encode(salt),
        STANDARD.encode(stored),
        STANDARD.encode(server)
    )
}

pub fn mac(key: &[u8], message: &[u8]) -> [u8; 32] {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes keys of any length");
    mac.update(message);
    mac.finalize().into_bytes().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// RFC 7677, section 3: password "pencil", 4096 rounds.
    #[test]
    fn the_rfc_example_comes_out() {
        let salt = STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let text = verifier_with("pencil", &salt, 4096);
        assert_eq!(
            text,
            "SCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==$WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=:wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU="
        );
        assert_eq!(verifier_parameters(&text), Some((4096, salt)));
    }
}
