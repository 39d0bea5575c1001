//! Expressions and aggregates, evaluated without a planner.

mod aggregates;
mod expressions;
mod printing;
mod small_parser;
