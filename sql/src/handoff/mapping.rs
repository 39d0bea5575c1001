//! Finds where the rows belong that were written for one storage, and converts them.
//!
//! ```text
//! storage 7 (id int4, n int4) ─rewritten─▶ 9 (id int8, n int4) ─rewritten─▶ 12 (id int8, n numeric, tag uuid)
//! (1, 5)                                   (1, 5)                           (1, 5.0, unknown)
//! ```
//!
//! Columns are matched by their ids, and each rewrite on the way applies its assignment casts. A column that the writer did
//! not know has no value yet: the caller takes that from the stored row, or from the column's default.

use super::locks::lock_in;
use super::record::{RECORDED_BYTES_MAX, read_former};
use catalog::conflict::former::{FormerColumn, FormerStorage, StorageEnd};
use catalog::rows::{RowView, Slot, decode_missing};
use catalog::{Catalog, ColumnId, TableDescriptor};
use core_domain::{Key, KvLocks, KvReads, LockMode, ReadAt, TableId, Timestamp, Value};
use datum::{ColumnType, Datum, TypeContext, codec};
use executor::execution::ExecContext;
use executor::table_code::TableCode;
use expr::{BoundCast, CoercionContext, Volatility};
use session::Server;
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;

/// What has become of one storage.
pub(super) struct Mapping {
    /// Also after a TRUNCATE, because a person may still want the row there.
    pub target: Option<Target>,
    /// Why no merge writes its rows.
    pub obstacle: Option<Obstacle>,
    /// `None` if the storage is in use, or nothing is recorded of it.
    pub layout: Option<Layout>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Obstacle {
    Dropped,
    Truncated,
    Recomputed,
    Unrecorded,
}

/// The table that has the rows now.
pub(super) struct Target {
    pub code: Arc<TableCode>,
    /// `None` if it still has the same storage.
    conversion: Option<Conversion>,
}

struct Conversion {
    /// By ordinal. `None` for a column that has no value yet.
    sources: Vec<Option<Source>>,
    /// The commit of the last rewrite. No copied row has a later version.
    rewritten_at: Timestamp,
}

#[derive(Clone)]
struct Source {
    origin: Origin,
    casts: Vec<Arc<BoundCast>>,
}

#[derive(Clone)]
enum Origin {
    Stored(FormerColumn, ColumnType),
    /// The column was added later, with a constant default.
    Constant(Datum),
}

/// The columns of a former storage, each with the type that reads it, if that still exists.
pub(super) struct Layout {
    /// The table's name at that time.
    pub name: String,
    columns: Vec<(FormerColumn, Option<ColumnType>)>,
}

/// The type of each column of one storage, and how a written row gives its value.
type Sources = BTreeMap<ColumnId, (Option<ColumnType>, Option<Source>)>;

/// The table that has or had the storage `id`.
pub(super) async fn table_of(
    kv: &dyn KvReads,
    id: TableId,
    at: ReadAt,
    catalog: &Catalog,
) -> SqlResult<Option<Arc<TableDescriptor>>> {
    if let Some(table) = catalog.table_by_storage(id) {
        return Ok(Some(table.clone()));
    }
    let former = read_former(kv.get(&FormerStorage::key(id), at).await?.as_deref())?;
    Ok(former.and_then(|former| catalog.table(former.table).cloned()))
}

impl Mapping {
    /// The transaction must hold the table that [`table_of`] finds, and `catalog` must be the one under that lock.
    pub async fn load(
        kv: &dyn KvLocks,
        id: TableId,
        catalog: &Catalog,
        server: &Server,
    ) -> SqlResult<Self> {
        let mut mapping = Self { target: None, obstacle: None, layout: None };
        let (mut id, mut rewritten_at) = (id, Timestamp::ZERO);
        let mut sources: Option<Sources> = None;
        let table = loop {
            if let Some(table) = catalog.table_by_storage(id) {
                break table;
            }
            // Only a lock tells when the record was committed.
            let (stored, committed_at) =
                lock_in(kv, &FormerStorage::key(id), LockMode::KeyShare).await?;
            let Some(former) = read_former(stored.as_deref())? else {
                return Ok(mapping.blocked(Obstacle::Unrecorded));
            };
            if mapping.layout.is_some() {
                sources = sources.and_then(|known| advance(&known, &former.columns, catalog));
            } else {
                let layout = Layout::of(&former, catalog);
                sources = Some(layout.sources());
                mapping.layout = Some(layout);
            }
            rewritten_at = committed_at;
            id = match former.end {
                _ if catalog.table(former.table).is_none() => {
                    return Ok(mapping.blocked(Obstacle::Dropped));
                }
                StorageEnd::Rewritten(next) => next,
                StorageEnd::Truncated(next) => {
                    mapping.obstacle = Some(Obstacle::Truncated);
                    next
                }
                StorageEnd::Dropped => return Ok(mapping.blocked(Obstacle::Dropped)),
                StorageEnd::Recomputed => return Ok(mapping.blocked(Obstacle::Recomputed)),
                StorageEnd::Released => return Ok(mapping.blocked(Obstacle::Unrecorded)),
            };
        };
        let mut conversion = None;
        if mapping.layout.is_some() {
            conversion =
                sources.and_then(|known| Conversion::new(&known, table, rewritten_at, catalog));
            if conversion.is_none() {
                return Ok(mapping.blocked(Obstacle::Recomputed));
            }
        }
        let code = server.shared.codes.get(table, catalog)?;
        Ok(Self { target: Some(Target { code, conversion }), ..mapping })
    }

