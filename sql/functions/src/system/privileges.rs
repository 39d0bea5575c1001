//! has_*_privilege and pg_has_role: (user, object, privilege) or (object, privilege), each by name or oid.

use crate::args::{array, mismatch, oid, text, texts};
use datum::aclitem::Item;
use datum::blanks::TrimBlanks;
use datum::keywords::quote_in_acl;
use datum::{Datum, SqlType};
use expr::cast::aclitem::role_oid;
use expr::registry::Registry;
use expr::session_facts::{ObjectKind, ObjectName};
use expr::{EvalResult, Invocation, Volatility};
use sql_error::{SqlError, sqlstate};

/// The OID of `pg_largeobject`.
const LARGE_OBJECT_CLASS: u32 = 2613;

pub(crate) fn register(r: &mut Registry) {
    r.volatility(Volatility::Stable);
    macro_rules! privilege {
        ($($name:literal),*) => {
            $(for signature in [
                concat!($name, "(text, text) bool"),
                concat!($name, "(oid, text) bool"),
                concat!($name, "(name, text, text) bool"),
                concat!($name, "(name, oid, text) bool"),
                concat!($name, "(oid, text, text) bool"),
                concat!($name, "(oid, oid, text) bool"),
            ] {
                r.strict(signature, has_privilege);
            })*
        };
    }
    privilege!(
        "has_table_privilege",
        "has_sequence_privilege",
        "has_schema_privilege",
        "has_database_privilege",
        "has_function_privilege",
        "has_type_privilege",
        "has_language_privilege",
        "has_tablespace_privilege",
        "has_any_column_privilege"
    );
    for signature in [
        "has_column_privilege(text, text, text) bool",
        "has_column_privilege(oid, text, text) bool",
        "has_column_privilege(text, int2, text) bool",
        "has_column_privilege(oid, int2, text) bool",
        "has_column_privilege(name, text, text, text) bool",
        "has_column_privilege(name, oid, text, text) bool",
        "has_column_privilege(name, oid, int2, text) bool",
        "has_column_privilege(name, text, int2, text) bool",
        "has_column_privilege(oid, text, text, text) bool",
        "has_column_privilege(oid, text, int2, text) bool",
        "has_column_privilege(oid, oid, text, text) bool",
        "has_column_privilege(oid, oid, int2, text) bool",
    ] {
        r.strict(signature, has_column_privilege);
    }
    for signature in [
        "pg_has_role(name, text) bool",
        "pg_has_role(oid, text) bool",
        "pg_has_role(name, name, text) bool",
        "pg_has_role(name, oid, text) bool",
        "pg_has_role(oid, name, text) bool",
        "pg_has_role(oid, oid, text) bool",
    ] {
        r.strict(signature, |args, call| {
            let (user, object, privilege) = split(args, call)?;
            Ok(Datum::Bool(call.ctx.facts.privilege_inquiry().has_role(
                user.as_deref(),
                &object,
                privilege,
            )?))
        });
    }
    r.strict("row_security_active(oid) bool", |args, call| {
        Ok(call.ctx.facts.privilege_inquiry().is_bound_by_policies(oid(args, 0)?).into())
    });
    r.strict("row_security_active(text) bool", |args, call| {
        let table = super::catalog::relation(text(args, 0)?, call)?;
        Ok(call.ctx.facts.privilege_inquiry().is_bound_by_policies(table).into())
    });
    r.strict("acldefault(\"char\", oid) text[]", default_acl);
    r.set_of(
        "aclexplode(text[]) record",
        "grantor oid, grantee oid, privilege_type text, is_grantable bool",
        explode_acl,
    );
    r.volatility(Volatility::Immutable);
}

pub(crate) fn register_parameters(r: &mut Registry) {
    r.volatility(Volatility::Stable);
    for signature in [
        "has_parameter_privilege(text, text) bool",
        "has_parameter_privilege(name, text, text) bool",
        "has_parameter_privilege(oid, text, text) bool",
    ] {
        r.strict(signature, has_privilege);
    }
    r.strict("pg_get_acl(classid oid, objid oid, objsubid int4) text[]", |args, call| {
        let address = (oid(args, 0)?, oid(args, 1)?, crate::args::int4(args, 2)?);
        let acl = match address {
            (LARGE_OBJECT_CLASS, oid, _) => call.ctx.facts.large_objects().acl(oid)?,
            _ => call.ctx.facts.object_definitions().object_acl(address, call.ctx.types.version),
        };
        Ok(acl.unwrap_or(Datum::Null))
    });
    for signature in [
        "has_largeobject_privilege(oid, text) bool",
        "has_largeobject_privilege(name, oid, text) bool",
        "has_largeobject_privilege(oid, oid, text) bool",
    ] {
        r.strict(signature, |args, call| {
            let (user, _, privileges) = split(args, call)?;
            let (objects, oid) = (call.ctx.facts.large_objects(), oid(args, args.len() - 2)?);
            Ok(objects.has_privilege(user.as_deref(), oid, privileges)?.into())
        });
    }
    r.strict("makeaclitem(oid, oid, text, bool) text", make_acl_item);
    r.volatility(Volatility::Immutable);
}

