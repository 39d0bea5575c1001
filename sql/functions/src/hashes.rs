//! The hash functions of the scalar types, such as `hashint4` and `uuid_hash_extended`.

use crate::args::int8;
use datum::Datum;
use datum::seeded_hash::Seed;
use expr::registry::Registry;

/// Each function with its type.
const FUNCTIONS: [(&str, &str); 24] = [
    ("hashbool", "bool"),
    ("hashbpchar", "bpchar"),
    ("hashbytea", "bytea"),
    ("hashchar", "char"),
    ("hashdate", "date"),
    ("hashfloat4", "float4"),
    ("hashfloat8", "float8"),
    ("hashinet", "inet"),
    ("hashint2", "int2"),
    ("hashint4", "int4"),
    ("hashint8", "int8"),
    ("hashmacaddr", "macaddr"),
    ("hashmacaddr8", "macaddr8"),
    ("hashname", "name"),
    ("hashoid", "oid"),
    ("hashoidvector", "oidvector"),
    ("hash_numeric", "numeric"),
    ("interval_hash", "interval"),
    ("pg_lsn_hash", "pg_lsn"),
    ("time_hash", "time"),
    ("timestamp_hash", "timestamp"),
    ("timestamptz_hash", "timestamptz"),
    ("timetz_hash", "timetz"),
    ("uuid_hash", "uuid"),
];

pub(crate) fn register(r: &mut Registry) {
    for (name, ty) in FUNCTIONS {
        r.strict(format!("{name}({ty}) int4").leak(), |args, call| {
            Ok(Datum::Int4(Seed(0).hash_value(call.arg_type(0), &args[0]) as i32))
        });
        let suffix = if name.contains('_') { "_extended" } else { "extended" };
        r.strict(format!("{name}{suffix}({ty}, int8) int8").leak(), |args, call| {
            let seed = Seed(int8(args, 1)?.cast_unsigned());
            Ok(Datum::Int8(seed.hash_value(call.arg_type(0), &args[0]).cast_signed()))
        });
    }
}
