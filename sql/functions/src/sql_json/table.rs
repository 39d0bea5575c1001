//! The rows of JSON_TABLE, before its columns are computed.
//!
//! A row has the current item of each path and that item's number, followed by the values of PASSING. A nested path
//! is left-joined to its parent, and sibling paths follow each other:
//!
//! ```text
//! '$[*]' with NESTED '$.a[*]' and NESTED '$.b[*]', over [{"a": [7, 8], "b": [9]}, {}]
//!
//! {"a": ..}  1     7     1       NULL  NULL
//! {"a": ..}  1     8     2       NULL  NULL
//! {"a": ..}  1     NULL  NULL    9     1
//! {}         2     NULL  NULL    NULL  NULL
//! ```

use super::query::Variables;
use crate::args::{boolean, int4, jsonb, jsonpath};
use crate::rows::check_rows;
use datum::{Datum, Jsonb};
use expr::limits::check_bytes;
use expr::sql_json::table_call::{DOCUMENT, PATHS, RAISES_ERRORS};
use expr::work::STEP;
use expr::{Invocation, Result};

pub(super) fn rows(args: &[Datum], call: &Invocation<'_>) -> Result<Vec<Vec<Datum>>> {
    let width = 2 * (1 + descendants(args, 0)?);
    if args[DOCUMENT].is_null() {
        return Ok(Vec::new());
    }
    let variables = Variables::of(args, PATHS + width, call)?;
    let mut row = vec![Datum::Null; width];
    row.extend(args.iter().skip(PATHS + width + 1).step_by(2).cloned());
    let mut scan =
        Scan { args, call: *call, variables: &variables, row, rows: Vec::new(), bytes: 0 };
    scan.path(0, jsonb(args, DOCUMENT)?)?;
    Ok(scan.rows)
}

fn descendants(args: &[Datum], path: usize) -> Result<usize> {
    Ok(int4(args, PATHS + 2 * path + 1)?.unsigned_abs() as usize)
}

struct Scan<'a> {
    args: &'a [Datum],
    call: Invocation<'a>,
    variables: &'a Variables<'a>,
    row: Vec<Datum>,
    rows: Vec<Vec<Datum>>,
    /// Of the rows and the items in them. Rows share their items.
    bytes: usize,
}

impl Scan<'_> {
    /// Adds the rows of the path with this number, and of those nested in it.
    fn path(&mut self, number: usize, document: &Jsonb) -> Result<()> {
        let path = jsonpath(self.args, PATHS + 2 * number)?;
        let items = match self.variables.query(document, path, &self.call).try_items(false)? {
            Ok(items) => items,
            Err(error) if boolean(self.args, RAISES_ERRORS)? => return Err(error),
            Err(_) => Vec::new(),
        };
        let last = number + descendants(self.args, number)?;
        for (at, ordinality) in (0..items.len()).zip(1..) {
            self.bytes += items[at].size_bytes();
            self.row[2 * number] = items[at].clone();
            self.row[2 * number + 1] = Datum::Int4(ordinality);
            let (rows_before, mut child) = (self.rows.len(), number + 1);
            while child <= last {
                self.path(child, jsonb(&items, at)?)?;
                child += 1 + descendants(self.args, child)?;
            }
            if self.rows.len() == rows_before {
                self.bytes += size_of_val(self.row.as_slice());
                check_bytes(self.bytes)?;
                check_rows(self.rows.len() + 1)?;
                self.call.ctx.charge(self.row.len() * STEP)?;
                self.rows.push(self.row.clone());
            }
        }
        self.row[2 * number..2 * number + 2].fill(Datum::Null);
        Ok(())
    }
}
