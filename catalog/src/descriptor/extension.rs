//! Extensions. All of them are built in; CREATE EXTENSION makes their types and functions visible in one schema.

use crate::Oid;
use datum::Since;
use serde::{Deserialize, Serialize};

/// An extension that a database has created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExtensionDescriptor {
    pub oid: Oid,
    pub database: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
}

/// An extension that the server has.
#[derive(Debug)]
pub struct Extension {
    pub name: &'static str,
    pub version: &'static str,
    pub comment: &'static str,
    /// Its OID, if every database has it in `pg_catalog` from the start.
    pub preinstalled: Option<Oid>,
    pub since: Since,
    /// An extension that must be created first.
    pub requires: Option<&'static str>,
    /// A domain over `oid` that is created with it, in its schema.
    pub oid_domain: Option<&'static str>,
    /// The name and the query of each view that is created with it, in its schema. `@schema@` stands for that schema.
    pub views: &'static [(&'static str, &'static str)],
    types: &'static [&'static str],
    functions: &'static [&'static str],
}

pub static EXTENSIONS: [Extension; 22] = [
    Extension {
        name: "bloom",
        version: "1.0",
        comment: "bloom access method - signature file based index",
        since: Since(8),
        ..Extension::PLAIN
    },
    Extension {
        name: "btree_gin",
        version: "1.3",
        comment: "support for indexing common datatypes in GIN",
        ..Extension::PLAIN
    },
    Extension {
        name: "btree_gist",
        version: "1.7",
        comment: "support for indexing common datatypes in GiST",
        ..Extension::PLAIN
    },
    Extension {
        name: "citext",
        version: "1.6",
        comment: "data type for case-insensitive character strings",
        types: &["citext"],
        ..Extension::PLAIN
    },
    Extension {
        name: "cube",
        version: "1.5",
        comment: "data type for multidimensional cubes",
        since: Since(8),
        types: &["cube"],
        functions: &[
            "cube",
            "cube_contained",
            "cube_contains",
            "cube_dim",
            "cube_distance",
            "cube_enlarge",
            "cube_inter",
            "cube_is_point",
            "cube_ll_coord",
            "cube_overlap",
            "cube_size",
            "cube_subset",
            "cube_union",
            "cube_ur_coord",
            "distance_chebyshev",
            "distance_taxicab",
        ],
        ..Extension::PLAIN
    },
    Extension {
        name: "earthdistance",
        version: "1.1",
        comment: "calculate great-circle distances on the surface of the Earth",
        since: Since(8),
        requires: Some("cube"),
        types: &["earth"],
        functions: &[
            "earth",
            "earth_box",
            "earth_distance",
            "gc_to_sec",
            "geo_distance",
            "latitude",
            "ll_to_earth",
            "longitude",
            "sec_to_gc",
        ],
        ..Extension::PLAIN
    },
    Extension {
        name: "fuzzystrmatch",
        version: "1.1",
        comment: "determine similarities and distance between strings",
        since: Since(8),
        functions: &[
            "difference",
            "dmetaphone",
            "dmetaphone_alt",
            "levenshtein",
            "levenshtein_less_equal",
            "metaphone",
            "soundex",
            "text_soundex",
        ],
        ..Extension::PLAIN
    },
    Extension {
        name: "hstore",
        version: "1.8",
        comment: "data type for storing sets of (key, value) pairs",
        types: &["hstore"],
        functions: &[
            "akeys",
            "avals",
            "defined",
            "delete",
            "each",
            "exist",
            "exists_all",
            "exists_any",
            "fetchval",
            "hs_concat",
            "hs_contained",
            "hs_contains",
            "hstore",
            "hstore_to_array",
            "hstore_to_json",
            "hstore_to_json_loose",
            "hstore_to_jsonb",
            "hstore_to_jsonb_loose",
            "hstore_to_matrix",
            "populate_record",
            "skeys",
            "slice",
            "svals",
        ],
        ..Extension::PLAIN
    },
    Extension {
        name: "hypopg",
        version: "1.5.0",
        comment: "Hypothetical indexes for PostgreSQL",
        since: Since(9),
        views: &[
            ("hypopg_list_indexes", include_str!("../builtin/hypopg_list_indexes.sql")),
            ("hypopg_hidden_indexes", include_str!("../builtin/hypopg_hidden_indexes.sql")),
        ],
        functions: &[
            "hypopg",
            "hypopg_create_index",
            "hypopg_drop_index",
            "hypopg_get_indexdef",
            "hypopg_hidden_indexes",
            "hypopg_hide_index",
            "hypopg_relation_size",
            "hypopg_reset",
            "hypopg_reset_index",
            "hypopg_unhide_all_indexes",
            "hypopg_unhide_index",
        ],
        ..Extension::PLAIN
    },
    Extension {
        name: "intarray",
        version: "1.5",
        comment: "functions, operators, and index support for 1-D arrays of integers",
        since: Since(8),
        types: &["query_int"],
        functions: &[
            "icount",
            "idx",
            "intset",
            "sort",
            "sort_asc",
            "sort_desc",
            "subarray",
            "uniq",
        ],
        ..Extension::PLAIN
    },
    Extension {
        name: "lo",
        version: "1.1",
        comment: "Large Object maintenance",
        since: Since(9),
        oid_domain: Some("lo"),
        functions: &["lo_manage", "lo_oid"],
        ..Extension::PLAIN
    },
    Extension {
        name: "ltree",
        version: "1.2",
        comment: "data type for hierarchical tree-like structures",
        since: Since(8),
        types: &["lquery", "ltree", "ltxtquery"],
        functions: &["index", "lca", "ltree2text", "nlevel", "subltree", "subpath", "text2ltree"],
        ..Extension::PLAIN
    },
    Extension {
        name: "moddatetime",
        version: "1.0",
        comment: "functions for tracking last modification time",
        since: Since(9),
        functions: &["moddatetime"],
        ..Extension::PLAIN
    },
    Extension {
        name: "pg_hint_plan",
        version: "1.8.0",
        comment: "optimizer hints for PostgreSQL",
        since: Since(9),
        ..Extension::PLAIN
    },
    Extension {
        name: "pg_stat_statements",
        version: "1.10",
        comment: "track planning and execution statistics of all SQL statements executed",
        preinstalled: Some(13_950),
        ..Extension::PLAIN
    },
    Extension {
        name: "pg_trgm",
        version: "1.6",
        comment: "text similarity measurement and index searching based on trigrams",
        functions: &[
            "set_limit",
            "show_limit",
            "show_trgm",
            "similarity",
            "strict_word_similarity",
            "word_similarity",
        ],
        ..Extension::PLAIN
    },
    Extension {
        name: "pgcrypto",
        version: "1.3",
        comment: "cryptographic functions",
        functions: &[
            "armor",
            "crypt",
            "dearmor",
            "decrypt",
            "decrypt_iv",
            "digest",
            "encrypt",
            "encrypt_iv",
            "gen_random_bytes",
            "gen_random_uuid",
            "gen_salt",
            "hmac",
            "pgp_armor_headers",
            "pgp_key_id",
            "pgp_pub_decrypt",
            "pgp_pub_decrypt_bytea",
            "pgp_pub_encrypt",
            "pgp_pub_encrypt_bytea",
            "pgp_sym_decrypt",
            "pgp_sym_decrypt_bytea",
            "pgp_sym_encrypt",
            "pgp_sym_encrypt_bytea",
        ],
        ..Extension::PLAIN
    },
    Extension {
        name: "plpgsql",
        version: "1.0",
        comment: "PL/pgSQL procedural language",
        preinstalled: Some(13_559),
        ..Extension::PLAIN
    },
    Extension {
        name: "tablefunc",
        version: "1.0",
        comment: "functions that manipulate whole tables, including crosstab",
        since: Since(8),
        functions: &["connectby", "crosstab", "crosstab2", "crosstab3", "crosstab4", "normal_rand"],
        ..Extension::PLAIN
    },
    Extension {
        name: "unaccent",
        version: "1.1",
        comment: "text search dictionary that removes accents",
        functions: &["unaccent"],
        ..Extension::PLAIN
    },
    Extension {
        name: "uuid-ossp",
        version: "1.1",
        comment: "generate universally unique identifiers (UUIDs)",
        functions: &[
            "uuid_generate_v1",
            "uuid_generate_v1mc",
            "uuid_generate_v3",
            "uuid_generate_v4",
            "uuid_generate_v5",
            "uuid_nil",
            "uuid_ns_dns",
            "uuid_ns_oid",
            "uuid_ns_url",
            "uuid_ns_x500",
        ],
        ..Extension::PLAIN
    },
    Extension {
        name: "vector",
        version: "0.8.1",
        comment: "vector data type and ivfflat and hnsw access methods",
        since: Since(8),
        types: &["halfvec", "sparsevec", "vector"],
        functions: &[
            "binary_quantize",
            "cosine_distance",
            "hamming_distance",
            "inner_product",
            "jaccard_distance",
            "l1_distance",
            "l2_distance",
            "l2_norm",
            "l2_normalize",
            "subvector",
            "vector_dims",
            "vector_norm",
        ],
        ..Extension::PLAIN
    },
];

impl Extension {
    const PLAIN: Self = Self {
        name: "",
        version: "",
        comment: "",
        preinstalled: None,
        since: Since::ALWAYS,
        requires: None,
        oid_domain: None,
        views: &[],
        types: &[],
        functions: &[],
    };

    pub fn named(name: &str) -> Option<&'static Self> {
        EXTENSIONS.iter().find(|extension| extension.name == name)
    }

    pub fn with_type(name: &str) -> Option<&'static Self> {
        EXTENSIONS.iter().find(|extension| extension.types.contains(&name))
    }

    pub fn with_function(name: &str) -> Option<&'static Self> {
        EXTENSIONS.iter().find(|extension| extension.functions.contains(&name))
    }

    /// Whether an extension's function is also in `pg_catalog`.
    pub fn is_also_built_in(function: &str) -> bool {
        matches!(function, "gen_random_uuid" | "uuid_generate_v4")
    }

    /// The names of its types and functions.
    pub fn members(&self) -> impl Iterator<Item = &'static str> {
        self.types.iter().chain(self.functions).copied()
    }
}
