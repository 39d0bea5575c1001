//! Shortens compilation.

/// Declares large types `Send` and `Sync`. Otherwise rustc walks all their fields again for each future that holds one.
///
/// The crate's unit tests are built without the declaration, so they do not compile unless it is true.
#[macro_export]
macro_rules! thread_safe {
    ($($name:ty),+) => {$(
        #[cfg(not(test))]
        #[allow(unsafe_code)]
        // SAFETY: the compiler proves both below.
        const _: () = {
            unsafe impl Send for $name {}
            unsafe impl Sync for $name {}
        };
        #[cfg(test)]
        const _: fn(&$name) -> &(dyn Send + Sync) = |value| value;
    )+};
}