pub(crate) fn register_aclitem(r: &mut Registry) {
    r.volatility(Volatility::Stable);
    let columns = "grantor oid, grantee oid, privilege_type text, is_grantable bool";
    r.set_of("aclexplode(aclitem[]) record", columns, explode_items).reads_session = true;
    r.volatility(Volatility::Immutable);
    r.operator("aclitem = aclitem bool", |args, _| {
        Ok(Datum::Bool(text(args, 0)? == text(args, 1)?))
    });
    r.operator("aclitem[] @> aclitem bool", |args, _| {
        let sought = Item::parse(text(args, 1)?, || None)?;
        Ok(Datum::Bool(items(args)?.iter().any(|item| item.includes(&sought))))
    });
}

/// The elements of the `aclitem[]` that is the first argument.
fn items(args: &[Datum]) -> expr::Result<Vec<Item>> {
    let list = array(args, 0)?;
    if list.dims.len() > 1 {
        return Err(SqlError::invalid_parameter("ACL arrays must be one-dimensional"));
    }
    metering::reserve(list.items.len() * size_of::<Item>());
    let mut parsed = Vec::with_capacity(list.items.len());
    for item in &list.items {
        let Some(item) = item.as_str() else {
            let message = "ACL arrays must not contain null values";
            return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, message));
        };
        parsed.push(Item::parse(item, || None)?);
    }
    Ok(parsed)
}

/// A row for each privilege of each item.
fn explode_items(args: &[Datum], call: &Invocation<'_>) -> expr::Result<Vec<Vec<Datum>>> {
    let mut rows = Vec::new();
    for item in items(args)? {
        metering::step();
        let grantor = Datum::Oid(role_oid(&item.grantor, call.ctx)?);
        let grantee = Datum::Oid(role_oid(&item.grantee, call.ctx)?);
        for (letter, word) in PRIVILEGES {
            if let Some((_, is_grantable)) = item.letters().find(|(own, _)| *own == letter) {
                rows.push(vec![grantor.clone(), grantee.clone(), word.into(), is_grantable.into()]);
            }
        }
    }
    Ok(rows)
}

fn make_acl_item(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let [Datum::Oid(grantee), Datum::Oid(grantor), Datum::Text(list), Datum::Bool(is_grantable)] =
        args
    else {
        return mismatch(args);
    };
    let mut wanted = [false; PRIVILEGES.len()];
    for word in list.split(',').map(str::trim_ascii) {
        let name = if word.eq_ignore_ascii_case("temp") { "temporary" } else { word };
        let at = PRIVILEGES.iter().position(|(_, own)| own.eq_ignore_ascii_case(name));
        let unknown =
            || SqlError::invalid_parameter(format!("unrecognized privilege type: \"{word}\""));
        wanted[at.ok_or_else(unknown)?] = true;
    }
    let mark = if *is_grantable { "*" } else { "" };
    let letters = PRIVILEGES.iter().zip(wanted).filter(|(_, is_wanted)| *is_wanted);
    let letters =
        Vec::from_iter(letters.map(|((letter, _), _)| format!("{letter}{mark}"))).concat();
    let grantee = if *grantee == 0 { String::new() } else { role_in_acl(*grantee, call) };
    Ok(format!("{grantee}={letters}/{}", role_in_acl(*grantor, call)).into())
}

fn role_in_acl(role: u32, call: &Invocation<'_>) -> String {
    let name = call.ctx.facts.object_names().role_name(role).unwrap_or_else(|| role.to_string());
    quote_in_acl(&name)
}

/// In the order in which an ACL item shows them.
const PRIVILEGES: [(char, &str); 15] = [
    ('a', "INSERT"),
    ('r', "SELECT"),
    ('w', "UPDATE"),
    ('d', "DELETE"),
    ('D', "TRUNCATE"),
    ('x', "REFERENCES"),
    ('t', "TRIGGER"),
    ('X', "EXECUTE"),
    ('U', "USAGE"),
    ('C', "CREATE"),
    ('T', "TEMPORARY"),
    ('c', "CONNECT"),
    ('s', "SET"),
    ('A', "ALTER SYSTEM"),
    ('m', "MAINTAIN"),
];