    /// The first obstacle on the way counts.
    fn blocked(self, obstacle: Obstacle) -> Self {
        Self { obstacle: self.obstacle.or(Some(obstacle)), ..self }
    }

    /// Where a merge writes its rows.
    pub fn merges_into(&self) -> Option<&Target> {
        self.target.as_ref().filter(|_| self.obstacle.is_none())
    }
}

impl Obstacle {
    pub fn reason(self) -> &'static str {
        match self {
            Self::Dropped => "the table was dropped",
            Self::Truncated => "the table was truncated",
            Self::Recomputed => "the table was rewritten in a way that no assignment cast repeats",
            Self::Unrecorded => "the table was dropped, truncated or rewritten",
        }
    }
}

impl Target {
    /// `None` unless the rows are converted.
    pub fn rewritten_at(&self) -> Option<Timestamp> {
        self.conversion.as_ref().map(|conversion| conversion.rewritten_at)
    }

    /// The ordinals of the columns whose values a converted row does not tell.
    pub fn unknown(&self) -> Vec<usize> {
        self.ordinals(|source| source.is_none_or(|own| matches!(own.origin, Origin::Constant(_))))
    }

    /// The ordinals of the columns that were added to its own storage after `row` was written.
    ///
    /// # Errors
    /// The row is damaged.
    pub fn absent(&self, row: Option<&Value>) -> SqlResult<Vec<usize>> {
        let Some(row) = row else { return Ok(Vec::new()) };
        let view = RowView::new(row)?;
        let is_absent = |slot: usize| matches!(view.slot(slot), Ok(Slot::Absent));
        if self.conversion.is_none() {
            let all = 0..self.code.width();
            return Ok(all.filter(|at| is_absent(self.code.slot(*at))).collect());
        }
        Ok(self.ordinals(|source| match source.map(|own| &own.origin) {
            Some(Origin::Stored(column, _)) => is_absent(slot_of(column)),
            Some(Origin::Constant(_)) | None => false,
        }))
    }

    /// The ordinals of the columns that a converted row leaves NULL.
    pub fn unset(&self) -> Vec<usize> {
        self.ordinals(|source| source.is_none())
    }

    fn ordinals(&self, is_wanted: impl Fn(Option<&Source>) -> bool) -> Vec<usize> {
        let sources = self.conversion.iter().flat_map(|conversion| &conversion.sources);
        sources.enumerate().filter(|(_, own)| is_wanted(own.as_ref())).map(|(at, _)| at).collect()
    }

    /// A written row with the table's present columns.
    ///
    /// # Errors
    /// A value does not fit its column's new type. The message has no value, because other tables' conflicts show it too.
    pub fn decode(&self, value: Option<&Value>, ctx: &ExecContext) -> SqlResult<Option<Row>> {
        let Some(value) = value else { return Ok(None) };
        let Some(conversion) = &self.conversion else {
            return self.code.decode_all(value).map(Some);
        };
        let (view, mut row) = (RowView::new(value)?, Row::new());
        for (source, column) in conversion.sources.iter().zip(&self.code.table.columns) {
            let value = source.as_ref().map_or(Ok(Datum::Null), |own| own.value(&view, ctx));
            row.push(value.map_err(|error| {
                let message = format!(
                    "a value cannot be converted for column \"{}\" of type {}",
                    column.name, column.ty
                );
                SqlError::new(&error.sqlstate, message)
            })?);
        }
        if self.code.encoder.encode(&row).len() > RECORDED_BYTES_MAX {
            return Err(SqlError::new(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                "the converted row is too large",
            ));
        }
        Ok(Some(row))
    }

    /// The present key of `row`, which was written under `key`.
    ///
    /// # Errors
    /// The key cannot be made of the converted values.
    pub fn key(&self, key: &Key, row: Option<&Row>) -> SqlResult<Key> {
        match row {
            _ if self.conversion.is_none() => Ok(key.clone()),
            Some(row) => self.code.row_keys.of_row(row),
            None => Err(SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "the deleted row is not known",
            )),
        }
    }
}

