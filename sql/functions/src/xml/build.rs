//! The functions behind XMLELEMENT, XMLFOREST, XMLPI, XMLROOT and XMLSERIALIZE, and the aggregate `xmlagg`.
//!
//! The parser passes the names and keywords of that syntax as arguments: `XMLELEMENT(NAME a, XMLATTRIBUTES(1 AS b), 'c')`
//! is `xmlelement('a', 1, 'b', 1, 'c')`, where the second argument counts the attributes.

use crate::args::{boolean, int4, text};
use crate::json_build::json_text_of;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use datum::{Datum, SqlType, xml};
use expr::cast::output_text;
use expr::limits::check_bytes;
use expr::registry::Registry;
use expr::{Accumulator, EvalContext, EvalResult, Invocation, Result, Volatility};
use sql_error::{SqlError, sqlstate};
use std::fmt::Write as _;

/// Bytes in one line of base64, which then has 72 characters.
const BASE64_LINE_BYTES: usize = 54;

pub(crate) fn register(r: &mut Registry) {
    r.volatility(Volatility::Stable);
    r.lenient("xmlelement(text, int4, any...) xml", element);
    r.lenient("xmlforest(any...) xml", forest);
    r.volatility(Volatility::Immutable);
    r.strict("xmlpi(text) xml", instruction);
    r.strict("xmlpi(text, text) xml", instruction);
    // The last argument is 0 for STANDALONE YES, 1 for NO, 2 for NO VALUE, and 3 without the clause.
    r.lenient("xmlroot(xml, text, int4) xml", |args, _| {
        let standalone = match args[2] {
            Datum::Int4(0) => Some(Some(true)),
            Datum::Int4(1) => Some(Some(false)),
            Datum::Int4(2) => Some(None),
            _ => None,
        };
        let version = args[1].as_str().unwrap_or("1.0");
        Ok(args[0].as_str().map(|own| xml::with_declaration(own, version, standalone)).into())
    });
    // The binder converts the result to the type of the last argument.
    r.lenient("xmlserialize(xml, bool, any) text", |args, _| {
        if args[0].is_null() || args[1].is_null() {
            return Ok(Datum::Null);
        }
        if boolean(args, 1)? && xml::check(text(args, 0)?, true).is_err() {
            return Err(SqlError::new(sqlstate::NOT_AN_XML_DOCUMENT, "not an XML document"));
        }
        Ok(args[0].clone())
    });
    r.aggregate("xmlagg(xml) xml", |_| Box::new(Concatenation::default()));
}

fn element(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    if args.len() < 2 || args[0].is_null() || args[1].is_null() {
        return Ok(Datum::Null);
    }
    let name = xml_name(&args[0])?;
    let content = (2 + 2 * int4(args, 1)?.unsigned_abs() as usize).min(args.len());
    let mut out = format!("<{name}");
    for at in (3..content).step_by(2).filter(|at| !args[*at].is_null()) {
        let value = value_text(&args[at], call.arg_type(at), call.ctx)?;
        let _ = write!(out, " {}=\"", xml_name(&args[at - 1])?);
        push_attribute(&value, &mut out)?;
        out.push('"');
    }
    if args[content..].iter().all(Datum::is_null) {
        return Ok((out + "/>").into());
    }
    out.push('>');
    for (at, value) in args.iter().enumerate().skip(content).filter(|(_, own)| !own.is_null()) {
        push_content(value, call.arg_type(at), call.ctx, &mut out)?;
    }
    Ok(format!("{out}</{name}>").into())
}

/// Names and values alternate.
fn forest(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let mut out = String::new();
    for at in (1..args.len()).step_by(2).filter(|at| !args[*at].is_null()) {
        push_element(&xml_name(&args[at - 1])?, &args[at], call.arg_type(at), call.ctx, &mut out)?;
    }
    Ok((!out.is_empty()).then_some(out).into())
}

fn instruction(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let invalid = |sqlstate: &str, why: &str| {
        SqlError::new(sqlstate, "invalid XML processing instruction")
            .with_detail(format!("XML processing instruction {why}."))
    };
    let name = xml_name(&args[0])?;
    if name.eq_ignore_ascii_case("xml") {
        return Err(invalid(sqlstate::SYNTAX_ERROR, "target name cannot be \"xml\""));
    }
    match args.get(1).and_then(Datum::as_str) {
        None => Ok(format!("<?{name}?>").into()),
        Some(content) if content.contains("?>") => {
            Err(invalid(sqlstate::INVALID_XML_PROCESSING_INSTRUCTION, "cannot contain \"?>\""))
        }
        Some(content) => Ok(format!("<?{name} {}?>", content.trim_start_matches(' ')).into()),
    }
}

