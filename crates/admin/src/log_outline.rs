//! The recent log without its text, for debug bundles. A message can quote rows and statements, so only its place in the
//! source is kept.

use crate::node::now_ms;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::fmt::{self, Write};
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

const LINES_MAX: usize = 5000;
/// The fields that are kept. They hold ids and codes.
const FIELDS: [&str; 7] = ["node", "range", "term", "leader", "job", "pid", "sqlstate"];
const VALUE_BYTES_MAX: usize = 20;

/// Information, and then warnings and errors, which the former must not displace.
static LINES: Mutex<[VecDeque<String>; 2]> = Mutex::new([VecDeque::new(), VecDeque::new()]);

pub(crate) struct LogOutline;

impl LogOutline {
    pub fn text() -> String {
        let mut lines = Vec::from_iter(LINES.lock().iter().flatten().cloned());
        lines.sort();
        lines.concat()
    }
}

impl<S: Subscriber> Layer<S> for LogOutline {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let (metadata, level) = (event.metadata(), *event.metadata().level());
        if level > Level::INFO || metadata.target() == "audit" {
            return;
        }
        let place = metadata.module_path().unwrap_or(metadata.target());
        let mut line = format!("{} {level} {place}:{}", now_ms(), metadata.line().unwrap_or(0));
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let value =
                FIELDS.contains(&field.name()).then(|| format!("{value:?}").replace('"', ""));
            if let Some(id) = value.filter(|id| {
                id.len() <= VALUE_BYTES_MAX && id.bytes().all(|byte| byte.is_ascii_alphanumeric())
            }) {
                write!(line, " {field}={id}").expect("a string takes every write");
            }
        });
        let lines = &mut LINES.lock()[usize::from(level < Level::INFO)];
        if lines.len() == LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(line + "\n");
    }
}
