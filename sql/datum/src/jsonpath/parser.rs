//! Tokens to a syntax tree, by precedence climbing.
//!
//! Predicates and expressions share one grammar here, because a parenthesis may open either. Each
//! operator then checks that its operands are of the kind that it takes.

use super::lexer::{Lexer, Token};
use super::{
    Arithmetic, Comparison, Conversion, JsonPath, LEVEL_LAST, Method, Node, Precedence, Predicate,
    Step,
};
use crate::{Jsonb, Result};
use sql_error::{SqlError, sqlstate};

/// The deepest nesting of operators and brackets. Everything that reads the tree recurses.
const DEPTH_MAX: usize = 100;
/// The longest text. A syntax tree takes some tens of bytes for each of its bytes.
const SOURCE_BYTES_MAX: usize = 1 << 20;

impl JsonPath {
    /// # Errors
    /// 42601, 22P02; 54000 or 54001 if the path is too long or too deeply nested.
    pub fn parse(input: &str) -> Result<Self> {
        if input.len() > SOURCE_BYTES_MAX {
            let message = format!("a jsonpath is longer than {SOURCE_BYTES_MAX} bytes");
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let mut lexer = Lexer::new(input);
        let token = lexer.next_token()?;
        if token == Token::End {
            return Err(SqlError::invalid_syntax("jsonpath", input));
        }
        let mut parser = Parser {
            lexer,
            token,
            depth: 0,
            height: 0,
            filters: 0,
            subscripts: 0,
            patterns: Vec::new(),
        };
        let is_strict = !parser.accept_word("lax")? && parser.accept_word("strict")?;
        let root = parser.node(Precedence::Or)?;
        if parser.token != Token::End {
            return Err(parser.unexpected());
        }
        Ok(Self { is_strict, root, patterns: parser.patterns, source: input.into() })
    }
}

struct Parser<'a> {
    lexer: Lexer<'a>,
    token: Token,
    /// How many nodes enclose the token.
    depth: usize,
    /// The depth of the deepest leaf of the current node. Each infix operator pushes its left operand down.
    height: usize,
    /// How many filters and subscripts enclose the token: `@` and `last` need one.
    filters: usize,
    subscripts: usize,
    patterns: Vec<(Box<str>, Box<str>)>,
}