impl Conversion {
    /// `None` if a column has no suitable cast, or a key column no value.
    fn new(
        sources: &Sources,
        table: &TableDescriptor,
        rewritten_at: Timestamp,
        catalog: &Catalog,
    ) -> Option<Self> {
        let columns: Vec<_> = table.columns.iter().map(FormerColumn::of).collect();
        let (sources, key) = (advance(sources, &columns, catalog)?, table.row_key_ordinals());
        let mut sources: Vec<_> = sources.into_values().map(|(_, source)| source).collect();
        for (at, column) in table.columns.iter().enumerate() {
            // The rewrite has computed it again, perhaps by another expression.
            if column.generated.is_some() && !key.contains(&at) {
                sources[at] = None;
            }
        }
        let has_key = !key.is_empty() && key.iter().all(|at| sources[*at].is_some());
        has_key.then_some(Self { sources, rewritten_at })
    }
}

/// The sources of the next storage, which has `columns`. `None` if one of them has no suitable cast.
fn advance(sources: &Sources, columns: &[FormerColumn], catalog: &Catalog) -> Option<Sources> {
    let mut next = Sources::new();
    for column in columns {
        let ty = column.column_type(catalog)?;
        let source = match (sources.get(&column.id), &column.missing) {
            (Some((old, source)), _) => {
                let (old, mut source) = (old.as_ref()?, source.clone());
                if let Some(source) = source.as_mut().filter(|_| *old != ty) {
                    let cast = BoundCast::find(old, &ty, CoercionContext::Assignment);
                    // Any other cast has followed the settings of the session that altered the table.
                    let cast = cast.filter(|cast| cast.volatility() == Volatility::Immutable)?;
                    source.casts.push(Arc::new(cast));
                }
                source
            }
            (None, Some(missing)) => {
                let origin = Origin::Constant(decode_missing(missing, &ty).ok()?);
                Some(Source { origin, casts: Vec::new() })
            }
            (None, None) => None,
        };
        next.insert(column.id, (Some(ty), source));
    }
    Some(next)
}

impl Source {
    fn value(&self, view: &RowView<'_>, ctx: &ExecContext) -> SqlResult<Datum> {
        let value = match &self.origin {
            Origin::Stored(column, ty) => read(view, column, ty)?,
            Origin::Constant(value) => value.clone(),
        };
        let eval = ctx.eval();
        self.casts.iter().try_fold(value, |value, cast| cast.apply(value, &eval))
    }
}

impl Layout {
    fn of(former: &FormerStorage, catalog: &Catalog) -> Self {
        let typed = |column: &FormerColumn| (column.clone(), column.column_type(catalog));
        Self { name: former.name.clone(), columns: former.columns.iter().map(typed).collect() }
    }

    fn sources(&self) -> Sources {
        let source = |(column, ty): &(FormerColumn, Option<ColumnType>)| {
            let origin = ty.clone().map(|ty| Origin::Stored(column.clone(), ty));
            (column.id, (ty.clone(), origin.map(|origin| Source { origin, casts: Vec::new() })))
        };
        self.columns.iter().map(source).collect()
    }

    /// `id=7 name=carp`. A value whose type is gone is shown as its stored bytes.
    pub fn text(&self, value: &[u8]) -> String {
        let Ok(view) = RowView::new(value) else { return hex(value) };
        let types = TypeContext::default();
        let shown = |(column, ty): &(FormerColumn, Option<ColumnType>)| {
            let typed = ty.as_ref().and_then(|ty| Some((read(&view, column, ty).ok()?, ty)));
            let text = match (typed, view.slot(slot_of(column))) {
                (Some((value, ty)), _) if !value.is_null() => {
                    datum::text::to_string(&value, &ty.ty, &types)
                }
                (_, Ok(Slot::Payload(bytes))) => hex(bytes),
                _ => "null".to_owned(),
            };
            format!("{}={text}", column.name)
        };
        self.columns.iter().map(shown).collect::<Vec<_>>().join(" ")
    }
}

fn read(view: &RowView<'_>, column: &FormerColumn, ty: &ColumnType) -> SqlResult<Datum> {
    match view.slot(slot_of(column))? {
        Slot::Absent => {
            column.missing.as_ref().map_or(Ok(Datum::Null), |own| decode_missing(own, ty))
        }
        Slot::Null => Ok(Datum::Null),
        Slot::Payload(bytes) => codec::read_datum(&ty.ty, bytes)
            .map_err(|error| SqlError::corrupt_catalog(format_args!("row: {error}"))),
        Slot::External(_) => Err(SqlError::new(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "a large value went with its storage",
        )),
    }
}

fn slot_of(column: &FormerColumn) -> usize {
    usize::from(column.id.0) - 1
}

/// As `bytea` is shown.
pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold("\\x".to_owned(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}
