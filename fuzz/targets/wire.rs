#![no_main]

use properties::wire::TARGET;

libfuzzer_sys::fuzz_target!(init: shanghai_fuzz::write_seeds(&TARGET), |input: &[u8]| {
    (TARGET.check)(input);
});
