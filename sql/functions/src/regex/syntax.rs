//! Parses PostgreSQL's advanced regular expressions.
//! <https://www.postgresql.org/docs/15/functions-matching.html#POSIX-SYNTAX-DETAILS>

use super::look_around::{self, LookAround};
use super::tree::{Node, Preference};
use super::{Flags, classes, invalid, too_complex};
use expr::{Ctype, Result};
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, Look};
use sql_error::SqlError;
use std::collections::HashMap;

/// Parentheses within parentheses.
const DEPTH_MAX: usize = 100;
/// Of the tree: enough for over 100,000 characters of pattern.
const TREE_BYTES_MAX: usize = 32 << 20;

pub(super) struct Parsed {
    pub root: Node,
    pub group_count: usize,
    /// By their numbers.
    pub look_arounds: Vec<LookAround>,
}

pub(super) fn parse(pattern: &str, flags: Flags, ctype: Ctype) -> Result<Parsed> {
    let may_refer = pattern.split('\\').skip(1).any(|rest| rest.starts_with(char::is_numeric));
    let mut parser = Parser {
        rest: pattern,
        flags,
        ctype,
        groups: 0,
        closed_groups: may_refer.then(HashMap::new),
        look_arounds: Vec::new(),
        in_look_around: false,
        depth: 0,
        tree_bytes: 0,
    };
    parser.options()?;
    if parser.flags.literal {
        let literals: Result<Vec<_>> = parser.rest.chars().map(|c| parser.literal(c)).collect();
        return Ok(Parsed {
            root: Node::sequence(literals?),
            group_count: 0,
            look_arounds: Vec::new(),
        });
    }
    if parser.flags.posix_syntax.is_some_and(|flag| !reads_alike(parser.rest, flag)) {
        return Err(SqlError::not_supported("basic or extended syntax in regular expressions"));
    }
    let root = parser.alternatives()?;
    match parser.rest {
        "" => Ok(Parsed { root, group_count: parser.groups, look_arounds: parser.look_arounds }),
        _ => Err(invalid("parentheses () not balanced")),
    }
}

struct Parser<'a> {
    rest: &'a str,
    flags: Flags,
    ctype: Ctype,
    groups: usize,
    /// `Node::loose_hir` and its size for each group that has ended. `None`: nothing refers to them.
    closed_groups: Option<HashMap<usize, (Hir, usize)>>,
    look_arounds: Vec<LookAround>,
    in_look_around: bool,
    depth: usize,
    tree_bytes: usize,
}

/// What an escape, or an element of a bracket expression, stands for.
enum Element {
    Char(char),
    Class(ClassUnicode),
    Reference(usize),
}

impl<'a> Parser<'a> {
    /// `***=`, `***:` and `(?i)` at the very start.
    fn options(&mut self) -> Result<()> {
        self.flags.literal = self.flags.literal || self.accept("***=");
        if self.flags.literal {
            return Ok(());
        }
        self.accept("***:");
        let is_letter = |c: char| c.is_ascii_alphabetic();
        let options = self.rest.strip_prefix("(?").filter(|_| !self.rest.starts_with("(?i:"));
        if options.is_some_and(|rest| rest.starts_with(is_letter)) {
            self.accept("(?");
            let letters = self.take_while(usize::MAX, is_letter);
            let known = letters.chars().all(|c| c != 'g' && self.flags.add(c).is_ok());
            if !known || !self.accept(")") {
                return Err(invalid("invalid embedded option"));
            }
        }
        Ok(())
    }

