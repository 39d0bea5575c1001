//! Every crate depends on this empty one, so that `cargo test -p X` uses the dependencies that are already compiled.
