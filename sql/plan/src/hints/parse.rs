//! Reads hints: `Keyword(argument ...)`, where an argument is a word, a name in double quotes, or a list in parentheses.
//!
//! As in pg_hint_plan, keywords ignore case and names do not, and of two hints for the same thing the later one counts. A hint with
//! wrong arguments is skipped. Text that does not have the form of a hint ends the list.

use super::{Correction, Feature, Hint, Indexes, Kind, Pattern, Setting, quoted};
use crate::options::{Executor, Methods};
use std::collections::HashSet;
use std::ops::Range;

const TEXT_BYTES_MAX: usize = 256 << 10;
const HINTS_MAX: usize = 4096;
/// Of the arguments of one hint, and so of their nesting.
const ARGUMENTS_MAX: usize = 128;
/// Regular expressions in all hints together, and the size of each when compiled.
const PATTERNS_MAX: usize = 32;
const PATTERN_BYTES_MAX: usize = 64 << 10;
/// Of their texts together. Before it checks that size, the compiler spends up to 3 kB and a millisecond on each byte.
const PATTERN_TEXT_BYTES_MAX: usize = 1 << 10;
/// PostgreSQL's limit for `max_parallel_workers_per_gather`.
const WORKERS_MAX: usize = 1024;
/// So many characters of text that is no hint are reported.
const SHOWN_CHARS_MAX: usize = 60;

const ANY_INDEX_SCAN: Methods = Methods::INDEX_SCAN.with(Methods::INDEX_ONLY_SCAN);

/// Each with what it asks for, and with what its `No` form forbids.
const SCANS: [(&str, Methods, Methods); 5] = [
    ("SeqScan", Methods::SEQ_SCAN, Methods::SEQ_SCAN),
    ("IndexScan", Methods::INDEX_SCAN, ANY_INDEX_SCAN),
    ("IndexOnlyScan", Methods::INDEX_ONLY_SCAN, Methods::INDEX_ONLY_SCAN),
    ("BitmapScan", Methods::BITMAP_SCAN, Methods::BITMAP_SCAN),
    ("TidScan", Methods::NONE, Methods::NONE),
];

const JOINS: [(&str, Methods); 5] = [
    ("NestLoop", Methods::NESTED_LOOP),
    ("HashJoin", Methods::HASH_JOIN),
    ("MergeJoin", Methods::NONE),
    ("LookupJoin", Methods::LOOKUP_JOIN),
    ("MaterializedJoin", Methods::MATERIALIZED_JOIN),
];

/// The reason for a syntax error.
type Result<T> = std::result::Result<T, &'static str>;

enum Argument {
    Word(String),
    List(Vec<Argument>),
}

pub(super) fn hints(text: &str) -> Vec<Hint> {
    if text.len() > TEXT_BYTES_MAX {
        return vec![invalid(text, "the hints are longer than 256 kB")];
    }
    let mut parser = Parser { rest: text, arguments: 0, patterns: 0, pattern_text_bytes: 0 };
    let mut hints = Vec::new();
    while let rest = parser.rest.trim_start()
        && !rest.is_empty()
    {
        if hints.len() == HINTS_MAX {
            return vec![invalid(text, "there are more than 4096 hints")];
        }
        match parser.hint() {
            Ok(hint) => hints.push(hint),
            Err(reason) => {
                hints.push(invalid(rest, reason));
                break;
            }
        }
    }
    let mut seen = HashSet::new();
    for hint in hints.iter_mut().rev() {
        if subject(hint).is_some_and(|subject| !seen.insert(subject)) {
            hint.kind = Kind::Unusable("a later hint replaces this duplicate");
        }
    }
    hints
}

pub(super) fn ends_word(c: char) -> bool {
    c.is_whitespace() || matches!(c, '(' | ')' | '"')
}

fn invalid(text: &str, reason: &'static str) -> Hint {
    let shown: String = text.trim_start().chars().take(SHOWN_CHARS_MAX).collect();
    let text = Vec::from_iter(shown.split_whitespace()).join(" ");
    Hint { text, relations: Vec::new(), kind: Kind::Invalid(reason) }
}

