//! The work of a change does not grow with the catalog, and what is kept up to date agrees with what is built anew.

use crate::fixture::{Fixture, check, column, foreign_key, index, key, table};
use catalog::{Catalog, ObjectKey, Oid, difference, persistence};
use datum::{Datum, SqlType};
use schema_changes::table::column::{add_column, drop_column, rename_column};
use schema_changes::table::{create_index, create_table, rename_relation};
use schema_changes::{
    AutoIncrement, CatalogChange, DropBehavior, NewColumn, NewPartitionKey, NewTable, removal,
    respell, temporary,
};
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use syntax::schema::{PartitionBound, PartitionStrategy, RangeValue};

const SMALL: i32 = 100;
const LARGE: i32 = 1500;

thread_local! {
    static ALLOCATED_BYTES: Cell<usize> = const { Cell::new(0) };
}

struct CountingAllocator;

// SAFETY: it passes every call on to `System`, and the counter needs no allocation.
#[allow(unsafe_code)]
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATED_BYTES.set(ALLOCATED_BYTES.get() + layout.size());
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

#[derive(Debug)]
struct Work {
    bytes: usize,
    definitions_bound: usize,
}

/// Takes the steps of a statement, and keeps the new catalog in memory only.
fn apply(
    f: &mut Fixture,
    renames: bool,
    statement: impl FnOnce(&mut CatalogChange) -> catalog::Result<()>,
) -> Work {
    let (bytes_before, bound) = (ALLOCATED_BYTES.get(), Cell::new(0));
    let binds = |_: catalog::definitions::Definition<'_>, _: &Catalog| {
        bound.set(bound.get() + 1);
        true
    };
    let mut change = f.start();
    statement(&mut change).unwrap();
    respell::respell_definitions(&mut change, &f.catalog, renames, |_, _| None, binds).unwrap();
    change.link_types().unwrap();
    temporary::check_persistence(&change).unwrap();
    f.catalog = change.finish().catalog;
    Work { bytes: ALLOCATED_BYTES.get() - bytes_before, definitions_bound: bound.get() }
}

fn create(f: &mut Fixture, new: NewTable) -> Work {
    apply(f, false, |change| create_table(change, new).map(drop))
}

fn keyed(name: &str) -> NewTable {
    let columns = vec![column("id", SqlType::Int4), column("amount", SqlType::Int4)];
    NewTable { primary_key: Some(key(&["id"])), ..table(name, columns) }
}

fn with_constraints(number: i32, referenced: Oid) -> NewTable {
    let mut new = keyed(&format!("t{number}"));
    new.columns[0] = NewColumn { auto: Some(AutoIncrement::Serial), ..column("id", SqlType::Int4) };
    new.checks.push(check("amount > 0", &["amount"]));
    new.foreign_keys.push(foreign_key(&["amount"], referenced));
    new
}

fn with_parent(strategy: PartitionStrategy) -> (Fixture, Oid) {
    let mut f = Fixture::new();
    let parts = index(0, &["id"]).columns;
    let key = NewPartitionKey { strategy, parts };
    create(&mut f, NewTable { partition_key: Some(key), ..keyed("parent") });
    let parent = f.oid("parent");
    (f, parent)
}

fn partition(name: &str, parent: Oid, bound: PartitionBound) -> NewTable {
    let id = NewColumn { not_null: true, ..column("id", SqlType::Int4) };
    let columns = vec![id, column("amount", SqlType::Int4)];
    NewTable { partition_of: Some((parent, bound)), ..table(name, columns) }
}

fn bound(strategy: PartitionStrategy, keys: std::ops::Range<i32>) -> PartitionBound {
    let end = |key| vec![RangeValue::Value(Datum::Int4(key))];
    match strategy {
        PartitionStrategy::List => PartitionBound::List(keys.map(Datum::Int4).collect()),
        _ => PartitionBound::Range { from: end(keys.start), to: end(keys.end) },
    }
}

/// `work` gives the work of some statements in a catalog that has grown to the given size.
fn assert_flat(mut work: impl FnMut(std::ops::Range<i32>) -> Vec<Work>) {
    for (at, (small, large)) in work(0..SMALL).iter().zip(work(SMALL..LARGE)).enumerate() {
        assert!(large.bytes < 2 * small.bytes, "statement {at}: {small:?}, then {large:?}");
        assert_eq!(large.definitions_bound, small.definitions_bound, "statement {at}");
    }
}