/// The access list that an object has before any GRANT.
fn default_acl(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let [Datum::Char(kind), Datum::Oid(owner)] = args else { return mismatch(args) };
    let (of_public, of_owner) = match kind {
        b'c' => ("", ""),
        b'd' => ("Tc", "CTc"),
        b'f' => ("X", "X"),
        b'F' | b'S' => ("", "U"),
        b'l' | b'T' => ("U", "U"),
        b'L' => ("", "rw"),
        b'n' => ("", "UC"),
        b'p' => ("", "sA"),
        b'r' if call.ctx.types.version == datum::PgVersion::V18 => ("", "arwdDxtm"),
        b'r' => ("", "arwdDxt"),
        b's' => ("", "rwU"),
        b't' => ("", "C"),
        other => {
            let message = format!("unrecognized objtype abbreviation: {}", char::from(*other));
            return Err(SqlError::internal(message));
        }
    };
    let owner = role_in_acl(*owner, call);
    let items = [("", of_public), (owner.as_str(), of_owner)].into_iter();
    let items = items.filter(|(_, letters)| !letters.is_empty());
    Ok(texts(items.map(|(grantee, letters)| format!("{grantee}={letters}/{owner}"))))
}

/// A row for each letter of each `grantee=letters/grantor`; `*` after a letter is the grant option.
fn explode_acl(args: &[Datum], call: &Invocation<'_>) -> expr::Result<Vec<Vec<Datum>>> {
    let role = |name: &str| {
        let quoted = name.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        let name = quoted.map_or_else(|| name.to_owned(), |inner| inner.replace("\"\"", "\""));
        role_oid(&name, call.ctx).map(Datum::Oid)
    };
    let mut rows = Vec::new();
    for item in array(args, 0)?.items.iter().filter_map(Datum::as_str) {
        let parts = item.split_once('=').and_then(|(to, rest)| Some((to, rest.split_once('/')?)));
        let (grantee, (letters, grantor)) = parts.ok_or_else(|| {
            SqlError::new("22P02", format!("invalid input syntax for type aclitem: \"{item}\""))
        })?;
        for (letter, word) in PRIVILEGES {
            if let Some((_, after)) = letters.split_once(letter) {
                let is_grantable = after.starts_with('*');
                rows.push(vec![role(grantor)?, role(grantee)?, word.into(), is_grantable.into()]);
            }
        }
    }
    Ok(rows)
}

fn kind(name: &str) -> ObjectKind {
    match name {
        "has_sequence_privilege" => ObjectKind::Sequence,
        "has_any_column_privilege" => ObjectKind::AnyColumn,
        "has_schema_privilege" => ObjectKind::Schema,
        "has_database_privilege" => ObjectKind::Database,
        "has_function_privilege" => ObjectKind::Function,
        "has_type_privilege" => ObjectKind::Type,
        "has_language_privilege" => ObjectKind::Language,
        "has_tablespace_privilege" => ObjectKind::Tablespace,
        "has_parameter_privilege" => ObjectKind::Parameter,
        _ => ObjectKind::Table,
    }
}

fn object<'a>(value: &'a Datum, args: &[Datum]) -> expr::Result<ObjectName<'a>> {
    match value {
        Datum::Oid(oid) => Ok(ObjectName::Oid(*oid)),
        Datum::Text(name) => Ok(ObjectName::Name(name)),
        _ => mismatch(args),
    }
}

/// (user, object, privilege); the user's oid becomes a name.
fn split<'a>(
    args: &'a [Datum],
    call: &Invocation<'_>,
) -> expr::Result<(Option<String>, ObjectName<'a>, &'a str)> {
    let (user, rest) = if args.len() > 2 { (Some(&args[0]), &args[1..]) } else { (None, args) };
    let user = user.map(|user| user_name(user, call));
    let privilege = rest.last().and_then(Datum::as_str).unwrap_or("");
    Ok((user, object(&rest[0], args)?, privilege))
}

fn user_name(user: &Datum, call: &Invocation<'_>) -> String {
    match user {
        // An oid that no role has is granted what everyone is.
        Datum::Oid(oid) => {
            call.ctx.facts.object_names().role_name(*oid).unwrap_or_else(|| "public".to_owned())
        }
        user => user.as_str().unwrap_or("").to_owned(),
    }
}

fn has_privilege(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let (user, object, privilege) = split(args, call)?;
    let kind = kind(call.bound.def.name);
    let object =
        match (kind, object) {
            (ObjectKind::Function, ObjectName::Name(name)) => ObjectName::Oid(
                expr::routines::parse(&SqlType::Regprocedure, name.trim_blanks(), call.ctx)?,
            ),
            _ => object,
        };
    Ok(call
        .ctx
        .facts
        .privilege_inquiry()
        .has_privilege(kind, user.as_deref(), &object, privilege)?
        .into())
}

fn has_column_privilege(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let (user, rest) = if args.len() > 3 { (Some(&args[0]), &args[1..]) } else { (None, args) };
    let user = user.map(|user| user_name(user, call));
    let [table, column, privilege] = rest else { return mismatch(args) };
    let object = ObjectName::Column {
        table: table.as_str(),
        table_oid: table.as_i64().unwrap_or(0) as u32,
        column: column.as_str(),
        number: column.as_i64().unwrap_or(0) as i16,
    };
    let privilege = privilege.as_str().unwrap_or("");
    let facts = call.ctx.facts;
    Ok(facts
        .privilege_inquiry()
        .has_privilege(ObjectKind::Column, user.as_deref(), &object, privilege)?
        .into())
}
