//! Divides points into groups by bisecting k-means.

use crate::Point;
use crate::kernels::{add, dot, squared_distance};
use std::ops::RangeInclusive;

const ITERATIONS: usize = 6;
/// The smaller side of a cut has at least one in so many points, which bounds the depth of the recursion.
const IMBALANCE_MAX: usize = 8;

/// A member's key, and its point.
pub(crate) type Member = (Vec<u8>, Point);

/// At least one group. Each has one of the `sizes`, unless it is the only one. The largest size must be twice the least, or more.
pub(crate) fn divide(members: Vec<Member>, sizes: &RangeInclusive<usize>) -> Vec<Vec<Member>> {
    let (mut open, mut groups) = (vec![members], Vec::new());
    while let Some(group) = open.pop() {
        match group.len() <= *sizes.end() {
            true => groups.push(group),
            false => open.extend(bisect(group, *sizes.start())),
        }
    }
    groups
}

/// The origin, if there are no members.
pub(crate) fn mean(members: &[Member], width: usize) -> Point {
    let mut sum = vec![0.0; width];
    members.iter().for_each(|(_, point)| add(&mut sum, point));
    let scale = (members.len().max(1) as f32).recip();
    sum.into_iter().map(|value| value * scale).collect()
}

fn bisect(mut members: Vec<Member>, size_min: usize) -> [Vec<Member>; 2] {
    let (count, width) = (members.len(), members[0].1.len());
    let size_min = size_min.max(count / IMBALANCE_MAX);
    let first = farthest(&members, &mean(&members, width));
    let (mut centers, mut cut) = ([farthest(&members, &first), first], 0);
    for _ in 0..ITERATIONS {
        let [low, high] = &centers;
        let axis = Vec::from_iter(high.iter().zip(&**low).map(|(high, low)| high - low));
        let middle = (dot(low, &axis) + dot(high, &axis)) / 2.0;
        let mut along =
            Vec::from_iter(members.drain(..).map(|member| (dot(&member.1, &axis), member)));
        cut =
            along.iter().filter(|(own, _)| *own < middle).count().clamp(size_min, count - size_min);
        along.select_nth_unstable_by(cut, |a, b| a.0.total_cmp(&b.0));
        members.extend(along.into_iter().map(|(_, member)| member));
        centers = [mean(&members[..cut], width), mean(&members[cut..], width)];
    }
    [members.split_off(cut), members]
}

fn farthest(members: &[Member], from: &Point) -> Point {
    let measured = members.iter().map(|(_, point)| (squared_distance(point, from), point));
    measured.max_by(|a, b| a.0.total_cmp(&b.0)).map_or(from, |(_, point)| point).clone()
}
