//! Nodes in one process share neither cluster time, random numbers nor admission control.

use core_domain::time::{cluster_micros, machine_micros, set_cluster_base};
use core_domain::{Randomness, random};
use node::Runtime;
use tokio::runtime::Builder;
use tokio::task::spawn_blocking;

fn runtime(seed: u64) -> Runtime {
    Runtime::new(Builder::new_multi_thread().worker_threads(1), Randomness::Seeded(seed)).unwrap()
}

/// What `read` returns on the thread that calls `block_on`, on a worker, and on a blocking thread.
fn on_each_thread<T: Send + 'static>(runtime: &Runtime, read: fn() -> T) -> [T; 3] {
    runtime.block_on(async {
        let on_worker = tokio::spawn(async move { read() }).await.unwrap();
        [read(), on_worker, spawn_blocking(read).await.unwrap()]
    })
}

#[test]
fn each_runtime_has_its_own_cluster_time() {
    let (first, second) = (runtime(1), runtime(2));
    first.block_on(async { set_cluster_base(1) });
    let is_near_1970 = || cluster_micros() < machine_micros() / 2;
    assert_eq!(on_each_thread(&first, is_near_1970), [true; 3]);
    assert_eq!(on_each_thread(&second, is_near_1970), [false; 3]);
    assert!(!is_near_1970());
}

#[test]
fn a_seed_repeats_the_random_numbers() {
    let numbers = |seed| on_each_thread(&runtime(seed), random::<u64>);
    assert_eq!(numbers(1), numbers(1));
    assert_ne!(numbers(1), numbers(2));
}

#[test]
fn each_runtime_has_its_own_admission_controller() {
    let address = || std::ptr::from_ref(admission::controller()).addr();
    let first = on_each_thread(&runtime(1), address);
    assert_eq!(first, [first[0]; 3]);
    assert_ne!(first[0], on_each_thread(&runtime(2), address)[0]);
    assert_ne!(first[0], address());
}
