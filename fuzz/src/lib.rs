//! Hands a target's seeds and dictionary to libFuzzer, which reads them from files.

use properties::Target;
use std::fs;
use std::path::PathBuf;

/// Writes `corpus/seed-N` and `dictionary` into the directory that `SHANGHAI_FUZZ_DIR` names, if it
/// is set. Runs before libFuzzer looks at its arguments.
pub fn write_seeds(target: &Target) {
    let Some(directory) = std::env::var_os("SHANGHAI_FUZZ_DIR").map(PathBuf::from) else { return };
    for (number, seed) in (target.seeds)().iter().enumerate() {
        fs::write(directory.join(format!("corpus/seed-{number}")), seed)
            .expect("a seed is written");
    }
    let entry = |word: &Vec<u8>| {
        let escaped: String = word.iter().map(|byte| format!("\\x{byte:02x}")).collect();
        format!("\"{escaped}\"\n")
    };
    let dictionary: String = (target.dictionary)().iter().map(entry).collect();
    fs::write(directory.join("dictionary"), dictionary).expect("the dictionary is written");
}