    fn alternatives(&mut self) -> Result<Node> {
        let mut branches = Vec::new();
        loop {
            let mut items = Vec::new();
            self.skip_comments();
            while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
                items.push(self.item()?);
                self.skip_comments();
            }
            branches.push(Node::sequence(items));
            self.count(2 * size_of::<Node>())?;
            if !self.accept("|") {
                return Ok(Node::alternatives(branches));
            }
        }
    }

    /// An anchor, or an atom with its quantifier.
    fn item(&mut self) -> Result<Node> {
        if let Some(look) = self.anchor() {
            return self.leaf(Hir::look(look));
        }
        let starts = ["(?=", "(?!", "(?<=", "(?<!"];
        if let Some(start) = starts.into_iter().find(|start| self.accept(start)) {
            return self.look_around(start.contains('<'), start.contains('!'));
        }
        let atom = self.atom()?;
        self.skip_comments();
        let (min, max, is_exact) = if self.accept("*") {
            (0, None, false)
        } else if self.accept("+") {
            (1, None, false)
        } else if self.accept("?") {
            (0, Some(1), false)
        } else if self.at_bound() {
            self.bound()?
        } else {
            return Ok(atom);
        };
        let preference = if self.accept("?") { Preference::Shortest } else { Preference::Longest };
        Ok(Node::repeat(atom, min, max, (!is_exact).then_some(preference)))
    }

    fn look_around(&mut self, is_behind: bool, is_negated: bool) -> Result<Node> {
        let outer = std::mem::replace(&mut self.in_look_around, true);
        let pattern = self.enclosed()?;
        self.in_look_around = outer;
        let number = u8::try_from(self.look_arounds.len()).map_err(|_| too_complex())?;
        self.look_arounds.push(LookAround { pattern, is_behind, is_negated });
        self.leaf(look_around::marker(number))
    }

    fn anchor(&mut self) -> Option<Look> {
        if !self.rest.starts_with(['^', '$', '\\', '[']) {
            return None;
        }
        let line = |at_newline, only| if self.flags.newline_anchor { at_newline } else { only };
        let word = |unicode, ascii| if self.ctype == Ctype::Ascii { ascii } else { unicode };
        let word_start = word(Look::WordStartUnicode, Look::WordStartAscii);
        let word_end = word(Look::WordEndUnicode, Look::WordEndAscii);
        let anchors = [
            ("^", line(Look::StartLF, Look::Start)),
            ("$", line(Look::EndLF, Look::End)),
            (r"\A", Look::Start),
            (r"\Z", Look::End),
            (r"\m", word_start),
            (r"\M", word_end),
            ("[[:<:]]", word_start),
            ("[[:>:]]", word_end),
            (r"\y", word(Look::WordUnicode, Look::WordAscii)),
            (r"\Y", word(Look::WordUnicodeNegate, Look::WordAsciiNegate)),
        ];
        anchors.into_iter().find(|(text, _)| self.accept(text)).map(|(_, look)| look)
    }

    fn atom(&mut self) -> Result<Node> {
        if self.at_bound() {
            return Err(invalid("quantifier operand invalid"));
        }
        match self.next_char() {
            None | Some('*' | '+' | '?') => Err(invalid("quantifier operand invalid")),
            Some('(') => self.parenthesised(),
            Some('[') => self.bracket(),
            Some('.') => self.negated(ClassUnicode::empty()),
            Some('\\') => match self.escape()? {
                Element::Reference(number) => self.reference(number),
                Element::Char(c) => self.literal(c),
                Element::Class(class) => self.class(class),
            },
            Some(c) => self.literal(c),
        }
    }

    fn parenthesised(&mut self) -> Result<Node> {
        // Beyond PostgreSQL: `(?i)` holds until its group ends, `(?i:...)` within its own.
        if self.accept("?i)") {
            self.flags.ignore_case = true;
            return Ok(Node::sequence(Vec::new()));
        }
        let (outer_case, is_caseless) = (self.flags.ignore_case, self.accept("?i:"));
        self.flags.ignore_case |= is_caseless;
        let captures = !is_caseless && !self.accept("?:") && !self.in_look_around;
        self.groups += usize::from(captures);
        let number = self.groups;
        let inner = self.enclosed()?;
        self.flags.ignore_case = outer_case;
        if !captures {
            return Ok(inner);
        }
        if let Some(closed) = &mut self.closed_groups {
            closed.insert(number, (inner.loose_hir(), inner.memory_bytes));
            self.count(inner.memory_bytes)?;
        }
        Ok(Node::group(number, inner))
    }

    /// What stands in parentheses, and the closing one.
    fn enclosed(&mut self) -> Result<Node> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(too_complex());
        }
        let outer_case = self.flags.ignore_case;
        let inner = self.alternatives()?;
        self.flags.ignore_case = outer_case;
        self.depth -= 1;
        if self.accept(")") { Ok(inner) } else { Err(invalid("parentheses () not balanced")) }
    }

    fn reference(&mut self, number: usize) -> Result<Node> {
        let closed = self.closed_groups.as_ref().filter(|_| !self.in_look_around);
        let group = closed.and_then(|closed| closed.get(&number)).cloned();
        let (loose, bytes) = group.ok_or_else(|| invalid("invalid backreference number"))?;
        self.count(bytes)?;
        Ok(Node::reference(number, self.flags.ignore_case, loose))
    }

    /// A brace that no digit follows is an ordinary character.
    fn at_bound(&self) -> bool {
        let rest = self.rest.strip_prefix('{');
        rest.is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
    }

    /// `{m}`, `{m,}`, `{m,n}`: the least and the most, and whether it is the first form.
    fn bound(&mut self) -> Result<(u32, Option<u32>, bool)> {
        let wrong = || invalid("invalid repetition count(s)");
        let number = |parser: &mut Self| {
            let digits = parser.take_while(usize::MAX, |c| c.is_ascii_digit());
            parser.skip_comments();
            (!digits.is_empty()).then(|| digits.parse::<u32>()).transpose().map_err(|_| wrong())
        };
        self.accept("{");
        let min = number(self)?.ok_or_else(wrong)?;
        let is_exact = !self.accept(",");
        self.skip_comments();
        let max = if is_exact { Some(min) } else { number(self)? };
        match self.next_char() {
            None => Err(invalid("braces {} not balanced")),
            Some('}') if max.is_none_or(|max| min <= max) => Ok((min, max, is_exact)),
            Some(_) => Err(wrong()),
        }
    }

    /// What follows a backslash, other than an anchor.
    fn escape(&mut self) -> Result<Element> {
        let wrong = || invalid(r"invalid escape \ sequence");
        if self.rest.starts_with(|c: char| c.is_ascii_digit()) {
            return self.digits().ok_or_else(wrong);
        }
        let c = match self.next_char().ok_or_else(wrong)? {
            'a' => Some('\x07'),
            'b' => Some('\x08'),
            'B' => Some('\\'),
            'c' => self.next_char().and_then(|c| char::from_u32(u32::from(c) & 0x1f)),
            'e' => Some('\x1b'),
            'f' => Some('\x0c'),
            'n' => Some('\n'),
            'r' => Some('\r'),
            't' => Some('\t'),
            'v' => Some('\x0b'),
            'u' => self.code_point(16, 4, 4),
            'U' => self.code_point(16, 8, 8),
            'x' => self.code_point(16, 1, usize::MAX),
            letter @ ('d' | 'D' | 's' | 'S' | 'w' | 'W') => {
                let mut class = self.named_class(match letter {
                    'd' | 'D' => "digit",
                    's' | 'S' => "space",
                    _ => "word",
                })?;
                if letter.is_ascii_uppercase() {
                    class.negate();
                }
                return Ok(Element::Class(class));
            }
            other => Some(other).filter(|c| !c.is_ascii_alphabetic()),
        };
        c.map(Element::Char).ok_or_else(wrong)
    }

    /// Digits are a back reference if there is only one, or a group has that number; else octal.
    fn digits(&mut self) -> Option<Element> {
        let before = self.rest;
        let digits = self.take_while(usize::MAX, |c| c.is_ascii_digit());
        if let Ok(number) = digits.parse()
            && !digits.starts_with('0')
            && (digits.len() == 1 || number <= self.groups)
        {
            return Some(Element::Reference(number));
        }
        self.rest = before;
        self.code_point(8, 1, 3).map(Element::Char)
    }

    fn code_point(&mut self, radix: u32, digits_min: usize, digits_max: usize) -> Option<char> {
        let digits = self.take_while(digits_max, |c| c.is_digit(radix));
        let code =
            u32::from_str_radix(digits, radix).ok().filter(|_| digits.len() >= digits_min)?;
        char::from_u32(code)
    }

    /// `[a-z_]`, after its opening bracket.
    fn bracket(&mut self) -> Result<Node> {
        let is_negated = self.accept("^");
        let mut ranges = Vec::new();
        loop {
            let element = self.bracket_element()?;
            let is_range = !self.rest.starts_with("-]") && self.accept("-");
            let last = is_range.then(|| self.bracket_element()).transpose()?;
            let added = match (element, last) {
                (Element::Class(class), None) => class.ranges().to_vec(),
                (Element::Char(c), None) => self.range(c, c),
                (Element::Char(a), Some(Element::Char(z))) if a <= z => self.range(a, z),
                (Element::Reference(_), _) => return Err(invalid(r"invalid escape \ sequence")),
                _ => return Err(invalid("invalid character range")),
            };
            self.count(size_of_val(added.as_slice()))?;
            ranges.extend(added);
            if self.accept("]") {
                let class = ClassUnicode::new(ranges);
                return if is_negated { self.negated(class) } else { self.class(class) };
            }
        }
    }

    fn bracket_element(&mut self) -> Result<Element> {
        let unbalanced = || invalid("brackets [] not balanced");
        for (open, close) in [("[:", ":]"), ("[.", ".]"), ("[=", "=]")] {
            if !self.accept(open) {
                continue;
            }
            let (name, rest) = self.rest.split_once(close).ok_or_else(unbalanced)?;
            self.rest = rest;
            return match (open, name.parse()) {
                ("[:", _) => self.named_class(name).map(Element::Class),
                (_, Ok(c)) => Ok(Element::Char(c)),
                _ => {
                    Err(SqlError::not_supported("a named collating element in regular expressions"))
                }
            };
        }
        match self.next_char().ok_or_else(unbalanced)? {
            '\\' => self.escape(),
            c => Ok(Element::Char(c)),
        }
    }

    fn named_class(&self, name: &str) -> Result<ClassUnicode> {
        let is_folded = self.flags.ignore_case && matches!(name, "upper" | "lower");
        classes::named(if is_folded { "alpha" } else { name }, self.ctype)
            .ok_or_else(|| invalid("invalid character class"))
    }

    fn range(&self, first: char, last: char) -> Vec<ClassUnicodeRange> {
        classes::range(first, last, self.flags.ignore_case.then_some(self.ctype))
    }

    fn literal(&mut self, c: char) -> Result<Node> {
        self.class(ClassUnicode::new(self.range(c, c)))
    }

    fn negated(&mut self, mut class: ClassUnicode) -> Result<Node> {
        if self.flags.newline_dot {
            class.push(ClassUnicodeRange::new('\n', '\n'));
        }
        class.negate();
        self.class(class)
    }

    fn class(&mut self, class: ClassUnicode) -> Result<Node> {
        self.leaf(Hir::class(Class::Unicode(class)))
    }

    fn leaf(&mut self, hir: Hir) -> Result<Node> {
        let node = Node::leaf(hir);
        self.count(node.memory_bytes).map(|()| node)
    }

    fn count(&mut self, bytes: usize) -> Result<()> {
        metering::charge(bytes);
        self.tree_bytes += bytes;
        if self.tree_bytes > TREE_BYTES_MAX { Err(too_complex()) } else { Ok(()) }
    }

    /// `(?#...)`, and in the expanded syntax blanks and `#` up to the end of its line.
    fn skip_comments(&mut self) {
        loop {
            if self.flags.expanded {
                self.rest = self.rest.trim_start_matches(datum::blanks::is_wide_blank);
            }
            let end = if self.flags.expanded && self.accept("#") {
                '\n'
            } else if self.accept("(?#") {
                ')'
            } else {
                return;
            };
            self.rest = self.rest.split_once(end).map_or("", |(_, rest)| rest);
        }
    }

    fn accept(&mut self, text: &str) -> bool {
        self.rest.strip_prefix(text).map(|rest| self.rest = rest).is_some()
    }

    fn next_char(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.rest = &self.rest[c.len_utf8()..];
        Some(c)
    }

    /// Up to `max` characters, which must be ASCII.
    fn take_while(&mut self, max: usize, accept: impl Fn(char) -> bool) -> &'a str {
        let length = self.rest.chars().take(max).take_while(|c| accept(*c)).count();
        let (taken, rest) = self.rest.split_at(length);
        self.rest = rest;
        taken
    }
}

/// Whether the pattern surely means the same in the advanced syntax as in the basic (`b`) or the extended one (`e`).
fn reads_alike(pattern: &str, flag: char) -> bool {
    if flag == 'b' {
        let inner = pattern.strip_prefix('^').unwrap_or(pattern);
        let inner = inner.strip_suffix('$').unwrap_or(inner);
        return !inner.starts_with('*') && !inner.contains(|c| "\\()|+?{}^$".contains(c));
    }
    // The extended syntax has no escapes but of punctuation outside brackets, and nothing that begins or ends with `?`.
    let mut escaped = pattern.split('\\').skip(1);
    let has_bracket = pattern.contains('[');
    !escaped.any(|rest| has_bracket || rest.starts_with(char::is_alphanumeric))
        && !["(?", "*?", "+?", "??", "}?"].iter().any(|advanced| pattern.contains(advanced))
}
