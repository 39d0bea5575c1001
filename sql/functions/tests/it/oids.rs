//! Columns of `regproc` and `regoper` store the OIDs of built-in functions and operators.

use datum::Since;
use expr::registry::{all_functions, all_operators};

/// It fails if a line of a released format in `pins.txt` is changed, or a new one is put among them.
#[test]
fn functions_of_released_formats_keep_their_oids() {
    functions::install();
    let mut released = [all_functions(), all_operators()].concat();
    released.retain(|def| def.since <= Since(8));
    released.sort_by_key(|def| def.oid);
    let lines = released.iter().map(|def| {
        let args = Vec::from_iter(def.args.iter().map(|arg| arg.oid().to_string()));
        format!("{} {} {} {}\n", def.oid, def.since.0, def.name, args.join(" "))
    });
    let fnv = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    let hash = lines.flat_map(String::into_bytes).fold(0xcbf2_9ce4_8422_2325, fnv);
    assert_eq!((released.len(), hash), (2368, 0x0641_b263_f945_392f));
}
