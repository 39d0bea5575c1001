//! Numeric constants: `1.5e3`, `1_000`, `0x1F`, `0o17` and `0b101` (PostgreSQL's manual, 4.1.2.6).

/// The most digits of a constant that is not decimal. Converting takes time with the square of their number.
pub(super) const RADIX_DIGITS_MAX: usize = 4096;

/// The length in bytes of the constant at the start of `text`, which starts with a digit, or a point and a digit.
pub(super) fn number_length(text: &str) -> usize {
    let bytes = text.as_bytes();
    if let Some(radix) = radix_of(text)
        && digits_end(bytes, 2, radix) > 2
    {
        return digits_end(bytes, 2, radix);
    }
    let is_digit = |at: usize| bytes.get(at).is_some_and(u8::is_ascii_digit);
    let mut end = digits_end(bytes, 0, 10);
    // `1..2` has no decimal point.
    if bytes.get(end) == Some(&b'.') && bytes.get(end + 1) != Some(&b'.') {
        end = if is_digit(end + 1) { digits_end(bytes, end + 1, 10) } else { end + 1 };
    }
    let exponent = end + 1 + usize::from(matches!(bytes.get(end + 1), Some(b'+' | b'-')));
    if matches!(bytes.get(end), Some(b'e' | b'E')) && is_digit(exponent) {
        end = digits_end(bytes, exponent, 10);
    }
    end
}

/// A whole constant in decimal and without underscores. `None` beyond [`RADIX_DIGITS_MAX`].
pub(super) fn in_decimal(constant: &str) -> Option<String> {
    let Some(radix) = radix_of(constant) else { return Some(constant.replace('_', "")) };
    let digits = Vec::from_iter(constant[2..].chars().filter_map(|digit| digit.to_digit(radix)));
    if digits.len() > RADIX_DIGITS_MAX {
        return None;
    }
    // The least significant digit comes first.
    let mut decimal = vec![0];
    for mut carry in digits {
        for digit in &mut decimal {
            carry += *digit * radix;
            *digit = carry % 10;
            carry /= 10;
        }
        while carry > 0 {
            decimal.push(carry % 10);
            carry /= 10;
        }
    }
    decimal.into_iter().rev().map(|digit| char::from_digit(digit, 10)).collect()
}

fn radix_of(text: &str) -> Option<u32> {
    match text.as_bytes() {
        [b'0', b'x' | b'X', ..] => Some(16),
        [b'0', b'o' | b'O', ..] => Some(8),
        [b'0', b'b' | b'B', ..] => Some(2),
        _ => None,
    }
}

/// Where the digits from `at` on end. One underscore may stand before each.
fn digits_end(bytes: &[u8], mut at: usize, radix: u32) -> usize {
    loop {
        let digit = at + usize::from(bytes.get(at) == Some(&b'_'));
        if !bytes.get(digit).is_some_and(|byte| char::from(*byte).is_digit(radix)) {
            return at;
        }
        at = digit + 1;
    }
}
