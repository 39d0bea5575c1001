//! The escapes of `E'..'` and `U&'..'`, by PostgreSQL's manual, 4.1.2.2 and 4.1.2.3.

/// Appends the bytes that the inside of `E'..'` stands for. They need not be valid UTF-8.
///
/// # Errors
/// The offset in `text` where an invalid `\u` or `\U` escape was given up.
pub(super) fn unescape_backslashes(text: &str, out: &mut Vec<u8>) -> Result<(), usize> {
    let mut rest = text;
    while let Some(at) = rest.find(['\\', '\'']) {
        out.extend_from_slice(&rest.as_bytes()[..at]);
        // The second quote of `''` stands for itself, like any character without a meaning after `\`.
        rest = &rest[at + 1..];
        let Some(code) = rest.chars().next() else { break };
        let escape = rest;
        rest = &rest[code.len_utf8()..];
        let character = match code {
            '0'..='7' => {
                rest = push_byte(escape, 8, 3, out);
                continue;
            }
            'x' if rest.starts_with(|c: char| c.is_ascii_hexdigit()) => {
                rest = push_byte(rest, 16, 2, out);
                continue;
            }
            'u' | 'U' => take_unicode(code, &mut rest).ok_or(text.len() - rest.len())?,
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            other => other,
        };
        out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
    }
    out.extend_from_slice(rest.as_bytes());
    Ok(())
}

/// Appends the low byte of the number that `text` starts with, and returns what follows the number.
fn push_byte<'a>(text: &'a str, radix: u32, digits_max: usize, out: &mut Vec<u8>) -> &'a str {
    let digits = text.chars().take(digits_max).map_while(|c| c.to_digit(radix));
    let (value, length) = digits.fold((0, 0), |(value, n), digit| (value * radix + digit, n + 1));
    out.push(value as u8);
    &text[length..]
}

/// Takes the digits after `\u` or `\U`, and a second escape if the two form a surrogate pair.
fn take_unicode(code: char, rest: &mut &str) -> Option<char> {
    let mut value;
    (value, *rest) = hex_prefix(rest, if code == 'u' { 4 } else { 8 })?;
    if let (0xd800..=0xdbff, [b'\\', code @ (b'u' | b'U'), ..]) = (value, rest.as_bytes()) {
        let low;
        *rest = &rest[2..];
        (low, *rest) = hex_prefix(rest, if *code == b'u' { 4 } else { 8 })?;
        value = surrogate_pair(value, low)?;
    }
    character(value)
}

/// Replaces `\0041` and `\+000041`, where `escape` is the backslash or what UESCAPE names.
pub(super) fn unescape_unicode(mut text: &str, escape: char) -> Option<String> {
    fn code_point(text: &str) -> Option<(u32, &str)> {
        text.strip_prefix('+').map_or_else(|| hex_prefix(text, 4), |text| hex_prefix(text, 6))
    }
    let mut out = String::with_capacity(text.len());
    while let Some((plain, escaped)) = text.split_once(escape) {
        out.push_str(plain);
        let value;
        (value, text) = match escaped.strip_prefix(escape) {
            Some(rest) => (u32::from(escape), rest),
            None => match code_point(escaped)? {
                (high @ 0xd800..=0xdbff, rest) => {
                    let (low, rest) = code_point(rest.strip_prefix(escape)?)?;
                    (surrogate_pair(high, low)?, rest)
                }
                other => other,
            },
        };
        out.push(character(value)?);
    }
    Some(out + text)
}

/// The value of exactly `digits` hexadecimal digits, and what follows them.
fn hex_prefix(text: &str, digits: usize) -> Option<(u32, &str)> {
    let (hex, rest) = text.split_at_checked(digits)?;
    let value = hex.chars().try_fold(0, |value, c| Some(value << 4 | c.to_digit(16)?))?;
    Some((value, rest))
}

fn surrogate_pair(high: u32, low: u32) -> Option<u32> {
    (0xdc00..=0xdfff).contains(&low).then(|| 0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00))
}

/// Text cannot hold U+0000.
fn character(value: u32) -> Option<char> {
    char::from_u32(value).filter(|c| *c != '\0')
}
