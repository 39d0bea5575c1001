//! The OID and the first format of each built-in function and operator.
//!
//! Columns of `regproc` and `regoper` store these OIDs, so they cannot depend on the order of registration. `pins.txt` lists them
//! under the format that added them. A definition without a line stops the program with the line to add.

use datum::Since;
use expr::FunctionDef;
use std::collections::{HashMap, HashSet};

const PINS: &str = include_str!("pins.txt");

/// # Panics
/// Unless the definitions and the lines match one to one.
pub(crate) fn apply<'d>(definitions: impl Iterator<Item = &'d mut FunctionDef>) {
    let mut pins = read();
    let mut last = pins.values().map(|(oid, _)| *oid).max().unwrap_or_default();
    let mut missing = Vec::new();
    for def in definitions {
        let key = key(def);
        if let Some(pin) = pins.remove(key.as_str()) {
            (def.oid, def.since) = pin;
        } else {
            last += 1;
            missing.push(format!("{last} {key}"));
        }
    }
    assert!(missing.is_empty(), "append to sql/functions/src/pins.txt:\n{}", missing.join("\n"));
    assert!(pins.is_empty(), "stored values may name these, so they must stay: {pins:?}");
}

fn key(def: &FunctionDef) -> String {
    def.signature() + if def.variadic { " variadic" } else { "" }
}

fn read() -> HashMap<&'static str, (u32, Since)> {
    let (mut pins, mut since, mut taken) = (HashMap::new(), Since::ALWAYS, HashSet::new());
    let number = |text: &str| text.parse::<u32>().expect("pins.txt has a number here");
    for line in PINS.lines() {
        match line.split_once(' ').expect("a line of pins.txt has two parts") {
            ("format", format) => since = Since(number(format)),
            (oid, key) => {
                let oid = number(oid);
                assert!(taken.insert(oid), "pins.txt has OID {oid} twice");
                pins.insert(key, (oid, since));
            }
        }
    }
    pins
}
