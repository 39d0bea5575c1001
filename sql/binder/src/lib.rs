//! The binder: what the names and types of a statement mean, and the plan that follows.

mod authorize;
mod bind;
mod context;
mod oltp;
mod simplify;

pub use bind::built_in_names::{hides_built_in, type_named};
pub use bind::deparse::borrowing::{Borrower, objects_within};
pub use bind::deparse::expiration::check_expiration;
pub use bind::deparse::{
    bind_trigger_condition, check_definition, domain_check, may_have_effects, objects_used,
    print_definition, respell_definition, row_filter, view_shape,
};
pub use bind::inline::body_statements;
pub use bind::partitions::{partition_constraint, partition_tree};
pub use bind::routine_call::bound_routine;
pub use bind::variables::{column_type, conversion, routine_variables};
pub use bind::{bind, constant};
pub use context::BindContext;
