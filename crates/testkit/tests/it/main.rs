//! The test tools themselves, and the rules of the repository.

mod cargo;
mod docs;
mod lint;
mod tasks;
mod tidy;