/// What a hint decides, if only one hint can.
fn subject(hint: &Hint) -> Option<(String, Vec<String>)> {
    let class = match &hint.kind {
        Kind::Scan { .. } => "Scan",
        Kind::Join { .. } => "Join",
        Kind::Memoize { .. } => "Memoize",
        Kind::Leading { .. } => "Leading",
        Kind::Rows(_) => "Rows",
        Kind::Parallel { .. } => "Parallel",
        Kind::Feature { feature, .. } => feature.keyword(),
        Kind::Set(_) => hint.text.split(' ').next()?,
        Kind::DisableIndex(_) | Kind::NoVectorize | Kind::Unusable(_) | Kind::Invalid(_) => {
            return None;
        }
    };
    let mut relations = hint.relations.clone();
    relations.sort();
    Some((class.to_ascii_lowercase(), relations))
}

struct Parser<'t> {
    rest: &'t str,
    /// Of this hint so far.
    arguments: usize,
    /// Of all hints so far.
    patterns: usize,
    pattern_text_bytes: usize,
}

impl Parser<'_> {
    fn hint(&mut self) -> Result<Hint> {
        let mut keyword = self.word()?;
        if !self.accept('(') {
            return Err("an opening parenthesis is missing");
        }
        self.arguments = 0;
        let arguments = self.list()?;
        let meaning = self.meaning(&mut keyword, &arguments).and_then(|(relations, kind)| {
            let is_distinct = HashSet::<&String>::from_iter(&relations).len() == relations.len();
            is_distinct.then_some((relations, kind)).ok_or("it names an alias twice")
        });
        let (relations, kind) = meaning.unwrap_or_else(|why| (Vec::new(), Kind::Invalid(why)));
        Ok(Hint { text: format!("{}{}", quoted(&keyword), printed(&arguments)), relations, kind })
    }

    fn accept(&mut self, mark: char) -> bool {
        let after = self.rest.trim_start().strip_prefix(mark);
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    /// What follows an opening parenthesis.
    fn list(&mut self) -> Result<Vec<Argument>> {
        let mut arguments = Vec::new();
        while !self.accept(')') {
            if self.rest.trim_start().is_empty() {
                return Err("a closing parenthesis is missing");
            }
            self.arguments += 1;
            if self.arguments > ARGUMENTS_MAX {
                return Err("it has more than 128 arguments");
            }
            arguments.push(match self.accept('(') {
                true => Argument::List(self.list()?),
                false => Argument::Word(self.word()?),
            });
        }
        Ok(arguments)
    }

    fn word(&mut self) -> Result<String> {
        if !self.accept('"') {
            let rest = self.rest.trim_start();
            let (word, rest) = rest.split_at(rest.find(ends_word).unwrap_or(rest.len()));
            self.rest = rest;
            return if word.is_empty() { Err("a keyword is missing") } else { Ok(word.to_owned()) };
        }
        let mut word = String::new();
        loop {
            let (part, rest) = self.rest.split_once('"').ok_or("a closing quote is missing")?;
            word.push_str(part);
            self.rest = rest.strip_prefix('"').unwrap_or(rest);
            if self.rest.len() == rest.len() {
                return Ok(word);
            }
            word.push('"');
        }
    }

    /// The relations and the kind of a hint. Gives a known `keyword` its usual spelling.
    fn meaning(
        &mut self,
        keyword: &mut String,
        arguments: &[Argument],
    ) -> Result<(Vec<String>, Kind)> {
        let (stem, is_negated, is_regexp) = known(keyword).ok_or("there is no such hint")?;
        let [no, regexp] = [(is_negated, "No"), (is_regexp, "Regexp")]
            .map(|(is_present, affix)| if is_present { affix } else { "" });
        *keyword = format!("{no}{stem}{regexp}");
        if stem == "Leading" {
            return leading(arguments);
        }
        let word = |argument: &Argument| match argument {
            Argument::Word(word) => Ok(word.clone()),
            Argument::List(_) => Err("only Leading takes nested parentheses"),
        };
        let mut words: Vec<String> = arguments.iter().map(word).collect::<Result<_>>()?;
        let kind = if let Some((_, asked, forbidden)) = SCANS.iter().find(|own| own.0 == stem) {
            let rest = after_relation(&mut words)?;
            if !rest.is_empty() && (is_negated || !takes_indexes(stem)) {
                return Err("it takes one alias");
            }
            let methods = if is_negated { *forbidden } else { *asked };
            Kind::Scan { methods, is_negated, indexes: self.indexes(rest, is_regexp)? }
        } else if let Some((_, methods)) = JOINS.iter().find(|own| own.0 == stem) {
            of_join(&words, Kind::Join { methods: *methods, is_negated })?
        } else if let Some(feature) = Feature::ALL.into_iter().find(|own| own.keyword() == stem) {
            let kind = Kind::Feature { feature, is_on: !is_negated };
            after_relation(&mut words)?.is_empty().then_some(kind).ok_or("it takes one alias")?
        } else {
            match stem {
                "DisableIndex" => match after_relation(&mut words)? {
                    names if names.is_empty() => return Err("it needs an index"),
                    names => Kind::DisableIndex(Indexes::Named(names)),
                },
                "Memoize" => of_join(&words, Kind::Memoize { is_negated })?,
                "Rows" => {
                    let correction = correction(&words.pop().unwrap_or_default());
                    of_join(&words, Kind::Rows(correction?))?
                }
                "Parallel" => parallel(&after_relation(&mut words)?)?,
                "Set" => set(&std::mem::take(&mut words))?,
                _ if words.is_empty() => Kind::NoVectorize,
                _ => return Err("it takes no arguments"),
            }
        };
        Ok((words, kind))
    }

    fn indexes(&mut self, words: Vec<String>, is_regexp: bool) -> Result<Indexes> {
        if words.is_empty() || !is_regexp {
            return Ok(if words.is_empty() { Indexes::Any } else { Indexes::Named(words) });
        }
        self.patterns += words.len();
        if self.patterns > PATTERNS_MAX {
            return Err("the hints have more than 32 regular expressions");
        }
        self.pattern_text_bytes += words.iter().map(String::len).sum::<usize>();
        if self.pattern_text_bytes > PATTERN_TEXT_BYTES_MAX {
            return Err("the regular expressions are longer than 1 kB in all");
        }
        let pattern = |word: &String| {
            let mut builder = regex::RegexBuilder::new(word);
            builder.size_limit(PATTERN_BYTES_MAX).dfa_size_limit(PATTERN_BYTES_MAX);
            builder.build().map(Pattern).map_err(|_| "a regular expression is invalid or too large")
        };
        words.iter().map(pattern).collect::<Result<_>>().map(Indexes::Matching)
    }
}

