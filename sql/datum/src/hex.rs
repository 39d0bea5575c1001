//! Bytes as lowercase hexadecimal digits.

pub fn push_hex(bytes: &[u8], out: &mut String) {
    metering::reserve(bytes.len() * 2);
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    out.reserve(bytes.len() * 2);
    for byte in bytes {
        out.push(char::from(DIGITS[usize::from(byte >> 4)]));
        out.push(char::from(DIGITS[usize::from(byte & 15)]));
    }
}
