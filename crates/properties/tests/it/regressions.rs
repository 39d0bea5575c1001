//! Inputs that were once misread. Those of the lexer are in `tests/slt/lexer.slt`.

use copy_format::{CopyFormat, CopyHeader, CopyOptions, Records};
use datum::{IntervalStyle, SqlType, TypeContext, binary, text};

#[test]
fn an_empty_vector_survives_its_binary_form() {
    for ty in [SqlType::Int2Vector, SqlType::OidVector] {
        let empty = text::parse(&ty.clone().into(), "", &TypeContext::default()).unwrap();
        let mut bytes = Vec::new();
        binary::encode(&empty, &ty, &mut bytes);
        assert_eq!(binary::decode(&ty.into(), &bytes), Ok(empty));
    }
}

#[test]
fn a_leading_minus_covers_all_fields_in_the_sql_standard_interval_style() {
    let standard =
        TypeContext { interval_style: IntervalStyle::SqlStandard, ..TypeContext::default() };
    for (literal, meaning) in [
        ("-10 12:00:00", "-10 days -12:00:00"),
        ("-1 day 2 hours", "-1 days -02:00:00"),
        ("-10 +12:00:00", "-10 days +12:00:00"),
    ] {
        let value = text::parse(&SqlType::Interval.into(), literal, &standard).unwrap();
        assert_eq!(text::to_string(&value, &SqlType::Interval, &TypeContext::default()), meaning);
    }
}

#[test]
fn the_largest_numbers_have_their_binary_form() {
    let largest = text::parse(&SqlType::Numeric.into(), "4e131071", &TypeContext::default());
    let mut bytes = Vec::new();
    binary::encode(&largest.unwrap(), &SqlType::Numeric, &mut bytes);
    // One digit of base 10,000 with weight 32,767: 4000.
    assert_eq!(bytes, [0, 1, 0x7f, 0xff, 0, 0, 0, 0, 0x0f, 0xa0]);
}

#[test]
fn utf16_without_a_byte_order_mark_is_named_even_in_a_header() {
    for data in [b"i\0d\0\n\0", b"\0i\0d\0\n"] {
        let options =
            CopyOptions { header: CopyHeader::Present, ..CopyOptions::of(CopyFormat::Csv) };
        let mut records = Records::new(options, vec!["id".into()]);
        records.push(data);
        let error = records.advance().unwrap_err();
        assert_eq!((error.sqlstate.as_str(), records.line()), ("22021", 1));
        assert!(error.hint.clone().unwrap().contains("UTF-16"));
    }
}

#[test]
fn a_time_may_have_a_date_beyond_the_range_of_timestamps() {
    let context = TypeContext::default();
    let time = text::parse(&SqlType::Timetz.into(), "5000000-01-01 12:00+02", &context).unwrap();
    assert_eq!(text::to_string(&time, &SqlType::Timetz, &context), "12:00:00+02");
}
