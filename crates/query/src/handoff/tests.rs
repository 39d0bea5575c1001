//! The store of hints on an engine in memory, without a cluster.

use super::held_hints::COMPARED_DOTS_MAX;
use super::overlay::{DiskOverlay, EXAMINED_KEYS_MAX};
use super::store::{HintStore, LOSS_INCARNATION_STEP, PAGE_HINTS_MAX, Served};
use core_domain::token::Dot;
use core_domain::{
    DotSet, Hint, HintChange, Key, KvError, NodeId, Origin, Overlay, PageBuilder, ScanOptions,
    Seen, Span, SpansPage, TableId, Timestamp, Value,
};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use storage::CrashEngine;
use transactions::{HintBatch, HintDisk};

const TABLE: TableId = TableId { group: 1, number: 7 };
const HERE: Origin = (NodeId(1), 1);
const WRITER: Origin = (NodeId(3), 1);

fn key(row: u32) -> Key {
    Key::index_prefix(TABLE, row)
}

fn value(number: u64) -> Value {
    Value::from(number.to_string())
}

fn change(row: u32, number: Option<u64>) -> HintChange {
    HintChange { key: key(row), value: number.map(value), seen: None }
}

fn dot(counter: u64) -> Dot {
    Dot::new(WRITER, counter)
}

/// Each hint writes its counter to row 1.
fn hints(counters: RangeInclusive<u64>) -> Vec<Hint> {
    let hint = |counter| {
        let changes = vec![change(1, Some(counter))];
        Hint { dot: dot(counter), written_ms: counter, after: Vec::new(), changes }
    };
    counters.map(hint).collect()
}

fn empty_disk() -> HintDisk {
    HintDisk(Arc::new(CrashEngine::new()))
}

fn store_of(counters: RangeInclusive<u64>) -> (HintDisk, HintStore) {
    let disk = empty_disk();
    let store = HintStore::open(disk.clone(), HERE).unwrap();
    store.keep(hints(counters)).unwrap();
    (disk, store)
}

fn row_of(overlay: &DiskOverlay) -> Option<Value> {
    overlay.get(&key(1)).unwrap().flatten()
}

fn row_at(store: &HintStore, at: u64) -> Option<Value> {
    row_of(&store.overlay_at(Timestamp(at))?)
}

fn drained(store: &HintStore, counter: u64, at: u64) {
    store.state.lock().note_drained(dot(counter), Timestamp(at));
}

fn waiting(store: &HintStore) -> DotSet {
    store.state.lock().waiting()
}

/// The replicas serve `closed`.
fn forget(store: &HintStore, closed: u64) {
    let mut served = Served::default();
    while store.find_served(&mut served, |_| Timestamp(closed)).unwrap() {}
    store.settle(&served).unwrap();
    while store.delete_page().unwrap() {}
}

#[test]
fn a_snapshot_sees_exactly_the_hints_that_were_merged_after_it() {
    let (_, store) = store_of(1..=3);
    drained(&store, 2, 20);
    assert_eq!(waiting(&store).first_of_each(9), [dot(3)], "the notice covers the first too");
    drained(&store, 3, 30);
    drained(&store, 1, 10);
    let lacked = |at| store.overlay_at(Timestamp(at)).map_or(0, |overlay| overlay.dots.len());
    assert_eq!([5, 10, 19, 20, 30].map(lacked), [3, 2, 2, 1, 0]);
    assert_eq!(row_at(&store, 25), Some(value(3)));
    assert_eq!(row_at(&store, 30), None, "the table has it, and perhaps a newer one");
}

#[test]
fn the_latest_write_of_any_origin_is_on_top() {
    let (_, store) = store_of(1..=3);
    let other = Dot::new((NodeId(2), 1), 1);
    store.keep(vec![Hint { dot: other, ..hints(2..=2).remove(0) }]).unwrap();
    assert_eq!(row_at(&store, 50), Some(value(3)));
    drained(&store, 3, 30);
    assert_eq!(row_at(&store, 50), Some(value(2)));
    assert_eq!(store.state.lock().unsettled().last_of_each(), [other, dot(3)]);
}

