//! Arithmetic on `money`, and `cash_words`.

use crate::args::{mismatch, money};
use datum::Datum;
use expr::registry::Registry;
use expr::{EvalResult, Invocation};
use num_traits::ToPrimitive;
use sql_error::SqlError;

pub(crate) fn register(r: &mut Registry) {
    r.operator("money + money money", |args, _| add(args));
    r.operator("money - money money", |args, _| {
        checked(money(args, 0)?.checked_sub(money(args, 1)?))
    });
    r.operator("money / money float8", |args, _| match money(args, 1)? {
        0 => Err(SqlError::division_by_zero()),
        divisor => Ok(Datum::Float8(float(money(args, 0)?) / float(divisor))),
    });
    for number in ["int2", "int4", "int8", "float4", "float8"] {
        r.operator(format!("money * {number} money").leak(), multiply);
        r.operator(format!("{number} * money money").leak(), multiply);
        r.operator(format!("money / {number} money").leak(), divide);
    }
    r.strict("cashlarger(money, money) money", |args, _| {
        Ok(Datum::Money(money(args, 0)?.max(money(args, 1)?)))
    });
    r.strict("cashsmaller(money, money) money", |args, _| {
        Ok(Datum::Money(money(args, 0)?.min(money(args, 1)?)))
    });
    r.strict("cash_words(money) text", |args, _| Ok(in_words(money(args, 0)?).into()));
}

pub(crate) fn add(args: &[Datum]) -> EvalResult {
    checked(money(args, 0)?.checked_add(money(args, 1)?))
}

fn checked(cents: Option<i64>) -> EvalResult {
    cents.map(Datum::Money).ok_or_else(|| SqlError::out_of_range("money"))
}

fn float(cents: i64) -> f64 {
    cents.to_f64().unwrap_or_default()
}

fn multiply(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let ([Datum::Money(cents), factor] | [factor, Datum::Money(cents)]) = args else {
        return mismatch(args);
    };
    checked(match factor.as_f64() {
        Some(factor) => (float(*cents) * factor).round_ties_even().to_i64(),
        None => factor.as_i64().and_then(|factor| cents.checked_mul(factor)),
    })
}

/// Division by an integer truncates; division by a float rounds.
fn divide(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let cents = money(args, 0)?;
    match (args[1].as_i64(), args[1].as_f64()) {
        (Some(0), _) | (_, Some(0.0)) => Err(SqlError::division_by_zero()),
        (Some(divisor), _) => checked(cents.checked_div(divisor)),
        (_, Some(divisor)) => checked((float(cents) / divisor).round_ties_even().to_i64()),
        (None, None) => mismatch(args),
    }
}

/// `One hundred twenty three dollars and five cents`.
fn in_words(amount: i64) -> String {
    const GROUPS: [&str; 6] =
        ["", " thousand ", " million ", " billion ", " trillion ", " quadrillion "];
    let (dollars, cents) = (amount.unsigned_abs() / 100, amount.unsigned_abs() % 100);
    let mut text = String::from(if amount < 0 { "minus " } else { "" });
    for (power, name) in (0..6).zip(GROUPS).rev() {
        let group = dollars / 1000u64.pow(power) % 1000;
        if group > 0 || (dollars == 0 && power == 0) {
            text.extend([&below_thousand(group), name]);
        }
    }
    let plural = |count: u64| if count == 1 { "" } else { "s" };
    let mut text = format!(
        "{text} dollar{} and {} cent{}",
        plural(dollars),
        below_thousand(cents),
        plural(cents)
    );
    text[..1].make_ascii_uppercase();
    text
}

fn below_thousand(number: u64) -> String {
    const UNITS: &str = "zero one two three four five six seven eight nine ten eleven twelve \
        thirteen fourteen fifteen sixteen seventeen eighteen nineteen";
    const TENS: &str = "zero ten twenty thirty forty fifty sixty seventy eighty ninety";
    let word = |words: &'static str, wanted: u64| {
        (0..).zip(words.split(' ')).find(|(at, _)| *at == wanted).map_or("", |(_, word)| word)
    };
    match (number / 100, number % 100) {
        (0, small @ 0..20) => word(UNITS, small).to_owned(),
        (0, rest) if rest.is_multiple_of(10) => word(TENS, rest / 10).to_owned(),
        (0, rest) => format!("{} {}", word(TENS, rest / 10), word(UNITS, rest % 10)),
        (hundreds, 0) => format!("{} hundred", word(UNITS, hundreds)),
        (hundreds, rest) => {
            let and = if rest < 20 { "and " } else { "" };
            format!("{} hundred {and}{}", word(UNITS, hundreds), below_thousand(rest))
        }
    }
}