/// A keyword without its affixes, and whether it has `No` and `Regexp`.
fn known(keyword: &str) -> Option<(&'static str, bool, bool)> {
    let negatable = || {
        let methods = SCANS.iter().map(|own| own.0).chain(JOINS.iter().map(|own| own.0));
        methods.chain(Feature::ALL.map(Feature::keyword)).chain(["Memoize"])
    };
    let keyword = keyword.to_ascii_lowercase();
    let (rest, is_negated, is_regexp) = match keyword.strip_prefix("no") {
        Some(rest) => (rest, true, false),
        None => keyword
            .strip_suffix("regexp")
            .map_or((&*keyword, false, false), |rest| (rest, false, true)),
    };
    let others: &[&'static str] = match is_negated {
        true => &["Vectorize"],
        false => &["DisableIndex", "Leading", "Rows", "Parallel", "Set"],
    };
    let stem =
        negatable().chain(others.iter().copied()).find(|own| own.eq_ignore_ascii_case(rest))?;
    (!is_regexp || takes_indexes(stem)).then_some((stem, is_negated, is_regexp))
}

fn takes_indexes(stem: &str) -> bool {
    matches!(stem, "IndexScan" | "IndexOnlyScan" | "BitmapScan")
}

fn printed(arguments: &[Argument]) -> String {
    let texts = arguments.iter().map(|argument| match argument {
        Argument::Word(word) => quoted(word).into_owned(),
        Argument::List(list) => printed(list),
    });
    format!("({})", Vec::from_iter(texts).join(" "))
}

/// Leaves only the first of `words`, and answers the others.
fn after_relation(words: &mut Vec<String>) -> Result<Vec<String>> {
    if words.is_empty() { Err("it needs an alias") } else { Ok(words.split_off(1)) }
}

fn of_join(relations: &[String], kind: Kind) -> Result<Kind> {
    if relations.len() < 2 { Err("it needs at least two aliases") } else { Ok(kind) }
}

