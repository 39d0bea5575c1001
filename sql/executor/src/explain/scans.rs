//! The leaves of a plan: reads of tables with their index conditions, and other sources of rows.

use super::calls;
use super::entry::{Columns, Entry, Relationship, Run};
use super::operators::{Described, Describer, shared};
use super::searches::{SearchDescriber, bitmap_index_scan};
use catalog::table::ROWS_INDEX;
use catalog::{IndexId, TableDescriptor};
use datum::keywords::quote_identifier;
use expr::Expr;
use expr::print::Printer;
use plan::physical::{Node, Read};
use plan::{
    Access, CteId, Field, KeyBound, KeyPart, KeyRange, PatternKind, Sample, TableFunctionCall,
    TableFunctionSource,
};
use sql_error::SqlResult;
use std::sync::Arc;

/// The name shown for the hidden key of a table without a primary key.
const ROW_ID: &str = "rowid";

impl Describer<'_> {
    /// `left`: the columns that the keys of a lookup join are computed from.
    pub fn read(&mut self, read: &Read, run: Run, left: &[Arc<str>]) -> Described {
        let Described { mut entry, columns } = self.table(read, left);
        if let Run::Measured(mut actual) = run {
            let ahead =
                self.profile.and_then(|profile| profile.of_direct(std::ptr::from_ref(read).addr()));
            actual.reads += ahead.unwrap_or_default().reads;
            entry.removed = Some(actual.reads.removed);
            entry.reads = Some(actual);
        }
        let columns = read.columns.iter().filter_map(|at| columns.get(*at).cloned()).collect();
        Described { entry, columns }
    }

    /// A read, with all columns of its table by ordinal.
    pub fn table(&mut self, read: &Read, left: &[Arc<str>]) -> Described {
        let table = &*read.table;
        let alias = self.unique_alias(read.alias.as_deref().unwrap_or(&table.name));
        // As in PostgreSQL, the conditions of a scan qualify only the columns of other relations.
        let own = table_columns(table, self.verbose.then_some(alias.as_str()));
        let printer = self.printer(left);
        let conditions = |range: &KeyRange| range_conditions(table, range, &own, printer);
        let on = target(&table.name, &alias);
        let entry = match &read.access {
            Access::Index { .. } if read.access.is_whole_table() => {
                Entry::titled("Seq Scan", format!("Seq Scan on {on}"))
            }
            Access::Index { range, covering } => {
                index_scan(table, range, *covering, &on).condition("Index Cond", &conditions(range))
            }
            Access::PkGet { key } => {
                let prefix = key.iter().cloned().map(KeyPart::Equal).collect();
                let range = KeyRange { prefix, ..KeyRange::all(ROWS_INDEX) };
                index_scan(table, &range, false, &on).condition("Index Cond", &conditions(&range))
            }
            Access::Union(ranges) if let [range] = &ranges[..] => {
                let index = bitmap_index_scan(table, range.index, &conditions(range));
                Entry::titled("Bitmap Heap Scan", format!("Bitmap Heap Scan on {on}"))
                    .child(Relationship::Outer, index)
            }
            Access::Union(ranges) => {
                let union = ranges.iter().fold(Entry::new("BitmapOr"), |union, range| {
                    let member = bitmap_index_scan(table, range.index, &conditions(range));
                    union.child(Relationship::Member, member)
                });
                Entry::titled("Bitmap Heap Scan", format!("Bitmap Heap Scan on {on}"))
                    .child(Relationship::Outer, union)
            }
            Access::Inverted(scan) => {
                SearchDescriber { describer: self, table, own: &own, left }.scan(&scan.search, &on)
            }
            Access::Nearest(scan) => {
                let operands =
                    shared(vec![self.printer(&own).print(&scan.key), printer.print(&scan.query)]);
                index_scan(table, &KeyRange::all(scan.index), false, &on)
                    .detail("Order By", self.printer(&operands).print(&scan.distance))
            }
            Access::Values(_) => Entry::new("Result"),
        };
        let mut entry =
            entry.identified("Relation Name", &table.name).identified("Alias", alias.as_str());
        entry.filters = self.terms(read.filter.as_ref(), &own);
        Described { entry, columns: table_columns(table, self.qualifies.then_some(alias.as_str())) }
    }

    pub fn sample(&mut self, input: &Arc<Node>, sample: &Sample) -> SqlResult<Described> {
        let Described { mut entry, columns } = self.node(input)?;
        if entry.node_type == "Seq Scan" {
            entry.node_type = "Sample Scan";
            entry.title = entry.title.replacen("Seq Scan", "Sample Scan", 1);
        }
        let printer = self.printer(&[]);
        let mut text = format!("bernoulli ({})", printer.print(&sample.percent));
        if let Some(seed) = &sample.seed {
            text.push_str(&format!(" REPEATABLE ({})", printer.print(seed)));
        }
        Ok(Described { entry: entry.detail("Sampling", text), columns })
    }

    pub fn system_table(&mut self, name: &str, fields: &[Field]) -> Described {
        self.source("Seq Scan", Some("Relation Name"), name, fields)
    }

    pub fn values(&mut self, rows: &[Vec<Expr>], fields: &[Field]) -> Described {
        match rows {
            [] => Described {
                entry: Entry::new("Result").detail("One-Time Filter", "false"),
                columns: fields.iter().map(|field| column(None, &field.name)).collect(),
            },
            [row] => {
                Described { entry: Entry::new("Result"), columns: shared(self.texts(row, &[])) }
            }
            _ => self.source("Values Scan", None, "*VALUES*", fields),
        }
    }

    pub fn functions(&mut self, functions: &[TableFunctionCall], fields: &[Field]) -> Described {
        let name = match functions.first().map(|function| &function.source) {
            Some(TableFunctionSource::Set(call)) => call.function.name(),
            Some(TableFunctionSource::Scalar(Expr::Call { func, .. })) => func.name(),
            _ => "*FUNCTION*",
        };
        let mut scan = self.source("Function Scan", Some("Function Name"), name, fields);
        if self.verbose {
            let printer = self.printer(&[]);
            let text = |function: &TableFunctionCall| match &function.source {
                TableFunctionSource::Set(call) => calls::set_call(call, printer),
                TableFunctionSource::Scalar(expr) => printer.print(expr),
            };
            let texts: Vec<String> = functions.iter().map(text).collect();
            scan.entry = scan.entry.detail("Function Call", texts.join(", "));
        }
        scan
    }

    pub fn with_ref(&mut self, id: CteId, name: &str, fields: &[Field]) -> Described {
        let node_type = if self.recursions.contains(&id) { "WorkTable Scan" } else { "CTE Scan" };
        self.with_names.insert(id, name.to_owned());
        self.source(node_type, Some("CTE Name"), name, fields)
    }

    /// A scan of something other than a stored table. `property`: what JSON calls its `name`.
    fn source(
        &mut self,
        node_type: &'static str,
        property: Option<&'static str>,
        name: &str,
        fields: &[Field],
    ) -> Described {
        let alias = fields.iter().find_map(|field| field.qualifier.as_deref());
        let alias = self.unique_alias(alias.unwrap_or(name));
        let qualifier = self.qualifies.then_some(alias.as_str());
        let columns = fields.iter().map(|field| column(qualifier, &field.name)).collect();
        let mut entry =
            Entry::titled(node_type, format!("{node_type} on {}", target(name, &alias)));
        if let Some(property) = property {
            entry = entry.identified(property, name);
        }
        Described { entry: entry.identified("Alias", alias), columns }
    }

    /// The second relation that is called `t` becomes `t_1`.
    fn unique_alias(&mut self, name: &str) -> String {
        let mut alias = name.to_owned();
        while self.aliases.contains_key(&alias) {
            let suffix = self.aliases.entry(name.to_owned()).or_default();
            *suffix += 1;
            alias = format!("{name}_{suffix}");
        }
        self.aliases.insert(alias.clone(), 0);
        alias
    }
}

