//! Tests of the public interface. The tests of request evaluation are unit tests, in `src/tests.rs`.

mod clock;