impl Parser<'_> {
    /// An expression or a predicate whose operators bind at least as tightly as `least`.
    fn node(&mut self, least: Precedence) -> Result<Node> {
        let outer_height = std::mem::replace(&mut self.height, self.depth);
        self.depth += 1;
        self.grow()?;
        let mut node = self.operand()?;
        while let Some(precedence) = self.infix_precedence().filter(|own| *own >= least) {
            self.grow()?;
            node = match precedence {
                Precedence::Or => Predicate::Or(self.terms(node, "||", Precedence::And)?).into(),
                Precedence::And => {
                    Predicate::And(self.terms(node, "&&", Precedence::Comparison)?).into()
                }
                Precedence::Comparison => self.comparison(node)?.into(),
                _ => self.arithmetic(node)?,
            };
        }
        self.depth -= 1;
        self.height = self.height.max(outer_height);
        Ok(node)
    }

    fn grow(&mut self) -> Result<()> {
        self.height += 1;
        if self.height > DEPTH_MAX {
            return Err(SqlError::new(
                sqlstate::STATEMENT_TOO_COMPLEX,
                "stack depth limit exceeded",
            ));
        }
        Ok(())
    }

    fn infix_precedence(&self) -> Option<Precedence> {
        match self.token {
            Token::Symbol("||") => Some(Precedence::Or),
            Token::Symbol("&&") => Some(Precedence::And),
            Token::Symbol(symbol) => Arithmetic::from_text(symbol)
                .map(Arithmetic::precedence)
                .or(Comparison::from_text(symbol).map(|_| Precedence::Comparison)),
            _ => (self.at_word("starts") || self.at_word("like_regex"))
                .then_some(Precedence::Comparison),
        }
    }

    fn terms(&mut self, first: Node, symbol: &str, least: Precedence) -> Result<Vec<Predicate>> {
        let mut terms = vec![self.as_predicate(first)?];
        while self.accept(symbol)? {
            let term = self.node(least)?;
            terms.push(self.as_predicate(term)?);
        }
        Ok(terms)
    }

    fn arithmetic(&mut self, left: Node) -> Result<Node> {
        let left = self.as_expression(left)?;
        let operator = self.spelled(Arithmetic::from_text)?;
        let is_sum = operator.precedence() == Precedence::Sum;
        let right = self.expression(if is_sum { Precedence::Product } else { Precedence::Sign })?;
        Ok(Node::Binary(operator, Box::new(left), Box::new(right)))
    }

    fn comparison(&mut self, left: Node) -> Result<Predicate> {
        let left = self.as_expression(left)?;
        if self.accept_word("starts")? {
            self.expect_word("with")?;
            return match self.token {
                Token::String(_) | Token::Variable(_) => {
                    Ok(Predicate::StartsWith(left, self.primary()?))
                }
                _ => Err(self.unexpected()),
            };
        }
        if self.accept_word("like_regex")? {
            let pattern = self.string()?;
            let letters = if self.accept_word("flag")? { self.string()? } else { "".into() };
            let flags = regex_flags(&letters)?;
            self.patterns.push((pattern.clone(), flags.clone()));
            return Ok(Predicate::LikeRegex { text: left, pattern, flags });
        }
        let operator = self.spelled(Comparison::from_text)?;
        Ok(Predicate::Compare(operator, left, self.expression(Precedence::Sum)?))
    }

    fn operand(&mut self) -> Result<Node> {
        if let Token::Symbol("+" | "-") = self.token {
            let sign = self.spelled(Arithmetic::from_text)?;
            return Ok(match self.expression(Precedence::Sign)? {
                Node::Literal(Jsonb::Number(n)) => {
                    Node::Literal(Jsonb::Number(if sign == Arithmetic::Add { n } else { n.neg() }))
                }
                operand => Node::Unary(sign, Box::new(operand)),
            });
        }
        if self.accept("!")? {
            let negated = if self.at_word("exists") { self.exists()? } else { self.condition()? };
            return Ok(Predicate::Not(Box::new(negated)).into());
        }
        if self.at_word("exists") {
            return Ok(self.exists()?.into());
        }
        if !self.accept("(")? {
            let primary = self.primary()?;
            return self.steps(primary);
        }
        let inner = self.node(Precedence::Or)?;
        self.expect(")")?;
        if !self.at_word("is") {
            return self.steps(inner);
        }
        let tested = self.as_predicate(inner)?;
        self.advance()?;
        self.expect_word("unknown")?;
        Ok(Predicate::IsUnknown(Box::new(tested)).into())
    }

    fn exists(&mut self) -> Result<Predicate> {
        self.advance()?;
        self.expect("(")?;
        let path = self.expression(Precedence::Sum)?;
        self.expect(")")?;
        Ok(Predicate::Exists(path))
    }

    /// A predicate in parentheses.
    fn condition(&mut self) -> Result<Predicate> {
        self.expect("(")?;
        let node = self.node(Precedence::Or)?;
        let predicate = self.as_predicate(node)?;
        self.expect(")")?;
        Ok(predicate)
    }

    fn primary(&mut self) -> Result<Node> {
        let misplaced = |message| Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
        let node = match &self.token {
            Token::Symbol("$") => Node::Root,
            Token::Symbol("@") if self.filters > 0 => Node::Current,
            Token::Symbol("@") => return misplaced("@ is not allowed in root expressions"),
            Token::Variable(name) => Node::Variable(name.as_str().into()),
            Token::String(text) => Node::Literal(Jsonb::String(text.as_str().into())),
            Token::Number(number) => Node::Literal(Jsonb::Number(number.clone())),
            // Unlike the other keywords, these three must be in lower case.
            Token::Word(word) if word == "null" => Node::Literal(Jsonb::Null),
            Token::Word(word) if word == "true" => Node::Literal(Jsonb::Bool(true)),
            Token::Word(word) if word == "false" => Node::Literal(Jsonb::Bool(false)),
            _ if !self.at_word("last") => return Err(self.unexpected()),
            _ if self.subscripts > 0 => Node::Last,
            _ => return misplaced("LAST is allowed only in array subscripts"),
        };
        self.advance()?;
        Ok(node)
    }

    fn steps(&mut self, start: Node) -> Result<Node> {
        let (start, mut steps) = match start {
            Node::Path(start, steps) => (*start, steps),
            other => (other, Vec::new()),
        };
        loop {
            if self.accept(".")? {
                steps.push(self.member()?);
            } else if self.accept("[")? {
                steps.push(if self.accept("*")? { Step::AnyElement } else { self.subscripts()? });
                self.expect("]")?;
            } else if self.accept("?")? {
                self.filters += 1;
                steps.push(Step::Filter(self.condition()?));
                self.filters -= 1;
            } else if steps.is_empty() {
                return Ok(start);
            } else {
                return Ok(Node::Path(Box::new(start), steps));
            }
        }
    }

    /// What follows a dot.
    fn member(&mut self) -> Result<Step> {
        if self.accept("*")? {
            return Ok(Step::AnyKey);
        }
        if self.accept("**")? {
            return self.descendants();
        }
        let Token::Word(word) = &self.token else { return self.string().map(Step::Key) };
        let word: Box<str> = word.as_str().into();
        self.advance()?;
        if let Some(conversion) = Conversion::from_text(&word)
            && self.accept("(")?
        {
            return self.conversion(conversion);
        }
        let method = Method::from_text(&word);
        if !(method.is_some() || word.eq_ignore_ascii_case("datetime")) || !self.accept("(")? {
            return Ok(Step::Key(word));
        }
        let step = match (method, &self.token) {
            (Some(method), _) => Step::Method(method),
            (None, Token::String(_)) => Step::Datetime(Some(self.string()?)),
            (None, _) => Step::Datetime(None),
        };
        self.expect(")")?;
        Ok(step)
    }

    /// After the opening parenthesis.
    fn conversion(&mut self, method: Conversion) -> Result<Step> {
        use Conversion::{Decimal, Time, TimeTz, Timestamp, TimestampTz};
        let arguments_max = match method {
            Decimal => 2,
            Time | TimeTz | Timestamp | TimestampTz => 1,
            _ => 0,
        };
        let mut arguments = Vec::new();
        while arguments.len() < arguments_max && self.token != Token::Symbol(")") {
            if !arguments.is_empty() {
                self.expect(",")?;
            }
            let is_negative = method == Decimal && !self.accept("+")? && self.accept("-")?;
            let value = self.lexer.token_text().parse::<i32>().map_err(|error| {
                if *error.kind() != std::num::IntErrorKind::PosOverflow {
                    return self.unexpected();
                }
                let state = if method == Decimal {
                    sqlstate::NON_NUMERIC_SQL_JSON_ITEM
                } else {
                    sqlstate::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION
                };
                let message = "argument of jsonpath item method is out of range for type integer";
                sql_error::SqlError::new(state, message)
            })?;
            self.advance()?;
            arguments.push(if is_negative { -value } else { value });
        }
        self.expect(")")?;
        Ok(Step::Convert(method, arguments))
    }

    fn descendants(&mut self) -> Result<Step> {
        if !self.accept("{")? {
            return Ok(Step::Descendants { first: 0, last: LEVEL_LAST });
        }
        let first = self.level()?;
        let last = if self.accept_word("to")? { self.level()? } else { first };
        self.expect("}")?;
        Ok(Step::Descendants { first, last })
    }

    fn level(&mut self) -> Result<u32> {
        if self.accept_word("last")? {
            return Ok(LEVEL_LAST);
        }
        let level = self.lexer.token_text().parse().map_err(|_| self.unexpected())?;
        self.advance()?;
        Ok(level)
    }

    fn subscripts(&mut self) -> Result<Step> {
        self.subscripts += 1;
        let mut subscripts = Vec::new();
        while subscripts.is_empty() || self.accept(",")? {
            let from = self.expression(Precedence::Sum)?;
            let to = self.accept_word("to")?.then(|| self.expression(Precedence::Sum));
            subscripts.push((from, to.transpose()?));
        }
        self.subscripts -= 1;
        Ok(Step::Subscripts(subscripts))
    }

    fn expression(&mut self, least: Precedence) -> Result<Node> {
        let node = self.node(least)?;
        self.as_expression(node)
    }

    fn as_expression(&self, node: Node) -> Result<Node> {
        if matches!(node, Node::Predicate(_)) { Err(self.unexpected()) } else { Ok(node) }
    }

    fn as_predicate(&self, node: Node) -> Result<Predicate> {
        match node {
            Node::Predicate(predicate) => Ok(*predicate),
            _ => Err(self.unexpected()),
        }
    }

    fn string(&mut self) -> Result<Box<str>> {
        let Token::String(text) = &self.token else { return Err(self.unexpected()) };
        let text = text.as_str().into();
        self.advance()?;
        Ok(text)
    }

    fn spelled<T>(&mut self, from_text: fn(&str) -> Option<T>) -> Result<T> {
        let Token::Symbol(symbol) = self.token else { return Err(self.unexpected()) };
        let operator = from_text(symbol).ok_or_else(|| self.unexpected())?;
        self.advance()?;
        Ok(operator)
    }

    fn advance(&mut self) -> Result<()> {
        self.token = self.lexer.next_token()?;
        Ok(())
    }

    fn advance_if(&mut self, found: bool) -> Result<bool> {
        if found {
            self.advance()?;
        }
        Ok(found)
    }

    fn accept(&mut self, symbol: &str) -> Result<bool> {
        self.advance_if(matches!(self.token, Token::Symbol(own) if own == symbol))
    }

    fn at_word(&self, keyword: &str) -> bool {
        matches!(&self.token, Token::Word(word) if word.eq_ignore_ascii_case(keyword))
    }

    fn accept_word(&mut self, keyword: &str) -> Result<bool> {
        self.advance_if(self.at_word(keyword))
    }

    fn expect(&mut self, symbol: &str) -> Result<()> {
        if self.accept(symbol)? { Ok(()) } else { Err(self.unexpected()) }
    }

    fn expect_word(&mut self, keyword: &str) -> Result<()> {
        if self.accept_word(keyword)? { Ok(()) } else { Err(self.unexpected()) }
    }

    fn unexpected(&self) -> SqlError {
        self.lexer.error("syntax error")
    }
}

