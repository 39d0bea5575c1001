//! The signatures of the window functions. [`WindowFunction`] computes them.

use expr::WindowFunction;
use expr::registry::Registry;

pub(crate) fn register(r: &mut Registry) {
    r.window("row_number() int8", WindowFunction::RowNumber);
    r.window("rank() int8", WindowFunction::Rank);
    r.window("dense_rank() int8", WindowFunction::DenseRank);
    r.window("percent_rank() float8", WindowFunction::PercentRank);
    r.window("cume_dist() float8", WindowFunction::CumeDist);
    r.window("ntile(int4) int4", WindowFunction::Ntile);
    for signature in [
        "lag(anyelement) anyelement",
        "lag(anyelement, int4) anyelement",
        "lag(anycompatible, int4, anycompatible) anycompatible",
    ] {
        r.window(signature, WindowFunction::Lag);
    }
    for signature in [
        "lead(anyelement) anyelement",
        "lead(anyelement, int4) anyelement",
        "lead(anycompatible, int4, anycompatible) anycompatible",
    ] {
        r.window(signature, WindowFunction::Lead);
    }
    r.window("first_value(anyelement) anyelement", WindowFunction::FirstValue);
    r.window("last_value(anyelement) anyelement", WindowFunction::LastValue);
    r.window("nth_value(anyelement, int4) anyelement", WindowFunction::NthValue);
}
