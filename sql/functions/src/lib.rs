//! The built-in functions, operators and aggregates: a signature and a kernel for each overload.
//!
//! A program calls [`install`] when it starts. Binders and executors then find the overloads in [`expr::registry`], so they do not
//! depend on this crate, and a change here does not recompile them.
//!
//! Imports run down this list:
//!
//! ```text
//! registration, pins      the order of registration, and the OID of each overload
//! markings                where PostgreSQL marks a function with another volatility
//! system                  the session, the catalog, privileges, sequences, replication
//! sql_json, json, xml     documents
//! lsn                     pg_lsn, with its own operators and aggregates
//! aggregates, window      accumulators, and the signatures of window functions
//! search, extensions      text search; hstore, pg_trgm, vector and the other bundled extensions
//! unaccent                text without accents, for the extension and its dictionary
//! uuids, crypto           pgcrypto and uuid-ossp
//! sets, arrays, strings   one family of types each, as are numbers, times, ranges, geometry and the remaining modules
//! jsonpath, formatting    the interpreters of SQL/JSON paths and of to_char's templates
//! operators               comparison, arithmetic and pattern operators of the basic types
//! regex, like             pattern matching
//! json_build, json_text   writing and scanning JSON
//! args, rows              the arguments of a kernel, and the rows of a set-returning one
//! ```
//!
//! Invariants:
//!
//! - No OID depends on the order of registration, and no released OID changes.
//! - No kernel reaches a session or the catalog except through [`expr::SessionFacts`].
//! - No kernel computes for long or allocates much without accounting for it ([`expr::work`]).

mod aggregates;
mod args;
mod array_order;
mod arrays;
mod assignment;
mod crypto;
mod enums;
mod extensions;
mod formatting;
mod geometry;
mod hashes;
mod images;
mod json;
mod json_build;
mod json_text;
mod jsonpath;
mod like;
mod lsn;
mod markings;
mod multiranges;
mod network;
mod numbers;
mod operator_names;
mod operators;
mod pins;
mod random;
mod ranges;
mod regex;
mod registration;
mod rows;
mod search;
mod sets;
mod sql_json;
mod strings;
mod system;
mod tids;
mod times;
mod type_io;
mod unaccent;
mod uuids;
mod window;
mod xml;

use expr::registry::{self, Library};

/// Makes the built-in functions known to the whole process. Further calls do nothing.
pub fn install() {
    static LIBRARY: Library = Library {
        registry: registration::registry,
        sql_json: sql_json::definitions,
        check_jsonpath: jsonpath::check_patterns,
        to_tsvector: |oid, texts, ctx| {
            search::to_tsvector(&search::Config::with_oid(oid, &[], ctx)?, texts, ctx)
        },
    };
    registry::install(&LIBRARY);
}