impl From<Predicate> for Node {
    fn from(predicate: Predicate) -> Self {
        Self::Predicate(Box::new(predicate))
    }
}

/// The flags of `like_regex`, each once and in a fixed order.
fn regex_flags(letters: &str) -> Result<Box<str>> {
    const KNOWN: &str = "ismxq";
    if let Some(unknown) = letters.chars().find(|letter| !KNOWN.contains(*letter)) {
        let detail = format!("Unrecognized flag character \"{unknown}\" in LIKE_REGEX predicate.");
        let message = "invalid input syntax for type jsonpath";
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message).with_detail(detail));
    }
    if letters.contains('x') && !letters.contains('q') {
        let message = "XQuery \"x\" flag (expanded regular expressions) is not implemented";
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    Ok(KNOWN.chars().filter(|letter| letters.contains(*letter)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_paths_are_refused() {
        let state = |text: String| JsonPath::parse(&text).err().map(|error| error.sqlstate.clone());
        assert_eq!(state("(".repeat(100_000)), Some("54001".into()));
        assert_eq!(state("-".repeat(100_000)), Some("54001".into()));
        assert_eq!(state("1 + ".repeat(DEPTH_MAX) + "1"), Some("54001".into()));
        assert_eq!(state(" ".repeat(SOURCE_BYTES_MAX) + "1"), Some("54000".into()));
        assert_eq!(state(format!("$[{}0]", "1e100000,".repeat(100))), Some("54000".into()));
        assert_eq!(state("$ == 1 || ".repeat(10_000) + "$ == 2"), None);
    }
}