/// The columns of `table` by ordinal, then the hidden row id.
pub(super) fn table_columns(table: &TableDescriptor, qualifier: Option<&str>) -> Columns {
    let names = table.columns.iter().map(|column| column.name.as_str());
    names.chain([ROW_ID]).map(|name| column(qualifier, name)).collect()
}

/// The ordinals of the columns in the keys of an index: its own, then those of the row key.
pub(super) fn key_ordinals(table: &TableDescriptor, index: IndexId) -> Vec<usize> {
    let mut ordinals =
        table.index_by_id(index).map(|index| table.index_ordinals(index)).unwrap_or_default();
    for ordinal in table.row_key_ordinals() {
        if !ordinals.contains(&ordinal) {
            ordinals.push(ordinal);
        }
    }
    ordinals.push(table.columns.len());
    ordinals
}

pub(super) fn index_name(table: &TableDescriptor, index: IndexId) -> String {
    table.index_by_id(index).map_or_else(|| ROW_ID.to_owned(), |index| index.name.clone())
}

fn column(qualifier: Option<&str>, name: &str) -> Arc<str> {
    let name = quote_identifier(name);
    match qualifier {
        Some(qualifier) => Arc::from(format!("{}.{name}", quote_identifier(qualifier))),
        None => Arc::from(name.into_owned()),
    }
}

