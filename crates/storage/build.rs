//! Compiles the file systems against the headers of the RocksDB that is linked.

const SOURCES: [&str; 2] = ["src/rocks_engine/encrypted_env.cc", "src/rocks_engine/gated_env.cc"];

fn main() {
    for source in SOURCES {
        println!("cargo::rerun-if-changed={source}");
    }
    let rocksdb = std::env::var("DEP_ROCKSDB_CARGO_MANIFEST_DIR").expect("librocksdb-sys sets it");
    cc::Build::new()
        .cpp(true)
        .std("c++20")
        .define("NDEBUG", "1")
        .flag(format!("-isystem{rocksdb}/rocksdb/include"))
        .files(SOURCES)
        .compile("file_systems");
}
