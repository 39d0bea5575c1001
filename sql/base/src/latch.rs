//! The mutex for what sessions of different roles share across an await, such as the fetch of a sequence's next block.
//!
//! No lock table shows who waits for it. So a task is not held back by its weight while it has a latch, nor while it is in line for
//! one: the mutex is fair, and those behind it would wait for its next turn too.

use crate::cpu::Passing;
use std::ops::{Deref, DerefMut};
use tokio::sync::{Mutex, MutexGuard};

#[derive(Default)]
pub struct Latch<T = ()>(Mutex<T>);

pub struct LatchGuard<'a, T = ()> {
    guard: MutexGuard<'a, T>,
    _passing: Passing,
}

impl<T> Latch<T> {
    pub async fn lock(&self) -> LatchGuard<'_, T> {
        let passing = Passing::begin();
        LatchGuard { guard: self.0.lock().await, _passing: passing }
    }

    pub fn try_lock(&self) -> Option<LatchGuard<'_, T>> {
        Some(LatchGuard { guard: self.0.try_lock().ok()?, _passing: Passing::begin() })
    }
}

impl<T> Deref for LatchGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.guard
    }
}

impl<T> DerefMut for LatchGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.guard
    }
}
