//! Records the spans of one statement.
//!
//! A [`Recorder`] owns the spans. Its root span is made *current* while the statement's future is polled, and [`span`]
//! anywhere below adds a child of the current span. Without a current span, `span` reads one thread-local and does
//! nothing else.
//!
//! ```text
//! UPDATE                       node 1   ├──────────────────────────┤
//!   commit                     node 1        ├────────────────────┤
//!     call                     node 1         ├──────────────────┤
//!       handle call            node 2           ├──────────────┤       recorded there, returned with the answer
//!         raft round           node 2            ├────────────┤
//! ```
//!
//! Times are offsets from the root's start, by the monotonic clock. [`Span::adopt`] centres another node's spans in the
//! call that caused them, so clock skew does not show. A spawned task is not part of its parent's trace unless it is
//! wrapped in [`inherit`].
//!
//! Names and attributes are numbers and constants of the code, so that no user data gets into a span.

use parking_lot::Mutex;
use pin_project_lite::pin_project;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::cell::RefCell;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll};
use std::time::{Duration, Instant, SystemTime};

/// The spans of a finished statement.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Trace {
    pub id: u128,
    /// The application's span that the root is a child of.
    pub remote_parent: Option<u64>,
    /// The id of span `n` is this plus `n`.
    pub root_id: u64,
    pub started: SystemTime,
    /// The root comes first, and each span after its parent.
    pub spans: Vec<SpanRecord>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SpanRecord {
    pub name: Cow<'static, str>,
    /// A position in the same list.
    pub parent: Option<usize>,
    pub node: u64,
    /// After the root's start.
    pub start: Duration,
    pub duration: Duration,
    pub attributes: Vec<(Cow<'static, str>, Value)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Value {
    Number(u64),
    Text(Cow<'static, str>),
}

impl Trace {
    pub fn duration(&self) -> Duration {
        self.spans.first().map_or(Duration::ZERO, |root| root.duration)
    }

    pub fn span_id(&self, position: usize) -> u64 {
        self.root_id + position as u64
    }

    /// The position and the depth of each span, depth first, siblings by their start.
    pub fn tree(&self) -> Vec<(usize, usize)> {
        let mut children = vec![Vec::new(); self.spans.len()];
        for (position, span) in self.spans.iter().enumerate() {
            if let Some(siblings) = span.parent.and_then(|parent| children.get_mut(parent)) {
                siblings.push(position);
            }
        }
        let mut ordered = Vec::with_capacity(self.spans.len());
        let mut stack = Vec::from_iter(self.spans.first().map(|_| (0, 0)));
        while let Some((position, depth)) = stack.pop() {
            ordered.push((position, depth));
            let mut below = std::mem::take(&mut children[position]);
            below.sort_by_key(|child| self.spans[*child].start);
            stack.extend(below.into_iter().rev().map(|child| (child, depth + 1)));
        }
        ordered
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Self {
        Self::Number(number)
    }
}

impl From<&'static str> for Value {
    fn from(text: &'static str) -> Self {
        Self::Text(text.into())
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => number.fmt(f),
            Self::Text(text) => text.fmt(f),
        }
    }
}

/// A trace that is being recorded.
pub struct Recorder(Context);

/// A span that others can be added below, from any task.
#[derive(Clone)]
pub struct Context {
    recording: Arc<Recording>,
    position: usize,
}

struct Recording {
    began: Instant,
    node: u64,
    state: Mutex<State>,
}

struct State {
    spans: Vec<SpanRecord>,
    /// Zero once the trace is finished.
    spans_max: usize,
    is_truncated: bool,
}

/// The duration of a span that has not ended.
const OPEN: Duration = Duration::MAX;

thread_local! {
    static CURRENT: RefCell<Option<Context>> = const { RefCell::new(None) };
}

impl Recorder {
    /// Starts a trace on `node` whose root span began at `began`. It keeps the first `spans_max` spans.
    pub fn new(root: &'static str, node: u64, began: Instant, spans_max: usize) -> Self {
        let spans = vec![SpanRecord::open(root, None, node, Duration::ZERO)];
        let state = Mutex::new(State { spans, spans_max, is_truncated: false });
        Self(Context { recording: Arc::new(Recording { began, node, state }), position: 0 })
    }

    pub fn root(&self) -> &Context {
        &self.0
    }

    /// Ends the spans that are still open. Later ones are ignored.
    pub fn finish(self) -> Vec<SpanRecord> {
        let recording = &self.0.recording;
        let (now, mut state) = (recording.began.elapsed(), recording.state.lock());
        state.spans_max = 0;
        let mut spans = std::mem::take(&mut state.spans);
        for span in spans.iter_mut().filter(|span| span.duration == OPEN) {
            span.duration = now.saturating_sub(span.start);
        }
        if state.is_truncated {
            spans[0].attributes.push(("shanghai.spans_dropped".into(), "true".into()));
        }
        spans
    }
}

impl SpanRecord {
    fn open(name: &'static str, parent: Option<usize>, node: u64, start: Duration) -> Self {
        Self { name: name.into(), parent, node, start, duration: OPEN, attributes: Vec::new() }
    }
}

impl State {
    /// The new span's position, if there is room for it.
    fn push(&mut self, span: SpanRecord) -> Option<usize> {
        if self.spans.len() >= self.spans_max {
            self.is_truncated = true;
            return None;
        }
        self.spans.push(span);
        Some(self.spans.len() - 1)
    }
}

impl Context {
    /// The span that the running code is part of.
    pub fn current() -> Option<Self> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Adds a child that is already over.
    pub fn record(&self, name: &'static str, began: Instant, ended: Instant) -> Option<Self> {
        let child = self.child(name, began)?;
        child.edit(|span| span.duration = ended.saturating_duration_since(began));
        Some(child)
    }

    pub fn set(&self, key: &'static str, value: impl Into<Value>) {
        self.edit(|span| span.attributes.push((key.into(), value.into())));
    }

    /// Makes this the current span until the guard is dropped, which must be before the next `await`.
    pub fn enter(&self) -> Entered {
        Entered(CURRENT.replace(Some(self.clone())))
    }

    fn child(&self, name: &'static str, began: Instant) -> Option<Self> {
        let recording = &self.recording;
        let start = began.saturating_duration_since(recording.began);
        let span = SpanRecord::open(name, Some(self.position), recording.node, start);
        let position = recording.state.lock().push(span)?;
        Some(Self { recording: recording.clone(), position })
    }

    fn edit(&self, edit: impl FnOnce(&mut SpanRecord)) {
        if let Some(span) = self.recording.state.lock().spans.get_mut(self.position) {
            edit(span);
        }
    }
}

/// Restores the span that was current before.
pub struct Entered(Option<Context>);

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

/// A span that ends when it is dropped.
#[must_use]
pub struct Span(Option<Context>);

/// Starts a child of the current span.
#[inline]
pub fn span(name: &'static str) -> Span {
    Span(CURRENT.with_borrow(|parent| parent.as_ref()?.child(name, Instant::now())))
}

impl Span {
    #[inline]
    pub fn is_recorded(&self) -> bool {
        self.0.is_some()
    }

    #[inline]
    pub fn with(self, key: &'static str, value: impl Into<Value>) -> Self {
        if let Some(context) = &self.0 {
            context.set(key, value);
        }
        self
    }

    /// Runs `future` with this as the current span. The span ends when the result is dropped.
    #[inline]
    pub fn around<F: Future>(self, future: F) -> Scoped<F> {
        Scoped { future, context: self.0.clone(), _span: self }
    }

    /// Adds `spans`, which another node has recorded during this span, in the middle of it.
    pub fn adopt(&self, spans: Vec<SpanRecord>) {
        let (Some(context), Some(root)) = (&self.0, spans.first()) else { return };
        let (now, mut state) = (context.recording.began.elapsed(), context.recording.state.lock());
        let Some(own) = state.spans.get(context.position) else { return };
        let shift = own.start + now.saturating_sub(own.start).saturating_sub(root.duration) / 2;
        let first = state.spans.len();
        for mut span in spans {
            span.parent = Some(span.parent.map_or(context.position, |parent| first + parent));
            span.start += shift;
            state.push(span);
        }
    }
}

impl Drop for Span {
    #[inline]
    fn drop(&mut self) {
        if let Some(context) = &self.0 {
            let now = context.recording.began.elapsed();
            context.edit(|span| span.duration = now.saturating_sub(span.start));
        }
    }
}

/// Runs `future` with `context` as the current span, if there is one.
#[inline]
pub fn within<F: Future>(context: Option<Context>, future: F) -> Scoped<F> {
    Scoped { future, context, _span: Span(None) }
}

/// Keeps `future` in the current trace when it is spawned.
pub fn inherit<F: Future>(future: F) -> Scoped<F> {
    within(Context::current(), future)
}

pin_project! {
    /// A future that is polled inside a span.
    pub struct Scoped<F> {
        #[pin]
        future: F,
        context: Option<Context>,
        _span: Span,
    }
}

impl<F: Future> Future for Scoped<F> {
    type Output = F::Output;

    #[inline]
    fn poll(self: Pin<&mut Self>, task: &mut task::Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let _entered = this.context.as_ref().map(Context::enter);
        this.future.poll(task)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::executor::block_on;

    fn outline(spans: Vec<SpanRecord>) -> Vec<String> {
        let trace =
            Trace { id: 1, remote_parent: None, root_id: 1, started: SystemTime::now(), spans };
        let line = |(position, depth): (usize, usize)| {
            let span = &trace.spans[position];
            format!("{}{}@{}", " ".repeat(depth), span.name, span.node)
        };
        trace.tree().into_iter().map(line).collect()
    }

    #[test]
    fn spans_nest_across_futures_and_nodes() {
        let remote = Recorder::new("handle", 2, Instant::now(), 10);
        block_on(within(Some(remote.root().clone()), async { drop(span("fsync")) }));
        let remote = remote.finish();

        let recorder = Recorder::new("root", 1, Instant::now(), 10);
        block_on(within(Some(recorder.root().clone()), async {
            span("commit").around(async { span("call").adopt(remote) }).await;
            drop(span("after"));
        }));
        assert!(!span("outside").is_recorded());
        let expected =
            ["root@1", " commit@1", "  call@1", "   handle@2", "    fsync@2", " after@1"];
        assert_eq!(outline(recorder.finish()), expected);
    }

    #[test]
    fn a_trace_keeps_its_first_spans_and_says_so() {
        let recorder = Recorder::new("root", 1, Instant::now(), 2);
        let root = recorder.root().clone();
        let _entered = root.enter();
        let (open, dropped) = (span("open"), span("dropped"));
        assert!(open.is_recorded() && !dropped.is_recorded());
        let spans = recorder.finish();
        assert!(!span("late").is_recorded());
        assert_eq!(spans[0].attributes[0].0, "shanghai.spans_dropped");
        assert!(spans[1].duration <= spans[0].duration);
    }
}
