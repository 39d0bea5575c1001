//! Divides a node's cores among accounts by weighted max-min fairness.
//!
//! Each claim gets its part by weight. What it does not want goes to the others, again by weight:
//!
//! ```text
//! 8 cores    weight  wants  may use
//! reports    100     8      1.5
//! shop       300     8      4.5
//! cron       400     2      6.0      the 2 cores that it wants are kept free for it, and it need not wait to take more
//! ```
//!
//! There are two levels, as with nested control groups. If a database has a weight, databases come first, and each one's part is divided
//! among its roles. Otherwise roles come first, so that a role gains nothing by connecting to more databases.

use std::collections::BTreeMap;

/// That of a role or a database without one.
const WEIGHT_DEFAULT: u32 = 100;

/// What one account wants.
pub(super) struct Claim {
    /// OID and weight.
    pub role: (u32, Option<u32>),
    pub database: (u32, Option<u32>),
    pub cores: f64,
}

/// The cores that each claim may use.
pub(super) fn divide(cores: f64, claims: &[Claim]) -> Vec<f64> {
    let is_by_database = claims.iter().any(|claim| claim.database.1.is_some());
    let levels = |claim: &Claim| match is_by_database {
        true => (claim.database, claim.role),
        false => (claim.role, claim.database),
    };
    let weight = |(_, weight): (u32, Option<u32>)| f64::from(weight.unwrap_or(WEIGHT_DEFAULT));
    let mut members = BTreeMap::<_, Vec<usize>>::new();
    for (at, claim) in claims.iter().enumerate() {
        members.entry(levels(claim).0).or_default().push(at);
    }
    let wanted = |members: &[usize]| members.iter().map(|at| claims[*at].cores).sum::<f64>();
    let outer = level(cores, members.iter().map(|(group, own)| (weight(*group), wanted(own))));
    let mut allowed = vec![0.0; claims.len()];
    for (group, own) in members {
        let part = cores.min(weight(group) * outer);
        let weight_of = |at: usize| weight(levels(&claims[at]).1);
        let inner = level(part, own.iter().map(|at| (weight_of(*at), claims[*at].cores)));
        own.into_iter().for_each(|at| allowed[at] = part.min(weight_of(at) * inner));
    }
    allowed
}

/// The cores for each unit of weight at which `claims`, each a weight and a wish, use up `cores`. Infinite if all wishes fit.
fn level(cores: f64, claims: impl Iterator<Item = (f64, f64)>) -> f64 {
    let mut claims = Vec::from_iter(claims.map(|(weight, wanted)| (weight, wanted.min(cores))));
    claims.sort_by(|a, b| (a.1 / a.0).total_cmp(&(b.1 / b.0)));
    let (mut cores, mut weights) = (cores, claims.iter().map(|claim| claim.0).sum::<f64>());
    for (weight, wanted) in claims {
        if wanted * weights > cores * weight {
            return cores / weights;
        }
        (cores, weights) = (cores - wanted, weights - weight);
    }
    f64::INFINITY
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each claim is a role and its weight, a database and its weight, and a wish. Zero is no weight.
    fn eight_cores(claims: &[(u32, u32, u32, u32, f64)]) -> Vec<f64> {
        let weight = |weight: u32| (weight > 0).then_some(weight);
        let claims = claims.iter().map(|&(role, of_role, database, of_database, cores)| Claim {
            role: (role, weight(of_role)),
            database: (database, weight(of_database)),
            cores,
        });
        let allowed = divide(8.0, &Vec::from_iter(claims));
        allowed.into_iter().map(|cores| (cores * 100.0).round() / 100.0).collect()
    }

    #[test]
    fn what_one_role_leaves_goes_to_the_others_by_weight() {
        let claims = [(1, 0, 9, 0, 8.0), (2, 300, 9, 0, 8.0), (3, 400, 9, 0, 2.0)];
        assert_eq!(eight_cores(&claims), [1.5, 4.5, 6.0]);
    }

    #[test]
    fn a_role_of_any_weight_may_use_an_otherwise_idle_node() {
        assert_eq!(eight_cores(&[(1, 1, 9, 0, 50.0), (2, 10_000, 9, 0, 0.0)]), [8.0, 8.0]);
    }

    #[test]
    fn a_role_gains_nothing_by_connecting_to_more_databases() {
        let claims = [(1, 100, 8, 0, 8.0), (1, 100, 9, 0, 8.0), (2, 100, 9, 0, 8.0)];
        assert_eq!(eight_cores(&claims), [2.0, 2.0, 4.0]);
    }

    #[test]
    fn the_roles_of_a_database_divide_its_part() {
        let claims = [(1, 100, 8, 100, 8.0), (2, 300, 8, 100, 8.0), (3, 1, 9, 0, 8.0)];
        assert_eq!(eight_cores(&claims), [1.0, 3.0, 4.0]);
    }
}
