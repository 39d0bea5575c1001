//! Compiles the encrypting file system against the headers of the RocksDB that is linked.

const SOURCE: &str = "src/rocks_engine/encrypted_env.cc";

fn main() {
    println!("cargo::rerun-if-changed={SOURCE}");
    let rocksdb = std::env::var("DEP_ROCKSDB_CARGO_MANIFEST_DIR").expect("librocksdb-sys sets it");
    cc::Build::new()
        .cpp(true)
        .std("c++20")
        .define("NDEBUG", "1")
        .flag(format!("-isystem{rocksdb}/rocksdb/include"))
        .file(SOURCE)
        .compile("encrypted_env");
}
