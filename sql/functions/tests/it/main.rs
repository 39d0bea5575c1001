//! Expressions and aggregates, evaluated without a planner.

mod aggregates;
mod expressions;
mod hostile_arguments;
mod integers;
mod oids;
mod pgcrypto;
mod printing;
mod small_parser;
