//! `tsquery`: a tree of lexemes and operators.
//!
//! The stored form is the wire's: the number of nodes as i32, then each node before its right and its left operand.
//!
//! | node | bytes |
//! |---|---|
//! | term | 01, weights, 01 for a prefix or else 00, UTF-8, 00 |
//! | `!`, `&`, `\|` | 02, then 01, 02 or 03 |
//! | `<N>` | 02 04, N as u16 big endian |

use super::{TOTAL_BYTES_MAX, WEIGHT_LETTERS, WORD_BYTES_MAX, literal};
use crate::Result;
use crate::reader::{Reader, bad_format};
use sql_error::{SqlError, sqlstate};
use std::fmt::Write as _;

/// Queries are walked by recursion.
const DEPTH_MAX: usize = 1000;
const TERM: u8 = 1;
const OPERATOR: u8 = 2;
const NOT: u8 = 1;
const AND: u8 = 2;
const OR: u8 = 3;
const PHRASE: u8 = 4;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct TsQuery {
    root: Option<Node>,
    nodes: usize,
    /// Of all words, with one more for each.
    word_bytes: usize,
    depth: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Node {
    Term(Term),
    Not(Box<Node>),
    Binary(Operator, Box<Node>, Box<Node>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Term {
    pub word: Box<str>,
    pub is_prefix: bool,
    /// Bit `n` admits weight `n`. Zero admits all.
    pub weights: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Operator {
    And,
    Or,
    /// The right operand begins this many words after the end of the left one.
    Phrase(u16),
}

impl Term {
    /// Whether it stands for this lexeme, whatever the weights.
    pub fn names(&self, word: &[u8]) -> bool {
        if self.is_prefix {
            word.starts_with(self.word.as_bytes())
        } else {
            word == self.word.as_bytes()
        }
    }

    /// Bytes in PostgreSQL's order of words: by descending signed checksum first.
    pub fn sort_key(&self) -> impl Iterator<Item = u8> {
        let checksum = checksum(&self.word) ^ (u32::MAX >> 1);
        checksum.to_be_bytes().into_iter().chain(self.word.bytes()).chain([0])
    }

    pub fn admits(&self, weight: u8) -> bool {
        self.weights == 0 || self.weights >> weight & 1 == 1
    }
}

impl Operator {
    pub(super) const DISTANCE_MAX: u16 = 1 << 14;

    /// # Errors
    /// 22023 for a distance out of range.
    pub fn phrase(distance: i32) -> Result<Self> {
        let valid = u16::try_from(distance).ok().filter(|own| *own <= Self::DISTANCE_MAX);
        valid.map(Self::Phrase).ok_or_else(|| {
            let message = "distance in phrase operator must be an integer value between zero and 16384 inclusive";
            SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message)
        })
    }

    pub(super) fn precedence(self) -> u8 {
        match self {
            Self::Or => 1,
            Self::And => 2,
            Self::Phrase(_) => 3,
        }
    }

    fn code(self) -> u8 {
        match self {
            Self::And => AND,
            Self::Or => OR,
            Self::Phrase(_) => PHRASE,
        }
    }
}

impl TsQuery {
    /// # Errors
    /// 54000 if the word is too long.
    pub fn term(term: Term) -> Result<Self> {
        if term.word.len() > WORD_BYTES_MAX {
            let message = format!("word is too long in tsquery: \"{}\"", term.word);
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(Self {
            nodes: 1,
            depth: 1,
            word_bytes: term.word.len() + 1,
            root: Some(Node::Term(term)),
        })
    }

    /// # Errors
    /// 54001 if the query gets too deep, 54000 if too large.
    pub fn negated(self) -> Result<Self> {
        let Some(root) = self.root else { return Ok(self) };
        let root = Some(Node::Not(root.into()));
        Self { root, nodes: self.nodes + 1, depth: self.depth + 1, ..self }.checked()
    }

    /// If one operand is empty, the result is the other.
    ///
    /// # Errors
    /// As [`negated`](Self::negated).
    pub fn join(self, operator: Operator, other: Self) -> Result<Self> {
        match (self.root, other.root) {
            (root, None) => Ok(Self { root, ..self }),
            (None, root) => Ok(Self { root, ..other }),
            (Some(left), Some(right)) => Self {
                root: Some(Node::Binary(operator, left.into(), right.into())),
                nodes: self.nodes + other.nodes + 1,
                word_bytes: self.word_bytes + other.word_bytes,
                depth: self.depth.max(other.depth) + 1,
            }
            .checked(),
        }
    }

    /// `None` for the empty query, which matches nothing.
    pub fn root(&self) -> Option<&Node> {
        self.root.as_ref()
    }

    pub fn node_count(&self) -> usize {
        self.nodes
    }

    /// From right to left, negated ones included.
    pub fn terms(&self) -> impl Iterator<Item = &Term> {
        self.preorder().filter_map(|node| match node {
            Node::Term(term) => Some(term),
            Node::Not(_) | Node::Binary(..) => None,
        })
    }

    pub fn format(&self, out: &mut String) {
        if let Some(root) = &self.root {
            root.format(0, out);
        }
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.nodes * size_of::<Node>() + self.word_bytes
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.extend((self.nodes as u32).to_be_bytes());
        for node in self.preorder() {
            match node {
                Node::Term(term) => {
                    out.extend([TERM, term.weights, term.is_prefix.into()]);
                    out.extend(term.word.bytes().chain([0]));
                }
                Node::Not(_) => out.extend([OPERATOR, NOT]),
                Node::Binary(operator, ..) => {
                    out.extend([OPERATOR, operator.code()]);
                    if let Operator::Phrase(distance) = operator {
                        out.extend(distance.to_be_bytes());
                    }
                }
            }
        }
    }

    pub(crate) fn read(r: &mut Reader<'_>) -> Result<Self> {
        let count = r.count()?;
        let query = if count == 0 { Self::default() } else { Self::read_node(r, 1)? };
        if query.nodes == count { Ok(query) } else { Err(bad_format()) }
    }

    fn read_node(r: &mut Reader<'_>, depth: usize) -> Result<Self> {
        Self::check_depth(depth)?;
        let operator = match r.array()? {
            [TERM, weights @ 0..16] => {
                let (is_prefix, word) = (r.array()? != [0], r.terminated_text()?);
                if word.is_empty() {
                    return Err(bad_format());
                }
                return Self::term(Term { word: word.into(), is_prefix, weights });
            }
            [OPERATOR, NOT] => return Self::read_node(r, depth + 1)?.negated(),
            [OPERATOR, AND] => Operator::And,
            [OPERATOR, OR] => Operator::Or,
            [OPERATOR, PHRASE] => Operator::phrase(u16::from_be_bytes(r.array()?).into())?,
            _ => return Err(bad_format()),
        };
        let right = Self::read_node(r, depth + 1)?;
        Self::read_node(r, depth + 1)?.join(operator, right)
    }

    pub(crate) fn parse(input: &str) -> Result<Self> {
        literal::parse_query_with(input, Self::term)
    }

    /// Bytes in PostgreSQL's order of queries. Weights and prefix marks, which it ignores, break ties.
    pub(crate) fn sort_key(&self) -> Vec<u8> {
        let mut key = [self.nodes as u32, self.word_bytes as u32].map(u32::to_be_bytes).concat();
        if let Some(root) = &self.root {
            root.sort_key(&mut key);
        }
        key.extend(self.terms().flat_map(|term| [term.weights, term.is_prefix.into()]));
        key
    }

    fn preorder(&self) -> impl Iterator<Item = &Node> {
        let mut pending: Vec<&Node> = self.root.iter().collect();
        std::iter::from_fn(move || {
            let node = pending.pop()?;
            match node {
                Node::Term(_) => {}
                Node::Not(inner) => pending.push(inner),
                Node::Binary(_, left, right) => pending.extend([&**left, &**right]),
            }
            Some(node)
        })
    }

    fn checked(self) -> Result<Self> {
        metering::step();
        Self::check_depth(self.depth)?;
        if self.word_bytes.max(self.nodes) > TOTAL_BYTES_MAX {
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "tsquery is too large"));
        }
        Ok(self)
    }

    pub(super) fn check_depth(depth: usize) -> Result<()> {
        if depth <= DEPTH_MAX {
            return Ok(());
        }
        Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
            .with_detail(format!("A tsquery can have {DEPTH_MAX} levels of operators.")))
    }
}

impl Node {
    /// Appends bytes that order nodes as PostgreSQL does, without regard to weights and prefix marks.
    fn sort_key(&self, key: &mut Vec<u8>) {
        match self {
            Self::Term(term) => {
                key.push(u8::MAX);
                key.extend(term.sort_key());
            }
            Self::Not(inner) => {
                key.push(!NOT);
                inner.sort_key(key);
            }
            Self::Binary(operator, left, right) => {
                key.push(!operator.code());
                right.sort_key(key);
                left.sort_key(key);
                if let Operator::Phrase(distance) = operator {
                    key.extend((!distance).to_be_bytes());
                }
            }
        }
    }

    /// An operator with less than `precedence_min` gets parentheses.
    fn format(&self, precedence_min: u8, out: &mut String) {
        match self {
            Self::Term(term) => {
                literal::quote(&term.word, out);
                out.extend((term.is_prefix || term.weights != 0).then_some(':'));
                out.extend(term.is_prefix.then_some('*'));
                let weights = (0..4).rev().filter(|weight| term.weights >> weight & 1 == 1);
                out.extend(weights.map(|weight: usize| WEIGHT_LETTERS[weight]));
            }
            Self::Not(inner) => {
                out.push('!');
                inner.format(u8::MAX, out);
            }
            Self::Binary(operator, left, right) => {
                let own = operator.precedence();
                out.extend((own < precedence_min).then_some("( "));
                left.format(own, out);
                match operator {
                    Operator::And => out.push_str(" & "),
                    Operator::Or => out.push_str(" | "),
                    Operator::Phrase(1) => out.push_str(" <-> "),
                    Operator::Phrase(distance) => _ = write!(out, " <{distance}> "),
                }
                right.format(own + u8::from(matches!(operator, Operator::Phrase(_))), out);
                out.extend((own < precedence_min).then_some(" )"));
            }
        }
    }
}

/// PostgreSQL orders terms by a variant of CRC-32 that shifts left but uses the reflected polynomial.
pub fn checksum(word: &str) -> u32 {
    let remainder =
        |byte: u32| (0..8).fold(byte, |bits, _| (bits >> 1) ^ ((bits & 1) * 0xedb8_8320));
    !word.bytes().fold(u32::MAX, |sum, byte| remainder((sum >> 24) ^ u32::from(byte)) ^ (sum << 8))
}