/// `orders o`, or `orders` alone.
fn target(name: &str, alias: &str) -> String {
    if name == alias {
        quote_identifier(name).into_owned()
    } else {
        format!("{} {}", quote_identifier(name), quote_identifier(alias))
    }
}

fn index_scan(table: &TableDescriptor, range: &KeyRange, covering: bool, on: &str) -> Entry {
    let node_type = if covering { "Index Only Scan" } else { "Index Scan" };
    let index = index_name(table, range.index);
    let backward = if range.reverse { " Backward" } else { "" };
    let title = format!("{node_type}{backward} using {} on {on}", quote_identifier(&index));
    let entry = Entry::titled(node_type, title)
        .identified("Scan Direction", if range.reverse { "Backward" } else { "Forward" })
        .identified("Index Name", index);
    match range.shards_read(table) {
        1 => entry,
        shards => entry.detail("Shards", shards.to_string()),
    }
}

/// `own`: the table's columns by ordinal. `printer` prints the values of the keys.
fn range_conditions(
    table: &TableDescriptor,
    range: &KeyRange,
    own: &[Arc<str>],
    printer: Printer<'_>,
) -> Vec<String> {
    let expressions = table.index_by_id(range.index).map_or(&[][..], |index| &index.expressions);
    let name = |at: usize| match at.checked_sub(table.first_expression()) {
        Some(at) => expressions[at].sql.as_str(),
        None => &*own[at],
    };
    let keys: Vec<&str> = key_ordinals(table, range.index).into_iter().map(name).collect();
    let mut terms = Vec::new();
    for (part, key) in range.prefix.iter().zip(&keys) {
        terms.push(match part {
            KeyPart::Equal(value) => format!("({key} = {})", printer.print(value)),
            KeyPart::OneOf(values) => format!("({key} IN ({}))", printer.list(values)),
            KeyPart::AnyOf(array) => format!("({key} = ANY ({}))", printer.print(array)),
            KeyPart::IsNull => format!("({key} IS NULL)"),
            KeyPart::Skip(_) => continue,
        });
    }
    let rest = keys.get(range.prefix.len()..).unwrap_or_default();
    let Some(key) = rest.first() else { return terms };
    for bound in &range.bounds {
        terms.push(match bound {
            KeyBound::Compare(op, value) => {
                format!("({key} {} {})", op.symbol(), printer.print(value))
            }
            KeyBound::Row(op, values) => {
                let row = rest[..values.len().min(rest.len())].join(", ");
                format!("(ROW({row}) {} ROW({}))", op.symbol(), printer.list(values))
            }
            KeyBound::Prefix(kind, pattern) => {
                let op = match kind {
                    PatternKind::Like => "~~",
                    PatternKind::Regex => "~",
                    PatternKind::Literal => "^@",
                };
                format!("({key} {op} {})", printer.print(pattern))
            }
            KeyBound::NotNull => format!("({key} IS NOT NULL)"),
        });
    }
    terms
}
