//! What EXPLAIN says about a statement's hints, its pin and its outline.

use crate::execution::ExecContext;
use plan::ExplainOptions;
use plan::hints::{Kind, PinOutcome};

/// The lines below the plan.
#[derive(Default)]
pub(super) struct Remarks {
    pub used: Vec<String>,
    /// Each hint with the reason.
    pub unused: Vec<(String, String)>,
    pub texts: Vec<(&'static str, String)>,
    pub numbers: Vec<(&'static str, i64)>,
}

impl Remarks {
    /// The statement must have been planned with `ctx`.
    pub fn of(options: ExplainOptions, ctx: &ExecContext) -> Self {
        let (mut remarks, settings) = (Self::default(), ctx.host.effective());
        if let Some(steering) = &ctx.steering {
            for (hint, verdict) in steering.verdicts(settings.planner) {
                let text = hint.text.clone();
                match (verdict.reason(), &hint.kind) {
                    (None, _) => remarks.used.push(text),
                    (Some(_), Kind::Invalid(why)) => {
                        remarks.unused.push((text, format!("syntax error: {why}")));
                    }
                    (Some(why), _) => remarks.unused.push((text, why.to_owned())),
                }
            }
            remarks.texts.extend(match steering.pin_outcome() {
                PinOutcome::None => None,
                PinOutcome::Used => Some(("Pin", "used".to_owned())),
                PinOutcome::Skipped(reason) => Some(("Pin", format!("skipped: {reason}"))),
            });
            if let Some(plan) = steering.executed().filter(|_| options.hints) {
                remarks.texts.push(("Outline", plan.outline.hints.clone()));
                remarks.numbers.push(("Plan Identifier", plan.outline.id));
            }
        }
        if (options.verbose || options.hints) && settings.shows_query_id {
            remarks.numbers.push(("Query Identifier", options.query_id));
        }
        remarks
    }

    pub fn lines(&self) -> impl Iterator<Item = String> {
        let used = (!self.used.is_empty()).then(|| format!("Used Hints: {}", self.used.join(" ")));
        let unused = self.unused.iter().map(|(hint, why)| format!("Unused Hint: {hint}: {why}"));
        let texts = self.texts.iter().map(|(name, text)| format!("{name}: {text}"));
        let numbers = self.numbers.iter().map(|(name, number)| format!("{name}: {number}"));
        used.into_iter().chain(unused).chain(texts).chain(numbers)
    }
}
