//! The connection of the shell. It runs one query at a time, and prints the answers.

use super::input::{Input, Line, ask_password};
use super::interrupt;
use super::reports::{tell, tell_report};
use super::results::{Format, Printer, Style, printable};
use anyhow::{Context, Result};
use pgstream::{Answer, Client, ConnInfo, Mode, TransactionStatus};
use std::io::{self, BufWriter, Write};
use std::time::Instant;
use tokio::runtime::{Builder, Runtime};

const COPY_CHUNK_BYTES: usize = 64 << 10;
const BINARY_COPY_SIGNATURE: &[u8] = b"PGCOPY\n";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Done,
    /// The error has been printed.
    Failed,
    Disconnected,
}

pub(super) struct Session {
    pub style: Style,
    pub shows_timing: bool,
    runtime: Runtime,
    info: ConnInfo,
    /// `None` once the connection is lost.
    client: Option<Client>,
    status: TransactionStatus,
}

/// What has come of the running query.
struct Progress<'a> {
    sql: &'a str,
    place: Option<&'a str>,
    style: Style,
    out: BufWriter<io::Stdout>,
    printer: Option<Printer>,
    is_copying_out: bool,
    outcome: Outcome,
}

impl Session {
    pub fn open(url: &str, style: Style) -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let is_database = !url.contains('=') && !url.contains("://");
        let given = match is_database {
            true => &ConnInfo::default().with("dbname", url).to_secret_string(),
            false => url,
        };
        let mut info = with_own_defaults(crate::libpq::with_defaults(given, |_| true)?);
        let client = Some(connect(&runtime, &mut info)?);
        let status = TransactionStatus::Idle;
        Ok(Self { style, shows_timing: false, runtime, info, client, status })
    }

    /// After an error the old connection stays.
    pub fn switch_to(&mut self, database: Option<&str>) -> Result<()> {
        let mut info = self.info.clone();
        if let Some(database) = database {
            info = info.with("dbname", database);
        }
        self.client = Some(connect(&self.runtime, &mut info)?);
        (self.info, self.status) = (info, TransactionStatus::Idle);
        Ok(())
    }

    pub fn reconnect(&mut self) {
        match self.switch_to(None) {
            Ok(()) => tell("Connected again, in a new session."),
            Err(error) => tell(&format!("{error:#}")),
        }
    }

    pub fn database(&self) -> &str {
        self.info.get("dbname").or(self.info.get("user")).unwrap_or_default()
    }

    pub fn prompt(&self, open_part: Option<char>) -> String {
        let status = match self.status {
            TransactionStatus::Idle => "",
            TransactionStatus::Open => "*",
            TransactionStatus::Failed => "!",
        };
        format!("{}{}{status}> ", printable(self.database()), open_part.unwrap_or('='))
    }

    /// `input` has the data of a COPY FROM STDIN. `place` begins each message.
    ///
    /// # Errors
    /// Of `input` or of standard output.
    pub fn run(&mut self, sql: &str, place: Option<&str>, input: &mut Input) -> Result<Outcome> {
        let Some(mut client) = self.client.take() else {
            tell("There is no connection, so the statement was not sent.");
            return Ok(Outcome::Disconnected);
        };
        anyhow::ensure!(!sql.contains('\0'), "{}SQL has a zero byte", place.unwrap_or_default());
        let mut progress = Progress {
            sql,
            place,
            style: self.style,
            out: BufWriter::new(io::stdout()),
            printer: None,
            is_copying_out: false,
            outcome: Outcome::Done,
        };
        let began = Instant::now();
        interrupt::set_running(Some(client.canceller.clone()));
        let status = if interrupt::is_pending() {
            progress.outcome = Outcome::Failed;
            Ok(self.status)
        } else {
            self.runtime.block_on(progress.exchange(&mut client, input))
        };
        interrupt::set_running(None);
        match status {
            Ok(status) => (self.client, self.status) = (Some(client), status),
            Err(error) if error.is::<pgstream::Error>() => {
                tell(&format!("{}{error}", place.unwrap_or_default()));
                self.status = TransactionStatus::Idle;
                progress.outcome = Outcome::Disconnected;
            }
            Err(error) => return Err(error),
        }
        if self.shows_timing {
            writeln!(progress.out, "Time: {:.3} ms", began.elapsed().as_secs_f64() * 1000.0)?;
        }
        progress.out.flush()?;
        Ok(progress.outcome)
    }
}

