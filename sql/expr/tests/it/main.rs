//! Expressions and aggregates, evaluated without a planner.

mod aggregates;
mod expressions;
mod small_parser;
