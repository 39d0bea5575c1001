//! Expressions and aggregates, evaluated without a planner.

mod aggregates;
mod expressions;
mod oids;
mod printing;
mod small_parser;