#[test]
fn a_reader_keeps_its_view_while_a_hot_row_stays_one_short_record() {
    let (disk, store) = store_of(1..=2);
    let reader = store.overlay_at(Timestamp(5)).unwrap();
    for counter in 3..=600 {
        store.keep(hints(counter..=counter)).unwrap();
    }
    assert_eq!(disk.versions(&key(1)).unwrap().len(), 3, "the reader's, and the last two");
    assert_eq!((row_of(&reader), row_at(&store, 5)), (Some(value(2)), Some(value(600))));

    drained(&store, 600, 10);
    forget(&store, 10);
    assert_eq!((row_of(&reader), row_at(&store, 5)), (Some(value(2)), None));
    assert_eq!(disk.hints_after(None, u64::MAX).unwrap(), hints(1..=2));
    drop(reader);
    forget(&store, 10);
    assert!(disk.versions(&key(1)).unwrap().is_empty() && !store.is_in_use());
    assert_eq!(disk.summary(HERE.1), None);
}

#[test]
fn a_copy_that_fills_a_hole_is_hidden_from_earlier_readers() {
    let (_, store) = store_of(1..=1);
    store.keep(hints(3..=3)).unwrap();
    let reader = store.overlay_at(Timestamp(5)).unwrap();
    let changes = vec![change(1, Some(2)), change(2, Some(2))];
    store.keep(vec![Hint { changes, ..hints(2..=2).remove(0) }]).unwrap();
    assert_eq!(reader.get(&key(2)).unwrap(), None);
    let later = store.overlay_at(Timestamp(5)).unwrap();
    assert_eq!(later.get(&key(2)).unwrap(), Some(Some(value(2))));
    assert_eq!(row_of(&later), Some(value(3)));
}

#[test]
fn hints_are_forgotten_as_far_as_the_replicas_serve_them_and_are_not_taken_again() {
    let (disk, store) = store_of(1..=3);
    drained(&store, 1, 10);
    drained(&store, 2, 20);
    forget(&store, 15);
    store.keep(hints(1..=1)).unwrap();
    assert_eq!(disk.hints_after(None, u64::MAX).unwrap(), hints(2..=3));
    assert!(store.has(&key(1)) && !store.has(&key(2)));

    let restarted = HintStore::open(disk, HERE).unwrap();
    let state = restarted.state.lock();
    let of = |table| Span::prefix(Key::table_prefix(table));
    assert_eq!(state.forgotten_in(&[of(TABLE)]), Timestamp(10));
    assert_eq!(state.forgotten_in(&[of(TableId { number: 8, ..TABLE })]), Timestamp::ZERO);
    assert_eq!(state.forgotten_in(&[Span::all()]), Timestamp::ZERO, "the catalog is read so");
    assert!(state.has_had(dot(1)) && !state.has_had(dot(4)));
}

#[test]
fn a_change_of_what_another_hint_has_changed_meanwhile_is_a_conflict() {
    let (_, store) = store_of(1..=2);
    let append = |row, found| {
        let seen = Some(Seen { value: Some(value(found)), at: Timestamp(5) });
        store.append(vec![HintChange { seen, ..change(row, Some(9)) }], Vec::new(), 0)
    };
    let late = append(1, 1);
    assert!(matches!(late, Err(KvError::Conflict { .. })), "{late:?}");
    assert_eq!(append(1, 2).unwrap(), (Dot::new(HERE, 1), 3), "later than all that it knew");
    assert_eq!(append(2, 1).unwrap(), (Dot::new(HERE, 2), 4));
}

#[test]
fn a_restart_trusts_the_summary_unless_the_previous_release_has_run_in_between() {
    let engine = Arc::new(CrashEngine::new());
    HintStore::open(HintDisk(engine.clone()), HERE).unwrap().keep(hints(1..=3)).unwrap();
    let disk = HintDisk(Arc::new(engine.crash(1)));
    // As the previous release writes: only the log.
    let mut batch = HintBatch::default();
    batch.delete_hint(dot(1));
    batch.put_hint(&hints(4..=4)[0]);
    disk.write(batch, true).unwrap();

    disk.carry_over(1, 20).unwrap();
    let store = HintStore::open(disk.clone(), (HERE.0, 20)).unwrap();
    assert_eq!(waiting(&store).first_of_each(9), [1, 2, 3].map(dot), "it has not read the log");

    // Incarnation 30 was of the previous release.
    disk.carry_over(30, 40).unwrap();
    let store = HintStore::open(disk.clone(), (HERE.0, 40)).unwrap();
    assert_eq!(waiting(&store).first_of_each(9), [2, 3, 4].map(dot));
    assert_eq!(row_at(&store, 5), Some(value(4)));
    assert!(disk.summary(40).is_some());
}

