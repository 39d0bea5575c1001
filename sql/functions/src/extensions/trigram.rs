//! The extension `pg_trgm`: how alike two texts are, by the runs of three characters that they share.

use crate::args::{text, texts};
use datum::{Datum, SqlType};
use expr::cast::output_text;
use expr::limits::check_bytes;
use expr::registry::{Registry, reads_setting};
use expr::trigram::{SIMILARITY_THRESHOLD, Trigram, in_order, of_text, threshold};
use expr::work::STEP;
use expr::{EvalContext, EvalResult, Invocation, Result, Volatility};
use metering::Metered;
use std::collections::VecDeque;

pub(crate) fn register(r: &mut Registry) {
    for name in ["similarity", "word_similarity", "strict_word_similarity"] {
        r.strict(format!("{name}(text, text) float4").leak(), |args, call| {
            Ok(measure(args, call)?.into())
        });
    }
    for symbol in ["<->", "<<->", "<->>", "<<<->", "<->>>"] {
        r.operator(format!("text {symbol} text float4").leak(), |args, call| {
            Ok(Datum::Float4(1.0 - measure(args, call)?))
        });
    }
    for symbol in ["%", "<%", "%>", "<<%", "%>>"] {
        reads_setting(r.operator(format!("text {symbol} text bool").leak(), |args, call| {
            Ok((f64::from(measure(args, call)?) >= threshold(call.bound.def.name, call.ctx)?)
                .into())
        }));
    }
    r.strict("show_trgm(text) text[]", |args, call| {
        let trigrams = of_text(operand(args, 0)?);
        Ok(match call.bound.gives_released_result {
            true => texts(trigrams.iter().map(String::from_iter)),
            false => texts(shown(&trigrams)),
        })
    });
    reads_setting(r.strict("show_limit() float4", show_limit));
    let set_limit = r.strict("set_limit(float4) float4", |args, call| {
        let value = output_text(&args[0], &SqlType::Float4, call.ctx)?;
        call.ctx.facts.set_setting(SIMILARITY_THRESHOLD, Some(&value), false)?;
        show_limit(args, call)
    });
    (set_limit.volatility, set_limit.reads_session) = (Volatility::Volatile, true);
}

/// PostgreSQL keeps three signed bytes of each trigram, and takes them from a checksum if it has more.
fn shown(trigrams: &[Trigram]) -> impl Iterator<Item = String> + use<> {
    let compact = |trigram: &Trigram| {
        let text = String::from_iter(trigram);
        let [a, b, c, _] = datum::search::checksum(&text).to_le_bytes();
        <[u8; 3]>::try_from(text.as_bytes()).unwrap_or([a, b, c])
    };
    let mut all = Vec::from_iter(trigrams.iter().map(compact).metered());
    all.sort_unstable_by_key(|own| own.map(u8::cast_signed));
    all.dedup();
    all.into_iter().map(|own| {
        match own.iter().all(|it| it.is_ascii_alphanumeric() || *it == b' ') {
            true => String::from_iter(own.map(char::from)),
            false => format!("0x{:02x}{:02x}{:02x}", own[0], own[1], own[2]),
        }
    })
}

fn show_limit(_: &[Datum], call: &Invocation<'_>) -> EvalResult {
    Ok(Datum::Float4(threshold("%", call.ctx)? as f32))
}

fn operand(args: &[Datum], index: usize) -> Result<&str> {
    let text = text(args, index)?;
    check_bytes(text.len() * size_of::<Trigram>()).map(|()| text)
}

/// The similarity that the called function or operator is about.
fn measure(args: &[Datum], call: &Invocation<'_>) -> Result<f32> {
    let (left, right) = (operand(args, 0)?, operand(args, 1)?);
    match call.bound.def.name {
        "word_similarity" | "<%" | "<<->" => best_extent(left, right, false, call.ctx),
        "%>" | "<->>" => best_extent(right, left, false, call.ctx),
        "strict_word_similarity" | "<<%" | "<<<->" => best_extent(left, right, true, call.ctx),
        "%>>" | "<->>>" => best_extent(right, left, true, call.ctx),
        _ => {
            let (left, right) = (of_text(left), of_text(right));
            let shared = left.iter().filter(|own| right.binary_search(own).is_ok()).count();
            Ok(jaccard(shared, left.len(), right.len()))
        }
    }
}

fn jaccard(shared: usize, left: usize, right: usize) -> f32 {
    shared as f32 / (left + right - shared).max(1) as f32
}

/// The greatest similarity of `needle` to a run of the trigrams of `text`. As in PostgreSQL the search is greedy: the
/// run's start never moves back.
fn best_extent(needle: &str, text: &str, whole_words: bool, ctx: &EvalContext<'_>) -> Result<f32> {
    struct Member {
        trigram: Trigram,
        is_wanted: bool,
        /// The run does not have this trigram again.
        is_last: bool,
    }
    let (wanted, mut run, mut best) = (of_text(needle), VecDeque::<Member>::new(), 0f32);
    for trigram in in_order(text.chars().map(Some)) {
        ctx.charge(STEP + 4 * run.len())?;
        let is_wanted = wanted.binary_search(&trigram).is_ok();
        if run.is_empty() && !is_wanted && !whole_words {
            continue;
        }
        if let Some(earlier) = run.iter_mut().rfind(|own| own.trigram == trigram) {
            earlier.is_last = false;
        }
        run.push_back(Member { trigram, is_wanted, is_last: true });
        let can_end = if whole_words { trigram[2] == ' ' } else { is_wanted };
        if !can_end {
            continue;
        }
        let (mut shared, mut distinct, mut start, mut highest) = (0, 0, 0, 0.0);
        for (index, member) in run.iter().enumerate().rev() {
            distinct += usize::from(member.is_last);
            shared += usize::from(member.is_last && member.is_wanted);
            let own = jaccard(shared, wanted.len(), distinct);
            if own >= highest && (!whole_words || member.trigram[1] == ' ') {
                (start, highest) = (index, own);
            }
        }
        run.drain(..start);
        best = best.max(highest);
    }
    Ok(best)
}
