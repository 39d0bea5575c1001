//! Which of two clusters with the founders a, b and c may call itself the original.

use cluster::rivals::History;
use core_domain::NodeId;

fn history(addresses: &[&str], founders: &[u64]) -> History {
    History {
        addresses: addresses.iter().map(ToString::to_string).collect(),
        joined_founders: founders.iter().copied().map(NodeId).collect(),
    }
}

#[test]
fn a_cluster_precedes_one_that_was_founded_without_it() {
    let (old, new) = (history(&["a", "b", "c", "d"], &[1, 2, 3]), history(&["a", "b"], &[1, 2]));
    for survivor in ["c", "d"] {
        assert!(old.precedes(survivor, "a", &new, 3));
        assert!(!new.precedes("a", survivor, &old, 3));
    }
}

#[test]
fn a_cluster_precedes_the_one_that_its_sole_founder_began_on_an_empty_disk() {
    let (old, new) = (history(&["a", "b", "c"], &[1]), history(&["a"], &[1]));
    assert!(old.precedes("b", "a", &new, 1));
    assert!(!new.precedes("a", "b", &old, 1));
}

#[test]
fn a_new_cluster_does_not_precede_a_node_that_got_its_old_directory_back() {
    let new = history(&["a", "b", "c", "d"], &[1, 2, 3]);
    // The second directory was written in format 7, which records no founders.
    for old in [history(&["a", "b", "c"], &[1, 2, 3]), history(&["a", "b", "c"], &[3])] {
        for node in ["a", "d"] {
            assert!(!new.precedes(node, "c", &old, 3));
            assert!(!old.precedes("c", node, &new, 3));
        }
    }
}

#[test]
fn neither_of_two_clusters_that_lack_the_same_founder_precedes_the_other() {
    let both = history(&["a", "b"], &[1, 2]);
    assert!(!both.precedes("a", "b", &both, 3));
}
