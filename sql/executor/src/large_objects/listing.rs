//! The rows that large objects have in system catalogs. They are read a page at a time, as those of a table are.

use crate::execution::ExecContext;
use catalog::acl::PUBLIC;
use catalog::builtin::{BOOTSTRAP_ROLE, class, roles};
use catalog::large_objects::{Metadata, Part, Storage, address};
use catalog::{Oid, VirtualTable};
use core_domain::{Feature, Key, Span, Value};
use datum::Datum;
use large_objects::Scan;
use sql_base::Row;
use sql_error::SqlResult;
use std::collections::{BTreeSet, VecDeque};
use system_tables::{Sought, acl_array};

pub(crate) struct Listing {
    kind: Kind,
    /// What is left to read, each with its database.
    scans: VecDeque<(Oid, Scan)>,
}

#[derive(Clone, Copy)]
enum Kind {
    Pages,
    Metadata,
    Comments,
    Dependencies,
}

impl Listing {
    /// `None` if `table` shows no large objects.
    pub fn new(table: &VirtualTable, sought: Option<&Sought>, ctx: &ExecContext) -> Option<Self> {
        let own = ctx.catalog.database(ctx.database)?;
        let (kind, part) = match table.name {
            _ if !ctx.host.has_feature(Feature::LargeValues) => return None,
            "pg_largeobject" => (Kind::Pages, Part::Pages),
            "pg_largeobject_metadata" => (Kind::Metadata, Part::Metadata),
            "pg_description" if own.large_objects.has_comments => (Kind::Comments, Part::Comment),
            "pg_shdepend" => (Kind::Dependencies, Part::Metadata),
            _ => return None,
        };
        let spans: Vec<(Oid, Span)> = match (kind, sought) {
            (Kind::Dependencies, _) => ctx
                .catalog
                .databases()
                .map(|own| (own.oid, Storage::of(own).of_all(part)))
                .collect(),
            (_, Some(sought)) => {
                let span = |oid: &Oid| (own.oid, Storage::of(own).of_objects(part, *oid..=*oid));
                sought.oids().iter().map(span).collect()
            }
            (_, None) => vec![(own.oid, Storage::of(own).of_all(part))],
        };
        if ctx.calls_routines {
            // The statement must not meet the objects that it creates.
            ctx.txn.pin_statement();
        }
        let scan = |(database, span)| (database, Scan::new(span, ctx.read_at));
        Some(Self { kind, scans: spans.into_iter().map(scan).collect() })
    }

    /// Some rows, each with all columns. `None` at the end.
    pub async fn next(&mut self, ctx: &ExecContext) -> SqlResult<Option<Vec<Row>>> {
        while let Some((database, scan)) = self.scans.front_mut() {
            ctx.check_cancel()?;
            let Some(page) = scan.next(&*ctx.txn).await? else {
                self.scans.pop_front();
                continue;
            };
            let mut rows = Vec::with_capacity(page.len());
            for (key, value) in &page {
                self.kind.add_rows(*database, (key, value), ctx, &mut rows)?;
            }
            if !rows.is_empty() {
                return Ok(Some(rows));
            }
        }
        Ok(None)
    }
}

impl Kind {
    fn add_rows(
        self,
        database: Oid,
        (key, value): (&Key, &Value),
        ctx: &ExecContext,
        rows: &mut Vec<Row>,
    ) -> SqlResult<()> {
        let (oid, page) = address(key);
        let (id, class) = (Datum::Oid(oid), Datum::Oid(class::LARGE_OBJECT));
        match self {
            Self::Pages => {
                rows.push(vec![id, Datum::Int4(page.cast_signed()), Datum::bytea(&value[..])])
            }
            Self::Comments => rows.push(vec![
                id,
                class,
                Datum::Int4(0),
                Datum::text(String::from_utf8_lossy(value)),
            ]),
            Self::Metadata => {
                let Metadata { owner, acl, .. } = Metadata::decode(oid, value)?;
                let acl = acl.map_or(Datum::Null, |acl| acl_array(&acl, &ctx.catalog));
                rows.push(vec![id, Datum::Oid(owner), acl]);
            }
            Self::Dependencies => {
                for (how, role) in dependencies(&Metadata::decode(oid, value)?) {
                    let object = [Datum::Oid(database), class.clone(), id.clone(), Datum::Int4(0)];
                    let on = [Datum::Oid(class::AUTHID), Datum::Oid(role), Datum::text(how)];
                    rows.push(object.into_iter().chain(on).collect());
                }
            }
        }
        Ok(())
    }
}

/// `deptype` and role.
fn dependencies(object: &Metadata) -> BTreeSet<(&'static str, Oid)> {
    let named =
        object.acl.iter().flat_map(|acl| acl.items()).flat_map(|own| [own.grantee, own.grantor]);
    let others = named.filter(|role| *role != object.owner).map(|role| ("a", role));
    let can_be_dropped =
        |role| role != PUBLIC && role != BOOTSTRAP_ROLE && !roles::is_predefined(role);
    others.chain([("o", object.owner)]).filter(|(_, role)| can_be_dropped(*role)).collect()
}
