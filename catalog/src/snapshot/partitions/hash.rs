//! The hashes that assign rows to hash partitions. Stored rows depend on them, so a [`HashVersion`] never changes.
//!
//! A dump loads each partition directly, so values hash as in PostgreSQL.
//!
//! A value that the key's version has no such hash for hashes its index key. In every version that holds for enums,
//! which PostgreSQL hashes by the OID of their label, and for the types that PostgreSQL cannot hash.

use crate::descriptor::partition::HashVersion;
use datum::seeded_hash::Seed;
use datum::{Datum, SqlType};

const SEED: Seed = Seed(0x7a5b_2236_7996_dcfd);

/// The hash of a partition key. NULLs do not contribute.
pub fn hash_key(version: HashVersion, types: &[SqlType], key: &[Datum]) -> u64 {
    let hash = match version {
        HashVersion::Scalars => Seed::hash_scalar,
        HashVersion::Composites => Seed::hash_value,
    };
    let values = types.iter().zip(key).filter(|(_, value)| !value.is_null());
    values.fold(0, |all, (ty, value)| {
        let terms = [0x49a0_f4dd_15e5_a8e3, all << 54, all >> 7];
        all ^ terms.into_iter().fold(hash(SEED, ty, value), u64::wrapping_add)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_of_format_7_keeps_its_routing_and_a_new_one_routes_as_postgresql() {
        let ty = datum::ColumnType::plain(SqlType::array_of(SqlType::Int4));
        let first_of_two = |version| {
            Vec::from_iter((1..=8).filter(|n| {
                let key =
                    datum::text::parse(&ty, &format!("{{{n}}}"), &Default::default()).unwrap();
                hash_key(version, std::slice::from_ref(&ty.ty), &[key]).is_multiple_of(2)
            }))
        };
        assert_eq!(first_of_two(HashVersion::Scalars), [2, 4, 7]);
        assert_eq!(first_of_two(HashVersion::needed_by(&ty.ty)), [3, 4, 5, 6, 7, 8]);
        assert!(!HashVersion::Scalars.survives_dump(&ty));
    }
}