/// A SQL identifier as an XML name, in which `_x0020_` stands for a character that a name cannot have.
fn xml_name(identifier: &Datum) -> Result<String> {
    let identifier = identifier.as_str().filter(|own| !own.is_empty());
    let identifier = identifier.ok_or_else(|| SqlError::invalid_parameter("invalid XML name"))?;
    check_bytes(identifier.len().saturating_mul(7))?;
    let mut name = String::new();
    for (at, c) in identifier.char_indices() {
        metering::step();
        let is_kept = match c {
            '_' => !identifier[at + 1..].starts_with('x'),
            ':' | '.' | '-' | '0'..='9' | '\u{b7}' => at > 0,
            '\u{aa}' | '\u{b5}' | '\u{ba}' | '\u{10000}'.. => false,
            _ => c.is_alphabetic(),
        };
        if is_kept {
            name.push(c);
        } else {
            let _ = write!(name, "_x{:04X}_", u32::from(c));
        }
    }
    // The caller copies it into a start tag and an end tag.
    metering::reserve(4 * name.len());
    Ok(name)
}

/// A value that is not NULL in the notation of XML Schema. Only the elements of an array are escaped already.
fn value_text(value: &Datum, ty: &SqlType, ctx: &EvalContext<'_>) -> Result<String> {
    ctx.charge(expr::work::STEP)?;
    Ok(match value {
        Datum::Array(array) => {
            let element = ty.element_type().unwrap_or_else(|| array.element.clone());
            let mut out = String::new();
            for item in array.items.iter().filter(|item| !item.is_null()) {
                push_element("element", item, &element, ctx, &mut out)?;
            }
            out
        }
        Datum::Bool(truth) => truth.to_string(),
        Datum::Bytea(bytes) => {
            let lines = bytes.chunks(BASE64_LINE_BYTES).map(|line| STANDARD.encode(line));
            Vec::from_iter(lines).join("\r\n")
        }
        Datum::Date(_) | Datum::Timestamp(_) | Datum::Timestamptz(_) => {
            let text = json_text_of(value, ty, ctx)?;
            if text.ends_with("infinity") {
                let kind = if matches!(value, Datum::Date(_)) { "date" } else { "timestamp" };
                return Err(SqlError::new(
                    sqlstate::DATETIME_FIELD_OVERFLOW,
                    format!("{kind} out of range"),
                )
                .with_detail(format!("XML does not support infinite {kind} values.")));
            }
            text
        }
        Datum::Text(text) if *ty == SqlType::Unknown => text.to_string(),
        _ => output_text(value, ty, ctx)?,
    })
}

fn push_element(
    name: &str,
    value: &Datum,
    ty: &SqlType,
    ctx: &EvalContext<'_>,
    out: &mut String,
) -> Result<()> {
    let _ = write!(out, "<{name}>");
    push_content(value, ty, ctx, out)?;
    let _ = write!(out, "</{name}>");
    Ok(())
}

fn push_content(
    value: &Datum,
    ty: &SqlType,
    ctx: &EvalContext<'_>,
    out: &mut String,
) -> Result<()> {
    let text = value_text(value, ty, ctx)?;
    if *ty == SqlType::Xml || matches!(value, Datum::Array(_) | Datum::Bytea(_)) {
        check_bytes(out.len() + text.len())?;
        out.push_str(&text);
        return Ok(());
    }
    for c in text.chars() {
        match c {
            '\r' => out.push_str("&#x0d;"),
            _ => push_escaped(c, out),
        }
        check_bytes(out.len())?;
    }
    Ok(())
}

fn push_attribute(text: &str, out: &mut String) -> Result<()> {
    for c in text.chars() {
        match c {
            '"' => out.push_str("&quot;"),
            '\t' | '\n' | '\r' => _ = write!(out, "&#{};", u32::from(c)),
            '\u{80}'.. => _ = write!(out, "&#x{:X};", u32::from(c)),
            _ => push_escaped(c, out),
        }
        check_bytes(out.len())?;
    }
    Ok(())
}

fn push_escaped(c: char, out: &mut String) {
    match c {
        '&' => out.push_str("&amp;"),
        '<' => out.push_str("&lt;"),
        '>' => out.push_str("&gt;"),
        _ => out.push(c),
    }
}

/// The state of `xmlagg`.
#[derive(Default)]
struct Concatenation {
    parts: Vec<Datum>,
    bytes: usize,
}

impl Accumulator for Concatenation {
    fn update(&mut self, args: &[Datum], _: &EvalContext<'_>) -> Result<()> {
        self.merge(args.iter().filter(|arg| !arg.is_null()).cloned().collect())
    }

    fn into_state(self: Box<Self>) -> Vec<Datum> {
        self.parts
    }

    fn merge(&mut self, state: Vec<Datum>) -> Result<()> {
        self.bytes += state.iter().map(Datum::size_bytes).sum::<usize>();
        self.parts.extend(state);
        check_bytes(self.bytes)
    }

    fn finish(&self, _: &EvalContext<'_>) -> EvalResult {
        let parts = Vec::from_iter(self.parts.iter().filter_map(Datum::as_str));
        Ok((!parts.is_empty()).then(|| xml::concat(&parts)).into())
    }

    fn size_bytes(&self) -> usize {
        64 + self.bytes
    }
}
