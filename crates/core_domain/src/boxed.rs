//! Boxed futures that cost their caller nothing until it reaches them.
//!
//! With `Box::pin(rare()).await`, the compiler builds the future on the caller's stack and copies it to the heap, and it
//! may inline the future's code. The caller's frame then has room for its largest branch, and each poll probes every page of it.
//! `out_of_line(|| rare()).await` builds and polls the future in functions of its own.

use std::pin::Pin;
use std::task::{Context, Poll};

/// A boxed future whose code is not inlined into the future that awaits it.
#[must_use = "futures do nothing unless they are awaited"]
pub struct OutOfLine<F>(Pin<Box<F>>);

/// Use it for a large future, or a rare branch, on the path of every statement.
#[inline]
pub fn out_of_line<F: Future>(make: impl FnOnce() -> F) -> OutOfLine<F> {
    OutOfLine(box_in_place(make))
}

/// As `Box::pin(make())`. Allocating first lets the compiler write only the future's arguments, and not copy all of its state.
#[inline(never)]
pub fn box_in_place<F>(make: impl FnOnce() -> F) -> Pin<Box<F>> {
    let place = Box::<F>::new_uninit();
    Box::into_pin(Box::write(place, make()))
}

impl<F: Future> Future for OutOfLine<F> {
    type Output = F::Output;

    #[inline(never)]
    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        self.get_mut().0.as_mut().poll(context)
    }
}