fn leading(arguments: &[Argument]) -> Result<(Vec<String>, Kind)> {
    let (mut relations, mut pairs) = (Vec::new(), Vec::new());
    if let [pair @ Argument::List(_)] = arguments {
        side(pair, &mut relations, &mut pairs)?;
        return Ok((relations, Kind::Leading { pairs, is_directed: true }));
    }
    for (at, argument) in arguments.iter().enumerate() {
        let Argument::Word(word) = argument else { return Err("it takes aliases, or one pair") };
        relations.push(word.clone());
        pairs.extend((at > 0).then(|| [0..at, at..at + 1]));
    }
    let kind = of_join(&relations, Kind::Leading { pairs, is_directed: false })?;
    Ok((relations, kind))
}

/// Adds the relations and the pairs of one side of a join, and answers the positions of those relations.
fn side(
    argument: &Argument,
    relations: &mut Vec<String>,
    pairs: &mut Vec<[Range<usize>; 2]>,
) -> Result<Range<usize>> {
    let start = relations.len();
    match argument {
        Argument::Word(word) => relations.push(word.clone()),
        Argument::List(list) => {
            let [outer, inner] = &list[..] else { return Err("each pair needs two sides") };
            let pair = [side(outer, relations, pairs)?, side(inner, relations, pairs)?];
            pairs.push(pair);
        }
    }
    Ok(start..relations.len())
}

fn correction(word: &str) -> Result<Correction> {
    const WRONG: &str = "it must end with #, +, - or * and a number";
    let (sign, number) = word.split_at_checked(1).ok_or(WRONG)?;
    let number = number.parse().ok().filter(|own: &f64| own.is_finite()).ok_or(WRONG)?;
    let (factor, addend) = match sign {
        "#" => (0.0, number),
        "+" => (1.0, number),
        "-" => (1.0, -number),
        "*" => (number, 0.0),
        _ => return Err(WRONG),
    };
    Ok(Correction { factor, addend })
}

fn parallel(words: &[String]) -> Result<Kind> {
    let (count, is_hard) = match words {
        [count] => (count, false),
        [count, mode] if mode.eq_ignore_ascii_case("soft") => (count, false),
        [count, mode] if mode.eq_ignore_ascii_case("hard") => (count, true),
        _ => return Err("it takes an alias, a number of workers, and soft or hard"),
    };
    let workers = workers(count).ok_or("the number of workers must be from 0 to 1024")?;
    Ok(Kind::Parallel { workers, is_hard })
}

fn workers(word: &str) -> Option<usize> {
    word.parse().ok().filter(|count| *count <= WORKERS_MAX)
}

/// The session's settings are never touched, so a hint cannot reach a role, a search path or a limit.
fn set(words: &[String]) -> Result<Kind> {
    let [name, value] = words else { return Err("it takes a setting and a value") };
    let (name, value) = (name.to_ascii_lowercase(), value.trim_matches('\'').to_ascii_lowercase());
    let switch = Methods::SETTINGS.iter().find(|(own, _)| *own == name);
    let setting = match (name.as_str(), switch) {
        // The statement has locked only the partitions that it needs before it is planned.
        ("enable_partition_pruning", _) => {
            return Ok(Kind::Unusable("only SET can change this setting"));
        }
        (_, Some((_, methods))) => match value.as_str() {
            "on" | "true" | "yes" | "1" => Some(Setting::Enable(*methods, true)),
            "off" | "false" | "no" | "0" => Some(Setting::Enable(*methods, false)),
            _ => None,
        },
        ("join_collapse_limit", _) => {
            value.parse().ok().map(|limit: u32| Setting::KeepsJoinOrder(limit == 1))
        }
        ("executor", _) => match value.as_str() {
            "auto" => Some(Setting::Executor(Executor::Auto)),
            "row" => Some(Setting::Executor(Executor::Row)),
            "vectorized" => Some(Setting::Executor(Executor::Vectorized)),
            _ => None,
        },
        ("parallel_setup_cost", _) => {
            let cost = value.parse().ok().filter(|cost: &f64| *cost >= 0.0);
            cost.map(|cost| Setting::ParallelSetupCost(cost as u64))
        }
        ("max_parallel_workers_per_gather", _) => workers(&value).map(Setting::ParallelWorkers),
        _ => return Ok(Kind::Unusable("the optimizer has no such setting")),
    };
    Ok(setting.map_or(Kind::Unusable("the setting has no such value"), Kind::Set))
}
