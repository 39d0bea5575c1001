//! A tree in memory: what it holds after any edits, and how well it finds the nearest rows.

mod table;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use table::{Table, distance};
use vector_tree::{MEMBERS_MAX, Position, Space};

fn around(center: &[f32], spread: f32, random: &mut StdRng) -> Vec<f32> {
    center.iter().map(|value| value + random.random_range(-spread..spread)).collect()
}

#[test]
fn points_keep_the_distances_of_their_vectors() {
    let mut random = StdRng::seed_from_u64(1);
    for (dimensions, tolerance) in
        [(1, 1e-4), (64, 1e-4), (65, 1e-4), (960, 1e-4), (4000, 1e-4), (30_000, 0.2)]
    {
        let space = Space::new(dimensions);
        let [a, b] = [1.0, 2.0].map(|spread| around(&vec![0.0; dimensions], spread, &mut random));
        let ratio =
            distance(&space.point(&a, None, 1.0), &space.point(&b, None, 1.0)) / distance(&a, &b);
        assert!((ratio - 1.0).abs() < tolerance, "{dimensions} dimensions: {ratio}");
    }
}

#[test]
fn every_row_is_in_the_tree_once_while_it_grows_and_shrinks() {
    for seed in 0..20 {
        let (mut random, mut table) =
            (StdRng::seed_from_u64(seed), Table::new(3, 4 + seed as usize % 5));
        let mut stale = Vec::new();
        for round in 0..60 {
            for _ in 0..random.random_range(1..80) {
                let vector = match random.random_range(0..4) {
                    0 => vec![1.0; 3],
                    1 => around(&[0.0; 3], 1e38, &mut random),
                    _ => around(&[round as f32; 3], 5.0, &mut random),
                };
                let position = match random.random_range(0..if round / 20 == 1 { 300 } else { 12 })
                {
                    0 => Some(Position::Null),
                    1 => Some(Position::Undefined),
                    2..10 => Some(table.position(&vector)),
                    _ => None,
                };
                stale.push(table.set(random.random_range(0..300), position));
            }
            // Splits and merges also meet rows that have changed, and are refreshed only later.
            let later = if round % 2 == 0 { stale.len() / 2 } else { 0 };
            table.refresh(stale.split_off(later));
            if stale.is_empty() {
                table.assert_complete();
            }
        }
        let all = (0..300).map(|id| table.set(id, None)).collect();
        table.refresh(all);
        assert_eq!(table.records.len(), 3, "the head and an empty root are left");
    }
}

#[test]
fn recall_stays_high_when_new_clusters_replace_half_of_the_rows() {
    let (mut random, mut table) = (StdRng::seed_from_u64(1), Table::new(96, MEMBERS_MAX));
    // The first rows of a new cluster are scattered over old leaves, and only a wider search finds them all.
    for (step, found_min) in [(1, 970), (2, 930)] {
        let centers = Vec::from_iter((0..150).map(|_| around(&[3.0; 96], 1.0, &mut random)));
        let mut vector = || around(&centers[random.random_range(0..150)], 0.7, &mut random);
        for ids in Vec::from_iter((0..20_000).step_by(step)).chunks(200) {
            let rows =
                ids.iter().map(|id| table.set(*id, Some(table.position(&vector())))).collect();
            table.refresh(rows);
        }
        let (mut found, mut read) = (0, 0);
        for query in (0..100).map(|_| vector()) {
            let (nearest, rows) = table.search(&query, 8, 2.0);
            let tenth = table.exact(&query);
            found += nearest.iter().filter(|distance| **distance <= tenth).count();
            read += rows;
        }
        assert!(
            found >= found_min && read < 100 * 100,
            "{found} of 1000 found, by reading {read} rows"
        );
    }
}

#[test]
fn splits_move_rows_to_their_nearest_leaves() {
    let (mut random, mut table) = (StdRng::seed_from_u64(1), Table::new(8, 32));
    let vectors = Vec::from_iter((0..4000).map(|_| around(&[0.0; 8], 1.0, &mut random)));
    for (id, vector) in (0..).zip(&vectors) {
        let row = table.set(id, Some(table.position(vector)));
        table.refresh(vec![row]);
    }
    let found = vectors.iter().filter(|own| table.search(own, 1, 9.0).0[0] == 0.0).count();
    // Without the moves that follow a split, about 3,300 are.
    assert!(found >= 3700, "{found} of 4000 rows are in the leaf that is nearest to them");
}