#[test]
fn a_node_without_hints_writes_nothing() {
    let engine = Arc::new(CrashEngine::new());
    let disk = HintDisk(engine.clone());
    disk.carry_over(1, 2).unwrap();
    let store = HintStore::open(disk, (HERE.0, 2)).unwrap();
    assert!(store.overlay_at(Timestamp::MAX).is_none());
    assert_eq!(engine.unsynced_batches(), 0);
}

#[test]
fn the_overlay_is_built_again_after_the_database_was_replaced() {
    use storage::{Engine, RocksEngine, RocksOptions, WriteBatch};
    let dir = tempfile::tempdir().unwrap();
    let engine = Arc::new(RocksEngine::open(dir.path(), &RocksOptions::default()).unwrap());
    let store = HintStore::open(HintDisk(engine.clone()), HERE).unwrap();
    store.keep(hints(1..=3)).unwrap();
    let reader = store.overlay_at(Timestamp(5)).unwrap();

    engine.replace(&WriteBatch::new()).unwrap();
    assert!(store.has(&key(1)));
    assert!(matches!(reader.get(&key(1)), Err(KvError::Behind(_))));
    store.delete_page().unwrap();
    assert_eq!(row_at(&store, 5), Some(value(3)));
}

#[test]
fn lost_hints_are_counted_and_hold_up_no_later_write() {
    use storage::{Engine, RocksEngine, RocksOptions, WriteBatch};
    let dir = tempfile::tempdir().unwrap();
    let engine = Arc::new(RocksEngine::open(dir.path(), &RocksOptions::default()).unwrap());
    let disk = HintDisk(engine.clone());
    let store = HintStore::open(disk.clone(), HERE).unwrap();
    let append = |after: Vec<Dot>| store.append(vec![change(1, Some(1))], after, 0);
    let [kept, lost] = [append(Vec::new()).unwrap().0, append(Vec::new()).unwrap().0];
    let mut batch = HintBatch::default();
    batch.delete_hint(lost);
    disk.write(batch, true).unwrap();
    engine.replace(&WriteBatch::new()).unwrap();

    assert!(matches!(append(vec![lost]), Err(KvError::Behind(_))));
    assert_eq!(store.state.lock().unreported_losses, 1);
    let renewed = (HERE.0, HERE.1 + LOSS_INCARNATION_STEP);
    for counter in 1..=2 {
        assert_eq!(append(vec![kept]).unwrap().0, Dot::new(renewed, counter));
    }
    assert_eq!(waiting(&store).len(), 3);
}

#[test]
fn pages_of_a_scan_are_bounded_and_add_up_in_both_directions() {
    let rows = 2 * EXAMINED_KEYS_MAX as u32;
    let committed: BTreeMap<Key, Value> =
        (0..rows).step_by(100).map(|row| (key(row), value(0))).collect();
    // More deletions in a row than one page looks at.
    let is_deleted = |row: u32| (50..rows - 500).contains(&row);
    let written = (0..rows).filter(|row| row % 300 != 200);
    let changes: Vec<_> = written.map(|row| change(row, (!is_deleted(row)).then_some(1))).collect();
    let mut model = committed.clone();
    for change in &changes {
        match &change.value {
            Some(value) => model.insert(change.key.clone(), value.clone()),
            None => model.remove(&change.key),
        };
    }
    model.retain(|row, _| !(key(10)..key(20)).contains(row));
    let store = HintStore::open(empty_disk(), HERE).unwrap();
    store.append(changes, Vec::new(), 0).unwrap();
    let overlay = store.overlay_at(Timestamp(5)).unwrap();

    for (reverse, rows_max) in [(false, usize::MAX), (true, usize::MAX), (false, 7), (true, 7)] {
        let options = ScanOptions { reverse, rows_max, ..ScanOptions::default() };
        let mut spans = vec![Span::new(key(0), key(10)), Span::new(key(20), Key::MIN)];
        if reverse {
            spans.reverse();
        }
        let (mut found, mut pages) = (Vec::new(), 0);
        while !spans.is_empty() {
            let stored = page_of(&committed, &spans, &options);
            let page = overlay.lay_over(&spans, &options, stored).unwrap();
            assert!(page.rows.len() <= rows_max);
            found.extend(page.rows.unpack());
            spans.drain(..page.finished);
            if let Some(rest) = page.rest {
                spans[0] = rest;
            }
            pages += 1;
        }
        if reverse {
            found.reverse();
        }
        assert!(found.into_iter().eq(model.clone()), "{options:?}");
        assert!(pages > 1, "{options:?}");
    }
}

