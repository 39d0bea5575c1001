//! What ends a parse early, and the words of its warnings.

pub use sql_error::SqlResult as Result;

/// The text of a warning about an option that has no effect.
pub fn ignored_text(what: impl std::fmt::Display, why: &str) -> String {
    format!("{what} is ignored: {why}")
}

/// Called now and then while a statement is parsed or bound; its error ends that.
pub type Interrupt<'a> = &'a (dyn Fn() -> Result<()> + Sync);
