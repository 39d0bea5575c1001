//! The functions of the type `xml`. Those that build elements are in `build.rs`; those that evaluate XPath are absent.

pub(crate) mod build;

use crate::args::{boolean, text};
use datum::{Datum, xml};
use expr::limits::check_bytes;
use expr::registry::Registry;
use expr::{EvalResult, Volatility};
use sql_error::{SqlError, sqlstate};

pub(crate) fn register(r: &mut Registry) {
    r.strict("xml_is_well_formed_content(text) bool", |args, _| is_well_formed(args, false));
    r.strict("xml_is_well_formed_document(text) bool", |args, _| is_well_formed(args, true));
    r.strict("xml_is_well_formed(text) bool", |args, call| {
        is_well_formed(args, call.ctx.types.is_xml_document)
    })
    .volatility = Volatility::Stable;
    // IS DOCUMENT and XMLPARSE.
    r.strict("xml_is_document(xml) bool", |args, _| is_well_formed(args, true));
    r.strict("xmlparse(text, bool) xml", |args, _| {
        xml::check(text(args, 0)?, boolean(args, 1)?)?;
        Ok(args[0].clone())
    });
    r.strict("xmlcomment(text) xml", |args, _| match text(args, 0)? {
        own if own.contains("--") || own.ends_with('-') => {
            Err(SqlError::new(sqlstate::INVALID_XML_COMMENT, "invalid XML comment"))
        }
        own => Ok(format!("<!--{own}-->").into()),
    });
    r.strict("xmltext(text) xml", |args, _| {
        let escapes =
            [('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('"', "&quot;"), ('\r', "&#13;")];
        Ok(escapes
            .iter()
            .fold(text(args, 0)?.to_owned(), |all, (own, escape)| {
                metering::reserve(2 * (all.len() + escape.len() * all.matches(*own).count()));
                all.replace(*own, escape)
            })
            .into())
    });
    r.lenient("xmlconcat(xml, xml...) xml", |args, _| {
        let parts = Vec::from_iter(args.iter().filter_map(Datum::as_str));
        check_bytes(parts.iter().map(|own| own.len()).sum())?;
        Ok((!parts.is_empty()).then(|| xml::concat(&parts)).into())
    });
}

fn is_well_formed(args: &[Datum], as_document: bool) -> EvalResult {
    Ok(xml::check(text(args, 0)?, as_document).is_ok().into())
}