fn page_of(rows: &BTreeMap<Key, Value>, spans: &[Span], options: &ScanOptions) -> SpansPage {
    let mut page = PageBuilder::new(options.rows_max, options.bytes_max, None);
    for span in spans {
        let mut within: Vec<_> = rows.iter().filter(|(key, _)| span.contains(key)).collect();
        if options.reverse {
            within.reverse();
        }
        for (key, value) in within {
            if page.push(key.as_slice(), value) {
                return page.cut(span, options.reverse, key.as_slice());
            }
        }
        page.finish_span();
    }
    page.finish()
}

#[test]
fn a_page_of_hints_is_bounded_and_in_the_order_of_writing() {
    let (_, store) = store_of(1..=100);
    store.append(vec![change(2, Some(1))], Vec::new(), 0).unwrap();
    store.keep(hints(101..=400)).unwrap();
    let page = store.read(&waiting(&store), |_| true).unwrap();
    assert!(page.has_more && page.hints.is_sorted_by_key(|hint| hint.written_ms));
    assert_eq!(page.hints.len(), PAGE_HINTS_MAX);

    let due = store.state.lock().due(HERE.0, |_| None);
    let page = store.read(&due.candidates, |hint| due.admits(hint)).unwrap();
    assert_eq!((page.hints.len(), page.has_more), (102, false), "its own, and those until then");
}

/// Node 1 has all hints, node 2 the third and the notice of the first, and node 3 wrote them.
#[test]
fn nodes_tell_each_other_what_they_lack_and_what_is_drained() {
    let ((_, full), (_, holed)) = (store_of(1..=3), store_of(3..=3));
    drained(&holed, 1, 10);
    let mut state = full.state.lock();
    state.begin_round();
    assert!(state.doubtful(NodeId(2)).is_empty(), "they have just been sent");
    assert_eq!(state.doubtful(NodeId(3)), [1, 2, 3].map(dot), "it may have drained them");
    assert!(state.missing(NodeId(3)).is_empty(), "it wrote them");

    state.begin_round();
    let asked = state.doubtful(NodeId(2));
    state.learn(NodeId(2), &asked, &holed.state.lock().known(&asked));
    assert_eq!(state.drained_since(dot(1)), Some(Timestamp(10)));
    assert_eq!(state.missing(NodeId(2)).first_of_each(9), [dot(2)]);
    holed.keep(hints(2..=2)).unwrap();
    state.learn(NodeId(2), &[dot(2)], &holed.state.lock().known(&[dot(2)]));
    assert!(state.doubtful(NodeId(2)).is_empty(), "nothing is asked twice");

    // Their writer may have lost them.
    assert!(state.due(HERE.0, |_| None).candidates.is_empty());
    let writer = HintStore::open(empty_disk(), WRITER).unwrap();
    let asked = state.doubtful(NodeId(3));
    state.learn(NodeId(3), &asked, &writer.state.lock().known(&asked));
    assert_eq!(state.due(HERE.0, |_| None).candidates.first_of_each(9), [dot(2), dot(3)]);
}

#[test]
fn a_long_backlog_is_compared_a_page_at_a_time() {
    let page = COMPARED_DOTS_MAX as u64;
    let ((_, full), (_, other)) = (store_of(1..=page + 5), store_of(1..=page));
    let mut state = full.state.lock();
    state.begin_round();
    state.begin_round();
    let asked = state.doubtful(NodeId(2));
    assert_eq!(asked.len(), COMPARED_DOTS_MAX);
    state.learn(NodeId(2), &asked, &other.state.lock().known(&asked));
    assert_eq!(state.doubtful(NodeId(2)), [1, 2, 3, 4, 5].map(|rest| dot(page + rest)));
}
