//! The application's trace, as sqlcommenter passes it: `SELECT 1 /*traceparent='00-<trace>-<span>-01'*/`.

/// A W3C `traceparent` (Trace Context, section 3.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceParent {
    pub trace_id: u128,
    pub span_id: u64,
    /// The application records this trace.
    pub is_sampled: bool,
}

impl TraceParent {
    /// Looks in the comments before and after the statements of `sql`.
    pub fn of_sql(sql: &str) -> Option<Self> {
        let mut sql = sql.trim_matches(|c: char| c.is_ascii_whitespace() || c == ';');
        while let Some((comment, rest)) =
            sql.strip_prefix("/*").and_then(|sql| sql.split_once("*/"))
        {
            if let Some(parent) = Self::of_comment(comment) {
                return Some(parent);
            }
            sql = rest.trim_start();
        }
        while let Some((rest, comment)) =
            sql.strip_suffix("*/").and_then(|sql| sql.rsplit_once("/*"))
        {
            if let Some(parent) = Self::of_comment(comment) {
                return Some(parent);
            }
            sql = rest.trim_end();
        }
        None
    }

    fn of_comment(comment: &str) -> Option<Self> {
        let (_, value) = comment.split_once("traceparent")?;
        let value = value.strip_prefix(['=', ':'])?.trim_start_matches('\'');
        let mut fields = value.split(|c: char| !c.is_ascii_hexdigit());
        let mut field = |digits: usize| {
            u128::from_str_radix(fields.next().filter(|field| field.len() == digits)?, 16).ok()
        };
        let (version, trace_id, span_id, flags) = (field(2)?, field(32)?, field(16)?, field(2)?);
        let parent = Self { trace_id, span_id: span_id as u64, is_sampled: flags & 1 == 1 };
        (version != 0xff && trace_id != 0 && span_id != 0).then_some(parent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALUE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    #[test]
    fn the_parent_is_found_in_leading_and_trailing_comments_only() {
        let expected = TraceParent {
            trace_id: 0x0af7_6519_16cd_43dd_8448_eb21_1c80_319c,
            span_id: 0xb7ad_6b71_6920_3331,
            is_sampled: true,
        };
        for (sql, is_found) in [
            ("SELECT 1 /*action='x',traceparent='%'*/;", true),
            ("SELECT 1; /*traceparent='%'*/ /* more */\n", true),
            (" /* hint */ /*traceparent:%,app:y*/ SELECT 1", true),
            ("SELECT '/*traceparent=%*/'", false),
            ("SELECT 1 /*traceparent='%0'*/", false),
            ("SELECT 1 /*traceparent='00-é'*/", false),
            ("*/", false),
        ] {
            let found = TraceParent::of_sql(&sql.replace('%', VALUE));
            assert_eq!(found, is_found.then_some(expected), "{sql}");
        }
        let unsampled = format!("/*traceparent='{}0'*/", &VALUE[..VALUE.len() - 1]);
        assert!(!TraceParent::of_sql(&unsampled).unwrap().is_sampled);
    }
}
