//! The functions of the extension `unaccent`.

use crate::args::{oid, text};
use crate::unaccent::unaccent;
use datum::search::Lexizer;
use expr::Volatility;
use expr::registry::Registry;

pub(crate) fn register(r: &mut Registry) {
    r.volatility(Volatility::Stable);
    r.strict("unaccent(text) text", |args, _| Ok(unaccent(text(args, 0)?).into()));
    r.strict("unaccent(regdictionary, text) text", |args, call| {
        match crate::search::dictionary(oid(args, 0)?, call)? {
            Lexizer::Unaccent => Ok(unaccent(text(args, 1)?).into()),
            _ => Err(sql_error::SqlError::not_supported(
                "unaccent with a dictionary of another template",
            )),
        }
    });
    r.volatility(Volatility::Immutable);
}
