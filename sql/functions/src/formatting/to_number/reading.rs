//! `to_number`. Each mark of the template takes its characters from the text, and what is left over is ignored.
//!
//! ```text
//! $1,234.567     L9,999.9      1234.5
//! 2020-01        9999          2020
//! ```

use super::{Mark, Template, roman};
use datum::{Datum, Numeric};
use expr::EvalResult;
use sql_error::{SqlError, sqlstate};
use std::str::{Chars, FromStr};

/// The digits by which the factor of `V` widens the scale.
const FACTOR_DIGITS: u32 = 16;

struct Reader<'t> {
    template: &'t Template,
    rest: Chars<'t>,
    has_anchored_sign: bool,
    has_loose_sign: bool,
    has_point: bool,
    sign: Option<char>,
    integer: String,
    /// `None` before the point.
    fraction: Option<String>,
}

pub(super) fn number(input: &str, template: &Template) -> EvalResult {
    let is_loose = |mark: &Mark| matches!(mark, Mark::Sign(own) if *own != "S");
    let mut reader = Reader {
        template,
        rest: input.chars(),
        has_anchored_sign: template.marks.contains(&Mark::Sign("S")),
        has_loose_sign: template.marks.iter().any(is_loose),
        has_point: template.marks.contains(&Mark::Point),
        sign: None,
        integer: String::new(),
        fraction: None,
    };
    template.marks.iter().for_each(|mark| reader.read(mark));
    let Reader { sign, integer, fraction, .. } = reader;
    let fraction = fraction.unwrap_or_default();
    if integer.is_empty() && fraction.is_empty() {
        let message = format!("invalid input syntax for type numeric: \"{}\"", sign.unwrap_or(' '));
        return Err(SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message));
    }
    if integer.trim_start_matches('0').len() > template.integer_digits {
        return Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "numeric field overflow"));
    }
    let mut value = Numeric::from_str(&format!("{}0{integer}.{fraction}", sign.unwrap_or('+')))?;
    if template.shift > 0 {
        let factor = format!("1.{}e-{}", "0".repeat(FACTOR_DIGITS as usize), template.shift);
        value = value.mul(&Numeric::from_str(&factor)?)?;
    }
    Ok(Datum::Numeric(value))
}

impl Reader<'_> {
    fn read(&mut self, mark: &Mark) {
        metering::step();
        match mark {
            Mark::Digit { .. } | Mark::Point => self.place(*mark != Mark::Point),
            Mark::Group if self.template.fill => _ = self.take(|c| c == ','),
            Mark::Group => {}
            Mark::Literal(literal) => literal.chars().for_each(|_| _ = self.rest.next()),
            Mark::Currency => self.skip_text(),
            Mark::Ordinal { .. } if self.sign == Some('-') || self.has_point => {}
            Mark::Ordinal { .. } => (0..2).for_each(|_| self.skip_text()),
            Mark::Sign("S") => {}
            Mark::Sign(kind) => {
                match self.take(|c| c == '-' && *kind != "PL" || c == '+' && *kind != "MI") {
                    Some(sign) => self.sign = Some(sign),
                    None => self.skip_text(),
                }
            }
        }
    }

    /// The place of a digit or of the point takes one character of any kind, after a blank and a leading sign.
    fn place(&mut self, is_digit: bool) {
        self.take(|c| c == ' ');
        if is_digit && self.sign.is_none() && !self.has_digits() {
            let brackets = self.template.brackets;
            let sign = self.take(|c| matches!(c, '-' | '+') || c == '<' && brackets);
            self.sign = sign.map(|own| if own == '+' { own } else { '-' });
        }
        let Some(c) = self.rest.next() else { return };
        let is_read = c.is_ascii_digit() || c == '.' && self.has_point && self.fraction.is_none();
        match &mut self.fraction {
            _ if !is_read => {}
            Some(digits) if digits.len() == self.template.fraction_digits => return,
            Some(digits) => digits.push(c),
            None if c == '.' => self.fraction = Some(String::new()),
            None => self.integer.push(c),
        }
        if self.sign.is_none() && self.has_digits() {
            if self.has_anchored_sign && is_read {
                self.sign = self.take(|c| matches!(c, '-' | '+'));
            } else if self.has_loose_sign && !self.has_anchored_sign && matches!(c, '-' | '+') {
                self.sign = Some(c);
            }
        }
    }

    fn has_digits(&self) -> bool {
        !self.integer.is_empty() || self.fraction.as_ref().is_some_and(|own| !own.is_empty())
    }

    /// Passes one character, unless it can be part of a number.
    fn skip_text(&mut self) {
        self.take(|c| !"0123456789.,+-".contains(c));
    }

    fn take(&mut self, is_wanted: impl Fn(char) -> bool) -> Option<char> {
        self.rest.clone().next().filter(|c| is_wanted(*c)).and_then(|_| self.rest.next())
    }
}

/// The result of release 0.3. It takes the digits, the point and the sign out of the text; the template only says where the point may be.
pub(super) fn as_released(input: &str, template: &Template) -> EvalResult {
    let mut digits = String::new();
    let mut negative = false;
    let (mut integer, mut point) = (0, false);
    for c in input.chars() {
        match c {
            '0'..='9' if point => digits.push(c),
            '0'..='9' if integer < template.integer_digits.max(1) => {
                integer += 1;
                digits.push(c);
            }
            '.' if template.fraction_digits > 0 && !point => {
                point = true;
                digits.push('.');
            }
            '-' => negative = true,
            '<' if template.brackets => negative = true,
            _ => {}
        }
    }
    if digits.trim_end_matches('.').is_empty() {
        return Err(SqlError::new(
            sqlstate::INVALID_TEXT_REPRESENTATION,
            format!(
                "invalid input syntax for type numeric: \"{}\"",
                input.chars().filter(|c| !c.is_ascii_digit()).collect::<String>()
            ),
        ));
    }
    let mut value = Numeric::from_str(digits.trim_end_matches('.'))?;
    if template.shift > 0 {
        let factor = Numeric::from_bigint(datum::numeric::pow10(template.shift as u32), 0);
        value = value.div(&factor)?;
    }
    Ok(Datum::Numeric(if negative { value.neg() } else { value }))
}

/// Accepts only the standard form of a numeral, and ignores the text after it.
pub(super) fn roman_numeral(input: &str, template: &Template) -> EvalResult {
    if template.marks.iter().any(|mark| !matches!(mark, Mark::Literal(_))) {
        return Err(SqlError::new(
            sqlstate::SYNTAX_ERROR,
            "\"RN\" is incompatible with other formats",
        ));
    }
    let worth = |c: char| {
        let at = "IVXLCDM".find(c.to_ascii_uppercase())?;
        Some([1_i64, 5, 10, 50, 100, 500, 1000][at])
    };
    let input = input.trim_start();
    let letters: Vec<i64> = input.chars().map_while(worth).take(15).collect();
    let signed = |(at, own): (usize, &i64)| match letters.get(at + 1) {
        Some(next) if next > own => -*own,
        _ => *own,
    };
    let value = Numeric::from(letters.iter().enumerate().map(signed).sum::<i64>());
    if !roman(&value, false).eq_ignore_ascii_case(&input[..letters.len()]) {
        return Err(SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, "invalid Roman numeral"));
    }
    Ok(value.into())
}
