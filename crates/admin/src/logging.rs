//! Structured logs on standard error. Each event is one line, whatever text of users it quotes.

use std::fmt::{self, Write};
use std::io::IsTerminal;
use std::str::FromStr;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, reload};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogFormat {
    #[default]
    Text,
    Json,
}

impl FromStr for LogFormat {
    type Err = String;

    fn from_str(s: &str) -> Result<Self, String> {
        match s {
            "text" => Ok(LogFormat::Text),
            "json" => Ok(LogFormat::Json),
            other => Err(format!("log format {other:?} is neither text nor json")),
        }
    }
}

/// Changes what is logged.
#[derive(Clone)]
pub struct LogFilter(reload::Handle<EnvFilter, Registry>);

impl LogFilter {
    /// # Errors
    /// The filter does not parse.
    pub fn set(&self, filter: &str) -> Result<(), String> {
        self.0.reload(parse(filter)?).map_err(|error| error.to_string())
    }
}

/// Released filters name the first crate of each pair for the logs of both.
const INCLUDED_TARGETS: [(&str, &str); 3] =
    [("replication", "transactions"), ("query", "placement"), ("shanghai", "node")];

fn parse(filter: &str) -> Result<EnvFilter, String> {
    let implied = filter.split(',').filter_map(|directive| {
        let (target, level) = directive.split_once('=').unwrap_or((directive, "trace"));
        let (_, included) = INCLUDED_TARGETS.iter().find(|(named, _)| *named == target.trim())?;
        Some(format!("{included}={level},"))
    });
    // Of two directives for one target, the later one counts.
    let filter = implied.collect::<String>() + filter;
    EnvFilter::try_new(filter).map_err(|error| error.to_string())
}

/// Sends the process's logs to standard error from now on. `filter` is tracing's directive syntax
/// (`info,replication=debug`).
///
/// # Errors
/// The filter does not parse, or logging was started before.
pub fn start(filter: &str, format: LogFormat) -> Result<LogFilter, String> {
    let (filter, handle) = reload::Layer::new(parse(filter)?);
    let lines = tracing_subscriber::fmt::layer()
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr);
    let lines = match format {
        LogFormat::Text => lines.fmt_fields(EscapedFields).boxed(),
        LogFormat::Json => lines.json().boxed(),
    };
    let subscriber = Registry::default()
        .with(filter)
        .with(lines)
        .with(crate::log_outline::LogOutline)
        .with(StoppedRaftFilter);
    subscriber.try_init().map_err(|error| error.to_string())?;
    Ok(LogFilter(handle))
}

/// Drops the errors that openraft logs for each call that finds its Raft group stopped.
///
/// Groups stop in normal operation: with their node, and when a replica is moved or merged. A group that stops because it has
/// failed logs the cause itself, and the errors of calls to it end with that cause; those are kept.
struct StoppedRaftFilter;

impl StoppedRaftFilter {
    /// Parts of the messages that say only that the receiver of a channel is gone.
    const CLOSED_CHANNELS: [&str; 7] = [
        "failed to receive from RaftCore",
        "to RaftCore; when:",
        "to-Raft tx send error",
        "rx recv error",
        "failed to send response to user tx",
        "failed to send apply complete event",
        "sm::Worker may have shutdown",
    ];

    fn drops(message: &str) -> bool {
        message.ends_with(": raft stopped")
            || Self::CLOSED_CHANNELS.iter().any(|part| message.contains(part))
    }
}

impl<S: Subscriber> Layer<S> for StoppedRaftFilter {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        if *metadata.level() != Level::ERROR || !metadata.target().starts_with("openraft::") {
            return true;
        }
        let mut is_kept = true;
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            is_kept &= field.name() != "message" || !Self::drops(&format!("{value:?}"));
        });
        is_kept
    }
}

/// The default format, with control characters escaped.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'w>, fields: R) -> fmt::Result {
        DefaultFields::new().format_fields(Writer::new(&mut Escaping(writer)), fields)
    }
}

struct Escaping<W>(W);

impl<W: Write> Write for Escaping<W> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        text.chars().try_for_each(|c| {
            match c.is_control() || matches!(c, '\u{2028}' | '\u{2029}') {
                true => write!(self.0, "{}", c.escape_default()),
                false => self.0.write_char(c),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{StoppedRaftFilter, parse};

    #[test]
    fn a_filter_includes_the_crates_that_were_split_off_unless_it_names_them() {
        let parsed =
            parse("warn,replication=debug,placement=error,query=info").unwrap().to_string();
        let mut directives: Vec<&str> = parsed.split(',').collect();
        directives.sort_unstable();
        let expected = "placement=error query=info replication=debug transactions=debug warn";
        assert_eq!(directives.join(" "), expected);
    }

    #[test]
    fn errors_of_a_failed_raft_group_are_kept() {
        let call = "failed to send RaftMsg to RaftCore: GetLinearizer, error:";
        assert!(StoppedRaftFilter::drops(&format!("{call} raft stopped")));
        for kept in [
            &format!("{call} panicked"),
            "RaftCore::main error: when Write Logs: No space left on device",
            "recv_msg: response dropped without a reply while RaftCore is running",
        ] {
            assert!(!StoppedRaftFilter::drops(kept), "{kept}");
        }
    }
}
