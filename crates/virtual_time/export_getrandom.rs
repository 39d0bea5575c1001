//! The build script of every crate that uses this one. The `getrandom` crate looks its function up at run time, and must find the
//! one in `src/system.rs`.

fn main() {
    println!("cargo::rustc-link-arg=-Wl,--export-dynamic-symbol=getrandom");
    println!("cargo::rerun-if-changed=../virtual_time/export_getrandom.rs");
}
