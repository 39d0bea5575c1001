//! Values as text: numbers, dates and times, intervals, arrays, JSON and the other types.
//!
//! The first byte of the input chooses the type, the second the session's settings, and the rest is
//! the literal. A literal that is accepted must print as text that reads back as the same value, and
//! must survive the binary form too.

use crate::{Target, words};
use datum::{
    ByteaOutput, ColumnType, DateOrder, DateStyleFormat, Datum, IntervalStyle, Jsonb, Numeric,
    SqlType, TimeZone, TypeContext, binary, text,
};
use std::sync::LazyLock;

pub const TARGET: Target = Target { name: "literals", check, seeds, dictionary };

/// Numbers with more digits are parsed but not printed: a few of them would take most of a run.
const DIGITS_MAX: u64 = 2_000;

/// Literals by the name of their type, `|` between them.
const SAMPLES: [(&str, &str); 48] = [
    ("bool", "t|off| YES "),
    ("int2", "-32768| +7"),
    ("int4", "2147483647|0"),
    ("int8", "-9223372036854775808|42"),
    ("float4", "1.5|-3.4028235e38|1e-45|NaN"),
    ("float8", "0.1|1.7976931348623157e308|5e-324|-Infinity|-0"),
    ("numeric", "12345678901234567890.0120|-1e-20|.5E+3|NaN|inf|999.995"),
    ("text", "a \"b\", {c}\\|NULL|"),
    ("bytea", "\\x00ff 41|a\\\\b\\001"),
    ("date", "2024-02-29|Jan 8, 1999 BC|1/8/99|19990108|J2451187|1999.008|infinity|today"),
    ("time", "04:05:06.789|24:00|4:05 PM|040506|allballs|23:59:60"),
    ("timetz", "04:05:06-08:00|04:05 PST|2003-04-12 04:05:06 America/New_York|12:00+05:30:15"),
    (
        "timestamp",
        "1999-01-08 04:05:06.5|2024-02-29T23:59:59Z|294276-12-31 23:59:59|epoch|4713-01-01 BC",
    ),
    (
        "timestamptz",
        "2021-11-07 01:30 -05|Fri Jan 8 04:05:06 1999 CET|1800-01-01 12:00 Europe/Berlin|now",
    ),
    (
        "interval",
        "1 year 2 mons -3 days +04:05:06.7|P1Y2M3DT4H5M6.5S|P0001-02-03T04:05:06|1-2 3 4:05|@ 1.5 weeks ago|-178000000 years",
    ),
    ("inet", "10.1.2.3/8|::ffff:1.2.3.4|1:0:0:2::3/64"),
    ("cidr", "192.168.1|0x0a/8|2001:db8::/32"),
    ("macaddr", "08:00:2b:01:02:03|0800.2b01.0203"),
    ("varbit", "|b10110|x1F"),
    ("money", "-$1,234.567|(92233720368547758.08)"),
    ("int4range", "empty|(1,2147483646]|[,\"3\")"),
    ("daterange", "[2024-02-29,infinity]|(\"0044-03-15 BC\",)"),
    ("nummultirange", "{}|{[1,2.5],(2,3), empty,(4,)}"),
    ("macaddr8", "08:00:2b:01:02:03:04:05|0800.2b01.0203"),
    ("pg_lsn", "16/B374D848|ffffffff/0"),
    ("point", "(1.5,-2)|1e300,NaN"),
    ("line", "{1,-1,0}|[(0,0),(1,2)]"),
    ("lseg", "[(0,0),(1,2)]|0,0,1,2"),
    ("box", "(0,2),(1,0)|((0,0),(1,1))"),
    ("path", "[(0,0),(1,1)]|0,0,1,1,2,0"),
    ("polygon", "((0,0),(1,1),(2,0))"),
    ("circle", "<(1,2),3>|1,2,0"),
    ("xml", "|a<b c='&amp;'><!-- d --></b><![CDATA[<]]>"),
    ("ltree", "|Top.a_1.é"),
    ("lquery", "*.a@*.!c%.*{1,2}"),
    ("ltxtquery", "a & !(b* & c@)"),
    ("query_int", "1 & !(2 & -3)"),
    ("cube", "1,2|(1,2),(3,4)|[(0),(1e-5)]"),
    ("vector", "[1]|[-0,2.5,1e-30]"),
    ("halfvec", "[1]|[-0,0.1,65504]"),
    ("sparsevec", "{}/1|{1:-1.5,7:2}/1000000000"),
    ("citext", "Émile"),
    ("hstore", r#"|a=>1, "é \""=>NULL"#),
    ("tsvector", r"|a:1A,16383 'it''s' é\ b"),
    ("tsquery", "|!a:*B <2> ('b c' & é) <-> d"),
    (
        "jsonpath",
        r#"strict $.a[1 to last].**{2} ? (@ > -$x && !(@."\u00e9" like_regex "a" flag "i"))|($ * 2 + 1).abs()"#,
    ),
    ("uuid", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11|{A0EEBC999C0B4EF8BB6D6BB9BD380A11}"),
    (
        "jsonb",
        r#"{"a": [1, -2.50e3, true, null], "b": {"": "\u00e9\ud83d\ude00\n"}, "a": 0}|[]|"s""#,
    ),
];

/// Those of the samples, their arrays, and types with a modifier.
pub(crate) static TYPES: LazyLock<Vec<ColumnType>> = LazyLock::new(|| {
    let plain = || SAMPLES.iter().map(|(name, _)| SqlType::from_name(name).expect("a type's name"));
    let others = [
        SqlType::Json.into(),
        SqlType::Oid.into(),
        SqlType::Name.into(),
        SqlType::Int2Vector.into(),
        ColumnType::numeric(5, 2),
        ColumnType::numeric(3, -2),
        ColumnType::varchar(3),
        ColumnType::bpchar(3),
        ColumnType::new(SqlType::Time, 1),
        ColumnType::new(SqlType::Timestamptz, 2),
    ];
    plain().chain(plain().map(SqlType::array_of)).map(ColumnType::from).chain(others).collect()
});

pub fn check(input: &[u8]) {
    let [ty, settings, literal @ ..] = input else { return };
    let ty = TYPES[usize::from(*ty) % TYPES.len()].clone();
    let mut context = context(*settings);
    let Ok(literal) = binary::text_of(literal) else { return };
    let Some(value) = text::parse(&ty, literal, &context).ok().filter(is_checked) else { return };

    // The other styles print zone abbreviations, which are ambiguous, and some ignore the order.
    let printed = text::to_string(&value, &ty.ty, &context);
    let _may_fail = text::parse(&ty, &printed, &context);
    context.date_style.format = DateStyleFormat::Iso;
    check_text(&ty, &value, &context);

    let back = binary::decode(&ty, &encoded(&ty, &value));
    assert_eq!(back.as_ref(), Ok(&value), "{ty:?} in binary form");
}

/// Bytes that are accepted as the binary form of a value must print, and survive that form.
pub(crate) fn check_binary(ty: &ColumnType, bytes: &[u8]) {
    let Some(value) = binary::decode(ty, bytes).ok().filter(is_checked) else { return };
    text::to_string(&value, &ty.ty, &TypeContext::default());
    let back = binary::decode(ty, &encoded(ty, &value));
    assert_eq!(back.as_ref(), Ok(&value), "{ty:?} in binary form");
}

/// Whether the round trips are tried for `value`.
fn is_checked(value: &Datum) -> bool {
    match value {
        // As in PostgreSQL, a POSIX zone (`ABC-41`) can give an offset that is no valid input itself.
        Datum::Timetz { offset, .. } => offset.abs() < 16 * 3600,
        Datum::Numeric(number) => is_short_number(number),
        Datum::Jsonb(json) => is_short_json(json),
        Datum::Array(array) => array.items.iter().all(is_checked),
        _ => true,
    }
}

fn is_short_number(number: &Numeric) -> bool {
    number
        .to_parts()
        .is_none_or(|(digits, scale)| digits.bits() / 3 + u64::from(scale) <= DIGITS_MAX)
}

fn is_short_json(json: &Jsonb) -> bool {
    match json {
        Jsonb::Number(number) => is_short_number(number),
        Jsonb::Array(items) => items.iter().all(is_short_json),
        Jsonb::Object(object) => object.entries().iter().all(|(_, value)| is_short_json(value)),
        _ => true,
    }
}

fn check_text(ty: &ColumnType, value: &Datum, context: &TypeContext) {
    let printed = text::to_string(value, &ty.ty, context);
    let back = text::parse(ty, &printed, context);
    let back = back.unwrap_or_else(|error| panic!("{ty:?} printed as {printed:?}: {error}"));
    // As in PostgreSQL, `a & (b & c)` prints without its parentheses and reads back as another tree.
    let scalar = ty.ty.element_type().unwrap_or_else(|| ty.ty.clone());
    if !["tsquery", "ltxtquery", "query_int"].contains(&scalar.catalog_name().as_str()) {
        assert_eq!(&back, value, "{ty:?} printed as {printed:?}");
    }
    assert_eq!(text::to_string(&back, &ty.ty, context), printed);
}

fn encoded(ty: &ColumnType, value: &Datum) -> Vec<u8> {
    let mut bytes = Vec::new();
    binary::encode(value, &ty.ty, &mut bytes);
    bytes
}

/// Bits 0-1: the time zone; 2-3: the interval style; 4-5: the date style; 6-7: the date order.
fn context(settings: u8) -> TypeContext {
    use DateStyleFormat::{German, Iso, Postgres, Sql};
    let bits = |from: u8| usize::from(settings >> from & 3);
    let zone = ["UTC", "America/New_York", "Asia/Kathmandu", "Australia/Lord_Howe"][bits(0)];
    let styles = ["postgres", "postgres_verbose", "sql_standard", "iso_8601"];
    let mut context = TypeContext {
        timezone: TimeZone::parse(zone).expect("a known zone"),
        interval_style: IntervalStyle::parse(styles[bits(2)]).expect("a known style"),
        bytea_output: [ByteaOutput::Hex, ByteaOutput::Escape][bits(0) % 2],
        ..TypeContext::default()
    };
    context.date_style.format = [Iso, Sql, Postgres, German][bits(4)];
    context.date_style.order = [DateOrder::Mdy, DateOrder::Dmy, DateOrder::Ymd][bits(6) % 3];
    context
}

/// Each type with the samples that it accepts, alone or as an array, by its place in [`TYPES`].
fn samples() -> Vec<(u8, ColumnType, String)> {
    let mut all = Vec::new();
    for (place, ty) in TYPES.iter().cloned().enumerate() {
        let element = ty.ty.element_type().unwrap_or(ty.ty.clone());
        let related = SAMPLES.iter().filter(|(name, _)| {
            place >= 2 * SAMPLES.len() || SqlType::from_name(name).as_ref() == Some(&element)
        });
        for literal in related.flat_map(|(_, literals)| literals.split('|')) {
            let quoted = format!("\"{}\"", literal.replace('\\', "\\\\").replace('"', "\\\""));
            let forms = match ty.ty.is_array() {
                true => {
                    vec![format!("{{{quoted}, NULL}}"), format!("[0:0][-1:-1]={{{{{quoted}}}}}")]
                }
                false => vec![literal.to_owned()],
            };
            let accepted = |form: &String| text::parse(&ty, form, &TypeContext::default()).is_ok();
            all.extend(
                forms.into_iter().filter(accepted).map(|form| (place as u8, ty.clone(), form)),
            );
        }
    }
    all
}

pub(crate) fn binary_samples() -> Vec<Vec<u8>> {
    let encode = |(_, ty, literal): (u8, ColumnType, String)| {
        let value = text::parse(&ty, &literal, &TypeContext::default());
        encoded(&ty, &value.expect("samples are accepted"))
    };
    samples().into_iter().map(encode).collect()
}

fn seeds() -> Vec<Vec<u8>> {
    let samples = samples().into_iter().enumerate();
    samples
        .map(|(n, (ty, _, literal))| [&[ty, (n * 37) as u8], literal.as_bytes()].concat())
        .collect()
}

fn dictionary() -> Vec<Vec<u8>> {
    words(
        "0 9 - + . : / e E T Z P { } [ ] , \" \\ = NULL null NaN infinity e308 e-400 999999 \
         2147483647 2147483648 9223372036854775807 24:00:00 :60 BC AD am pm ago J y m d h mm s ms us \
         years months weeks days hours minutes seconds decades centuries millennia Feb Sun dst UTC+3 \
         Asia/Tokyo +15:59 tomorrow \\u0000 \\ud800 \\x é",
    )
}
