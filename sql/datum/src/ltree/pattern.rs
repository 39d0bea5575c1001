//! `lquery`, such as `Top.*{0,2}.sport*@.!football|tennis{1,}`, and the patterns of single labels that `ltxtquery` also has.

use super::{LABEL_CHARS_MAX, LABELS_MAX, is_label_char};
use crate::Result;
use sql_error::{SqlError, sqlstate};
use std::fmt;

pub struct PathPattern<'a> {
    levels: Vec<Level<'a>>,
}

/// Matches from `min` to `max` labels.
struct Level<'a> {
    /// Empty for `*`.
    choices: Vec<LabelPattern<'a>>,
    is_negated: bool,
    min: usize,
    max: usize,
    has_count: bool,
}

pub struct LabelPattern<'a> {
    text: &'a str,
    /// `%`: each of its words, which underscores separate, must be a word of the label.
    by_words: bool,
    /// `@`
    ignores_case: bool,
    /// `*`
    is_prefix: bool,
}

impl<'a> PathPattern<'a> {
    /// # Errors
    /// 42601, or 54000 if it is too long.
    pub fn parse(input: &'a str) -> Result<Self> {
        if input.split('.').count() > LABELS_MAX {
            let message =
                format!("number of lquery items exceeds the maximum allowed ({LABELS_MAX})");
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let levels = input.split('.').map(Level::parse).collect::<Option<_>>();
        let invalid = || SqlError::new(sqlstate::SYNTAX_ERROR, "lquery syntax error");
        Ok(Self { levels: levels.ok_or_else(invalid)? })
    }

    /// It tests each label against each level at most once.
    pub fn matches(&self, labels: &[&str]) -> bool {
        // The numbers of labels that the levels so far can match, ascending.
        let mut ends = vec![0];
        for level in &self.levels {
            let (mut next, mut matched_to) = (Vec::<usize>::new(), 0);
            let mut is_blocked = false;
            for start in ends {
                if matched_to < start {
                    (matched_to, is_blocked) = (start, false);
                }
                let end_max = labels.len().min(start + level.max);
                while matched_to < end_max && !is_blocked {
                    is_blocked = !level.matches(labels[matched_to]);
                    matched_to += usize::from(!is_blocked);
                }
                let first = next.last().map_or(0, |last| last + 1).max(start + level.min);
                next.extend(first..=matched_to.min(end_max));
            }
            ends = next;
        }
        ends.last() == Some(&labels.len())
    }
}

impl<'a> Level<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (body, count) = match text.split_once('{') {
            Some((body, count)) => (body, Some(count.strip_suffix('}')?)),
            None => (text, None),
        };
        let number = |digits: &str| {
            digits.parse().ok().filter(|own| *own <= LABELS_MAX && !digits.starts_with('+'))
        };
        let or =
            |digits: &str, missing| if digits.is_empty() { Some(missing) } else { number(digits) };
        let (min, max) = match count.map(|count| (count, count.split_once(','))) {
            None if body == "*" => (0, LABELS_MAX),
            None => (1, 1),
            Some((count, None)) => (number(count)?, number(count)?),
            Some((_, Some((min, max)))) => (or(min, 0)?, or(max, LABELS_MAX)?),
        };
        let choices = match body.strip_prefix('!').unwrap_or(body) {
            _ if body == "*" => Vec::new(),
            choices => choices.split('|').map(LabelPattern::parse).collect::<Option<_>>()?,
        };
        let (is_negated, has_count) = (body.starts_with('!'), count.is_some());
        (min <= max).then_some(Self { choices, is_negated, min, max, has_count })
    }

    fn matches(&self, label: &str) -> bool {
        self.choices.is_empty()
            || self.choices.iter().any(|own| own.matches(label)) != self.is_negated
    }
}

impl<'a> LabelPattern<'a> {
    pub fn parse(text: &'a str) -> Option<Self> {
        metering::step();
        let (text, flags) = text.split_at(text.trim_end_matches(['%', '@', '*']).len());
        let is_valid = (1..=LABEL_CHARS_MAX).contains(&text.chars().count());
        (is_valid && text.chars().all(is_label_char)).then(|| Self {
            text,
            by_words: flags.contains('%'),
            ignores_case: flags.contains('@'),
            is_prefix: flags.contains('*'),
        })
    }

    pub fn matches(&self, label: &str) -> bool {
        fn words(text: &str) -> impl Iterator<Item = &str> {
            text.split('_').filter(|word| !word.is_empty())
        }
        let fits = |own: &str, word: &str| {
            if self.is_prefix { word.starts_with(own) } else { word == own }
        };
        let test = |own: &str, label: &str| match self.by_words {
            true => words(own).all(|own| words(label).any(|word| fits(own, word))),
            false => fits(own, label),
        };
        match self.ignores_case {
            true => test(&self.text.to_lowercase(), &label.to_lowercase()),
            false => test(self.text, label),
        }
    }
}

impl fmt::Display for PathPattern<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, level) in self.levels.iter().enumerate() {
            write!(f, "{}{level}", if at > 0 { "." } else { "" })?;
        }
        Ok(())
    }
}

impl fmt::Display for Level<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_star = self.choices.is_empty();
        f.write_str(if is_star { "*" } else { "" })?;
        f.write_str(if self.is_negated { "!" } else { "" })?;
        for (at, choice) in self.choices.iter().enumerate() {
            metering::step();
            write!(f, "{}{choice}", if at > 0 { "|" } else { "" })?;
        }
        match (self.min, self.max) {
            _ if !self.has_count => Ok(()),
            (min, max) if min == max => write!(f, "{{{min}}}"),
            (0, LABELS_MAX) => f.write_str(if is_star { "" } else { "{,}" }),
            (0, max) => write!(f, "{{,{max}}}"),
            (min, LABELS_MAX) => write!(f, "{{{min},}}"),
            (min, max) => write!(f, "{{{min},{max}}}"),
        }
    }
}

impl fmt::Display for LabelPattern<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flags = [(self.by_words, '%'), (self.ignores_case, '@'), (self.is_prefix, '*')];
        let flags = String::from_iter(flags.iter().filter(|(is_set, _)| *is_set).map(|own| own.1));
        write!(f, "{}{flags}", self.text)
    }
}
