//! Finds the ends of statements in lines of SQL, without parsing them (manual, 4.1).
//!
//! A semicolon ends a statement unless it is in a string, a quoted name, a comment, parentheses or a routine's BEGIN ATOMIC.

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Piece {
    Statement(String),
    /// From a backslash to the end of its line.
    Command(String),
}

impl Piece {
    pub fn text(&self) -> &str {
        let (Self::Statement(text) | Self::Command(text)) = self;
        text
    }
}

#[derive(Default)]
pub(super) struct Splitter {
    pending: String,
    /// `pending` has more than comments and spaces.
    has_code: bool,
    within: Within,
    parentheses: usize,
    /// Of BEGIN ATOMIC, and of CASE inside it.
    blocks: usize,
    follows_begin: bool,
}

#[derive(Default)]
enum Within {
    #[default]
    Code,
    Quotes {
        quote: char,
        has_escapes: bool,
    },
    /// With its delimiter.
    Dollars(String),
    /// With its depth.
    Comment(usize),
}

impl Splitter {
    /// `line` includes its line break.
    pub fn push_line(&mut self, line: &str) -> Vec<Piece> {
        let (mut pieces, mut rest) = (Vec::new(), line);
        while let Some(first) = rest.chars().next() {
            let is_code = matches!(self.within, Within::Code);
            if is_code && first == '\\' {
                pieces.push(Piece::Command(rest.trim_end().to_owned()));
                if self.has_code {
                    self.pending.push('\n');
                }
                break;
            }
            let is_blank = is_code && (first.is_ascii_whitespace() || rest.starts_with("--"));
            let (token, after) = rest.split_at(self.advance(rest, first));
            // A comment in /* */ stays, because it may hold hints.
            if !is_blank || !self.pending.is_empty() {
                self.pending.push_str(token);
            }
            if is_code && first == ';' && self.parentheses == 0 && self.blocks == 0 {
                pieces.push(Piece::Statement(std::mem::take(self).pending));
            }
            rest = after;
        }
        pieces
    }

    /// What the next line continues, as psql's prompt shows it.
    pub fn open_part(&self) -> Option<char> {
        match self.within {
            Within::Quotes { quote, .. } => Some(quote),
            Within::Dollars(_) => Some('$'),
            Within::Comment(_) => Some('*'),
            Within::Code if self.parentheses > 0 => Some('('),
            Within::Code => self.has_code.then_some('-'),
        }
    }

    /// A last statement without a semicolon.
    pub fn finish(self) -> Option<String> {
        self.open_part().map(|_| self.pending)
    }

    /// Returns the length of the token that `rest` begins with.
    fn advance(&mut self, rest: &str, first: char) -> usize {
        let (within, length) = match &mut self.within {
            Within::Code => return self.advance_in_code(rest, first),
            Within::Quotes { quote, has_escapes } => {
                let second = rest[first.len_utf8()..].chars().next();
                if (first == '\\' && *has_escapes) || (first == *quote && second == Some(first)) {
                    return 1 + second.map_or(0, char::len_utf8);
                }
                if first != *quote {
                    return first.len_utf8();
                }
                (Within::Code, 1)
            }
            Within::Dollars(delimiter) => match rest.find(delimiter.as_str()) {
                Some(at) => (Within::Code, at + delimiter.len()),
                None => return rest.len(),
            },
            Within::Comment(depth) if rest.starts_with("/*") => (Within::Comment(*depth + 1), 2),
            Within::Comment(1) if rest.starts_with("*/") => (Within::Code, 2),
            Within::Comment(depth) if rest.starts_with("*/") => (Within::Comment(*depth - 1), 2),
            Within::Comment(_) => return first.len_utf8(),
        };
        self.within = within;
        length
    }

    fn advance_in_code(&mut self, rest: &str, first: char) -> usize {
        if first.is_ascii_whitespace() {
            return 1;
        }
        if rest.starts_with("--") {
            return rest.find('\n').unwrap_or(rest.len());
        }
        if rest.starts_with("/*") {
            self.within = Within::Comment(1);
            return 2;
        }
        self.has_code = true;
        let follows_begin = std::mem::take(&mut self.follows_begin);
        match first {
            'e' | 'E' if rest[1..].starts_with('\'') => {
                self.within = Within::Quotes { quote: '\'', has_escapes: true };
                return 2;
            }
            '\'' | '"' => self.within = Within::Quotes { quote: first, has_escapes: false },
            '(' => self.parentheses += 1,
            ')' => self.parentheses = self.parentheses.saturating_sub(1),
            '$' => {
                let tag = word(&rest[1..], false);
                if rest[1 + tag.len()..].starts_with('$') {
                    self.within = Within::Dollars(rest[..tag.len() + 2].to_owned());
                    return tag.len() + 2;
                }
            }
            _ => {
                let word = word(rest, true);
                self.note_word(word, follows_begin);
                return word.len().max(first.len_utf8());
            }
        }
        1
    }

    fn note_word(&mut self, word: &str, follows_begin: bool) {
        let is = |keyword: &str| self.parentheses == 0 && word.eq_ignore_ascii_case(keyword);
        let is_routine = || self.pending.split_whitespace().take(64).any(is_routine_keyword);
        if (is("atomic") && follows_begin && is_routine()) || (is("case") && self.blocks > 0) {
            self.blocks += 1;
        } else if is("end") {
            self.blocks = self.blocks.saturating_sub(1);
        } else {
            self.follows_begin = is("begin");
        }
    }
}

fn is_routine_keyword(word: &str) -> bool {
    word.eq_ignore_ascii_case("function") || word.eq_ignore_ascii_case("procedure")
}

/// The name that `text` begins with, which may be empty.
fn word(text: &str, allows_dollars: bool) -> &str {
    let belongs = |(at, c): &(usize, char)| match c {
        '0'..='9' => *at > 0,
        '$' => *at > 0 && allows_dollars,
        _ => c.is_ascii_alphabetic() || *c == '_' || !c.is_ascii(),
    };
    &text[..text.char_indices().find(|next| !belongs(next)).map_or(text.len(), |(at, _)| at)]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(script: &str) -> Vec<String> {
        let mut splitter = Splitter::default();
        let pieces = script.split_inclusive('\n').flat_map(|line| splitter.push_line(line));
        let mut texts = Vec::from_iter(pieces.map(|piece| piece.text().to_owned()));
        texts.extend(splitter.finish());
        texts
    }

    #[test]
    fn only_a_semicolon_in_plain_code_ends_a_statement() {
        for statement in [
            "SELECT 'a;''\n;', \"b;\"\"\";",
            r"SELECT '\', E'\';''\\', type'\';",
            "SELECT $$;\n$$, $é1$ $$; \\ $é1$, a$b$, $1;",
            "/*+ a; /* b; */ ; */ SELECT 1 -- c;\n;",
            "CREATE RULE r AS ON INSERT TO t DO (SELECT 1; SELECT 2);",
            "CREATE FUNCTION f() RETURNS int BEGIN\nATOMIC SELECT CASE WHEN true THEN 1 END; SELECT 2; END;",
            "SELECT begin atomic FROM t;",
            "BEGIN;",
        ] {
            assert_eq!(split(&format!("-- ;\n {statement} COMMIT")), [statement, "COMMIT"]);
        }
    }

    #[test]
    fn a_command_takes_the_rest_of_its_line() {
        assert_eq!(split("SELECT 1; \\c a;b\r\n/* end */\n"), ["SELECT 1;", "\\c a;b"]);
    }
}