impl Progress<'_> {
    async fn exchange(
        &mut self,
        client: &mut Client,
        input: &mut Input,
    ) -> Result<TransactionStatus> {
        client.send_query(self.sql).await?;
        loop {
            let answer = match client.buffered_answer()? {
                Some(answer) => answer,
                None => {
                    self.out.flush()?;
                    client.answer().await?
                }
            };
            match answer {
                Answer::Ready(status) => return Ok(status),
                Answer::CopyIn => {
                    if let Some(status) = self.copy_in(client, input).await? {
                        return Ok(status);
                    }
                }
                answer => self.show(answer)?,
            }
        }
    }

    fn show(&mut self, answer: Answer) -> io::Result<()> {
        let out = &mut self.out;
        match answer {
            Answer::Columns(columns) => {
                self.printer = Some(Printer::new(columns, self.style, out)?)
            }
            Answer::Row(row) => {
                if let Some(printer) = &mut self.printer {
                    printer.push(row, out)?;
                }
            }
            Answer::Complete(tag) => {
                let is_write = |verb: &&str| tag.starts_with(verb);
                let is_told = !std::mem::take(&mut self.is_copying_out)
                    && (self.printer.is_none()
                        || ["INSERT", "UPDATE", "DELETE", "MERGE"].iter().any(is_write));
                self.printer.take().map_or(Ok(()), |printer| printer.finish(out))?;
                if is_told && !self.style.is_bare && self.style.format != Format::Csv {
                    writeln!(out, "{}", printable(&tag))?;
                }
            }
            Answer::Error(report) => {
                out.flush()?;
                (self.printer, self.outcome) = (None, Outcome::Failed);
                tell_report(&report, true, self.sql, self.place);
            }
            Answer::Notice(report) => {
                out.flush()?;
                tell_report(&report, false, self.sql, self.place);
            }
            Answer::Notification { pid, channel, payload } => {
                out.flush()?;
                tell(&format!(
                    "Notification {channel:?} with payload {payload:?} from process {pid}."
                ));
            }
            Answer::CopyOut => self.is_copying_out = true,
            Answer::CopyData(data) => out.write_all(&data)?,
            Answer::CopyIn | Answer::Ready(_) => {}
        }
        Ok(())
    }

    /// Sends the lines up to the end or, if SQL follows them, to `\.`. Returns the status if the server has ended the query meanwhile.
    async fn copy_in(
        &mut self,
        client: &mut Client,
        input: &mut Input,
    ) -> Result<Option<TransactionStatus>> {
        if input.is_terminal() {
            tell("Enter the rows, and then a line with only \\.");
        }
        let (mut chunk, mut is_binary) = (Vec::new(), None);
        loop {
            let line = match input.next_line(">> ")? {
                Line::Interrupted => {
                    client.end_copy(Some("canceled by user")).await?;
                    return Ok(None);
                }
                Line::Text(line) => line,
                Line::End => break,
            };
            let is_binary = *is_binary.get_or_insert(line == BINARY_COPY_SIGNATURE);
            if !is_binary && input.has_sql() && matches!(&line[..], b"\\." | b"\\.\n" | b"\\.\r\n")
            {
                break;
            }
            chunk.extend(line);
            // A person's remaining rows must not be taken for SQL after an error, so they are all read first.
            if chunk.len() >= COPY_CHUNK_BYTES && !input.is_terminal() {
                client.send_copy_data(&std::mem::take(&mut chunk)).await?;
                while let Some(answer) = client.buffered_answer()? {
                    match answer {
                        Answer::Ready(status) => return Ok(Some(status)),
                        answer => self.show(answer)?,
                    }
                }
            }
        }
        client.send_copy_data(&chunk).await?;
        client.end_copy(None).await?;
        Ok(None)
    }
}

/// Those of a node that was started without flags.
fn with_own_defaults(info: ConnInfo) -> ConnInfo {
    let password_file =
        std::env::home_dir().map(|home| home.join(".pgpass")).filter(|it| it.exists());
    let host = if info.get("hostaddr").is_some() { "" } else { "127.0.0.1" };
    info.or("host", host)
        .or("port", "5433")
        .or("user", "shanghai")
        .or("passfile", &password_file.unwrap_or_default().to_string_lossy())
        .or("fallback_application_name", "shanghai sql")
}

/// Keeps in `info` a password that it has asked for.
fn connect(runtime: &Runtime, info: &mut ConnInfo) -> Result<Client> {
    const INVALID_PASSWORD: &str = "28P01";
    let attempt =
        |info: &ConnInfo| runtime.block_on(Client::connect(info, Mode::Application, None));
    let mut outcome = attempt(info);
    if outcome.as_ref().is_err_and(|error| error.sqlstate == INVALID_PASSWORD)
        && info.get("password").is_none()
        && let Some(password) = ask_password(info.get("user").unwrap_or_default())
    {
        *info = info.clone().with("password", &password);
        outcome = attempt(info);
    }
    let part = |name| info.get(name).unwrap_or_default();
    let host = info.get("host").unwrap_or(part("hostaddr"));
    outcome.with_context(|| format!("cannot connect to {host}, port {}", part("port")))
}
