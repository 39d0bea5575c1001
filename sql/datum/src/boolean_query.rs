//! Conditions such as `1 & !(2 | 3)`: the types `query_int` of the extension `intarray`, and `ltxtquery` of `ltree`.
//!
//! A value is held as its normalized text, and parsed where it is used.

use crate::Result;
use crate::blanks::{TrimBlanks, is_blank};
use sql_error::{SqlError, sqlstate};
use std::fmt;

const STEPS_MAX: usize = 4096;
const DEPTH_MAX: usize = 100;

pub struct BooleanQuery<T> {
    /// In postfix order.
    steps: Vec<Step<T>>,
}

enum Step<T> {
    Operand(T),
    Not,
    And,
    Or,
}

impl BooleanQuery<i32> {
    /// # Errors
    /// As [`parse`](Self::parse).
    pub fn of_integers(input: &str) -> Result<Self> {
        Self::parse(input, |digits| digits.parse().ok().filter(|_| !digits.starts_with('+')))
    }
}

impl<'a, T> BooleanQuery<T> {
    /// # Errors
    /// 42601, also for an `operand` that gives `None`. 54001 if it is too long or too deep.
    pub fn parse(input: &'a str, operand: fn(&'a str) -> Option<T>) -> Result<Self> {
        let mut parser = Parser { rest: input, operand, steps: Vec::new() };
        parser.disjunction(0)?;
        match parser.rest.trim_blanks() {
            "" => Ok(Self { steps: parser.steps }),
            _ => Err(syntax_error()),
        }
    }

    pub fn holds(&self, test: impl Fn(&T) -> bool) -> bool {
        let mut stack: Vec<bool> = Vec::new();
        for step in &self.steps {
            let mut pop = || stack.pop().unwrap_or_default();
            let value: bool = match step {
                Step::Operand(operand) => test(operand),
                Step::Not => !pop(),
                Step::And => pop() & pop(),
                Step::Or => pop() | pop(),
            };
            stack.push(value);
        }
        stack == [true]
    }
}

impl<T: fmt::Display> fmt::Display for BooleanQuery<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Each text with the step that has made it.
        let mut stack: Vec<(String, &Step<T>)> = Vec::new();
        for step in &self.steps {
            let mut pop = || match (stack.pop(), step) {
                // Without parentheses in a chain, the text nests no deeper than the input, and so can be read back.
                (Some((text, Step::Operand(_))), _)
                | (Some((text, Step::Or)), Step::Or)
                | (Some((text, Step::Not)), Step::Not) => text,
                (Some((text, Step::Or)), _) | (Some((text, _)), Step::Not) => format!("( {text} )"),
                (other, _) => other.map(|(text, _)| text).unwrap_or_default(),
            };
            let text = match step {
                Step::Operand(operand) => operand.to_string(),
                Step::Not => format!("!{}", pop()),
                Step::And | Step::Or => {
                    let right = pop();
                    pop() + if matches!(step, Step::And) { " & " } else { " | " } + &right
                }
            };
            stack.push((text, step));
        }
        stack.iter().try_for_each(|(text, _)| f.write_str(text))
    }
}

struct Parser<'a, T> {
    rest: &'a str,
    operand: fn(&'a str) -> Option<T>,
    steps: Vec<Step<T>>,
}

impl<T> Parser<'_, T> {
    fn accept(&mut self, mark: char) -> bool {
        self.rest = self.rest.trim_start_blanks();
        self.rest.strip_prefix(mark).map(|rest| self.rest = rest).is_some()
    }

    fn disjunction(&mut self, depth: usize) -> Result<()> {
        self.conjunction(depth)?;
        while self.accept('|') {
            self.conjunction(depth)?;
            self.steps.push(Step::Or);
        }
        Ok(())
    }

    fn conjunction(&mut self, depth: usize) -> Result<()> {
        self.factor(depth)?;
        while self.accept('&') {
            self.factor(depth)?;
            self.steps.push(Step::And);
        }
        Ok(())
    }

    fn factor(&mut self, depth: usize) -> Result<()> {
        if depth > DEPTH_MAX || self.steps.len() > STEPS_MAX {
            return Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "statement too complex"));
        }
        if self.accept('!') {
            self.factor(depth + 1)?;
            self.steps.push(Step::Not);
        } else if self.accept('(') {
            self.disjunction(depth + 1)?;
            self.accept(')').then_some(()).ok_or_else(syntax_error)?;
        } else {
            let end = self.rest.find(|c| is_blank(c) || "!&|()".contains(c));
            let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
            self.steps.push(Step::Operand((self.operand)(word).ok_or_else(syntax_error)?));
            self.rest = rest;
        }
        Ok(())
    }
}

fn syntax_error() -> SqlError {
    SqlError::new(sqlstate::SYNTAX_ERROR, "syntax error")
}
