//! Columns of `regproc` store the OIDs of built-in functions, which are their positions in the registry.

/// It fails if a function of format 7 is removed, or a new one is registered among them.
#[test]
fn functions_of_released_formats_keep_their_oids() {
    for (name, oid) in [("jsonb_strip_nulls", 9875), ("oidvectortypes", 10650)] {
        assert_eq!(expr::registry::functions(name)[0].oid, oid, "{name}");
    }
}