#[test]
fn a_change_of_a_table_takes_the_same_work_among_many_tables() {
    let mut f = Fixture::new();
    create(&mut f, keyed("users"));
    let users = f.oid("users");
    assert_flat(|numbers| {
        let f = &mut f;
        numbers.for_each(|number| _ = create(f, with_constraints(number, users)));
        let created = create(f, with_constraints(-1, users));
        let (oid, key) = (f.oid("t-1"), f.oid("t-1_pkey"));
        let renamed = apply(f, true, |c| rename_column(c, oid, "amount", "total"));
        assert!(renamed.definitions_bound > 0, "its own check names the column");
        vec![
            created,
            renamed,
            apply(f, false, |c| create_index(c, index(oid, &["total"])).map(drop)),
            apply(f, false, |c| add_column(c, oid, column("note", SqlType::Text)).map(drop)),
            apply(f, false, |c| drop_column(c, oid, "note", false, DropBehavior::Restrict)),
            apply(f, true, |c| rename_relation(c, key, "renamed_key")),
            apply(f, false, |c| removal::drop_relations(c, &[oid], DropBehavior::Restrict)),
        ]
    });
}

#[test]
fn a_change_of_a_partition_takes_the_same_work_among_many_partitions() {
    for strategy in [PartitionStrategy::Range, PartitionStrategy::List] {
        let (mut f, parent) = with_parent(strategy);
        create(&mut f, partition("other", parent, PartitionBound::Default));
        let numbered = |n: i32| partition(&format!("p{n}"), parent, bound(strategy, n..n + 1));
        assert_flat(|numbers| {
            numbers.for_each(|number| _ = create(&mut f, numbered(number)));
            let created = create(&mut f, numbered(-1));
            let oid = f.oid("p-1");
            vec![
                created,
                apply(&mut f, false, |c| {
                    removal::drop_relations(c, &[oid], DropBehavior::Restrict)
                }),
            ]
        });
    }
}

#[test]
fn rows_are_routed_and_differences_listed_as_partitions_come_and_go() {
    const KEYS: i32 = 900;
    let mut state = 1_u32;
    let mut random = |below: i32| {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        (state >> 8) as i32 % below
    };
    for strategy in [PartitionStrategy::Range, PartitionStrategy::List] {
        let (mut f, parent) = with_parent(strategy);
        let mut owners: BTreeMap<i32, Oid> = BTreeMap::new();
        for step in 0..1000 {
            let (before, start, name) = (f.catalog.clone(), random(KEYS), format!("p{step}"));
            let keys = start..start + 1 + random(3);
            let new = partition(&name, parent, bound(strategy, keys.clone()));
            let changed = if let Some((_, &oid)) = owners.range(keys.clone()).next() {
                let error = f.refuse(|c| create_table(c, new));
                let overlapped =
                    format!("overlap partition \"{}\"", before.table(oid).unwrap().name);
                assert!(error.message.ends_with(&overlapped), "{error:?}");
                if random(3) > 0 {
                    continue;
                }
                apply(&mut f, false, |c| {
                    removal::drop_relations(c, &[oid], DropBehavior::Restrict)
                });
                owners.retain(|_, owner| *owner != oid);
                oid
            } else {
                create(&mut f, new);
                owners.extend(keys.map(|key| (key, f.oid(&name))));
                f.oid(&name)
            };
            let listed: BTreeSet<_> = difference::changed_objects(&before, &f.catalog).collect();
            assert_eq!(listed, [parent, changed].map(ObjectKey::Table).into());
        }
        let loaded = Catalog::load(persistence::snapshot(&f.catalog)).unwrap().unwrap();
        assert!(loaded == *f.catalog, "the look-ups differ from those of a loaded catalog");
        for catalog in [&loaded, &*f.catalog] {
            let map = catalog.partition_map(parent).unwrap();
            for key in -1..KEYS + 5 {
                assert_eq!(map.route(&[Datum::Int4(key)]), owners.get(&key).copied(), "key {key}");
            }
        }
    }
}
