//! The persistent maps that a catalog keeps its look-ups in.
//!
//! A clone takes constant time and shares all of its nodes with the original. An update copies one path of a B-tree.

use crate::Oid;
use imbl::{OrdMap, OrdSet};
use std::sync::Arc;

/// Objects by name within a scope, such as a schema.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Names<V>(OrdMap<Oid, OrdMap<Arc<str>, V>>);

/// A sorted set of values for each key.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Multimap<K: Ord, V: Ord>(OrdMap<K, OrdSet<V>>);

impl<V> Default for Names<V> {
    fn default() -> Self {
        Self(OrdMap::new())
    }
}

impl<V: Copy + PartialEq> Names<V> {
    pub fn get(&self, scope: Oid, name: &str) -> Option<V> {
        self.0.get(&scope)?.get(name).copied()
    }

    /// In order of name.
    pub fn values_in(&self, scope: Oid) -> impl Iterator<Item = V> {
        self.0.get(&scope).into_iter().flat_map(OrdMap::values).copied()
    }

    pub fn insert(&mut self, scope: Oid, name: &str, value: V) {
        self.0.entry(scope).or_default().insert(name.into(), value);
    }

    /// Does nothing if another object has taken the name, so objects that swap names can be replaced in any order.
    pub fn remove(&mut self, scope: Oid, name: &str, value: V) {
        if self.get(scope, name) != Some(value) {
            return;
        }
        let names = &mut self.0[&scope];
        names.remove(name);
        if names.is_empty() {
            self.0.remove(&scope);
        }
    }
}

impl<K: Ord, V: Ord> Default for Multimap<K, V> {
    fn default() -> Self {
        Self(OrdMap::new())
    }
}

impl<K: Ord + Clone, V: Ord + Copy> Multimap<K, V> {
    pub fn get<'a>(&'a self, key: &K) -> impl Iterator<Item = V> + use<'a, K, V> {
        self.0.get(key).into_iter().flatten().copied()
    }

    /// Adds or removes a pair.
    pub fn set(&mut self, key: K, value: V, is_present: bool) {
        if is_present {
            self.0.entry(key).or_default().insert(value);
        } else if let Some(values) = self.0.get_mut(&key) {
            values.remove(&value);
            if values.is_empty() {
                self.0.remove(&key);
            }
        }
    }
}
