//! `shanghai sql`: runs statements from arguments, from files or at a prompt, and prints what psql would.
//!
//! ```text
//! input.rs    lines from a script or a terminal     splitter.rs   lines into statements
//! session.rs  the connection, and one statement     commands.rs   lines that begin with a backslash
//! results.rs  rows as a table, records or CSV       reports.rs    errors and notices
//! interrupt.rs  Ctrl-C
//! ```
//!
//! A script or a paste stops at its first error. Not here: psql's variables, `\copy` and its pager.

mod commands;
mod input;
mod interrupt;
mod reports;
mod results;
mod session;
mod splitter;

use anyhow::{Context, Result};
use clap::{ArgMatches, Args};
use commands::{Commands, Next};
use input::{Input, Line};
use results::Format;
use session::{Outcome, Session};
use splitter::Splitter;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Of scripts that include each other.
const DEPTH_MAX: usize = 32;

#[derive(Args)]
pub struct Options {
    /// A database, or a connection string as in libpq; the PG* variables complete it [default: postgresql://shanghai@127.0.0.1:5433/shanghai]
    url: Option<String>,
    /// Run these statements, and show no prompt. May be repeated, and mixed with --file
    #[arg(long, short, value_name = "SQL", allow_hyphen_values = true)]
    command: Vec<String>,
    /// Run this script, or standard input for -
    #[arg(long, short, value_name = "FILE")]
    file: Vec<PathBuf>,
    /// How rows are printed
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    /// Print only rows: no headings, counts or command tags
    #[arg(long, short)]
    tuples_only: bool,
}

enum Source<'a> {
    Text(&'a str),
    File(&'a Path),
}

/// Exits as psql does: with 1 for a failure of its own, 2 without a connection, and 3 if a statement has failed.
pub fn run(options: &Options, given: &ArgMatches) -> ExitCode {
    let style = results::Style { format: options.format, is_bare: options.tuples_only };
    let is_interactive =
        options.command.is_empty() && options.file.is_empty() && io::stdin().is_terminal();
    let session = match Session::open(options.url.as_deref().unwrap_or(""), style) {
        Ok(session) => session,
        Err(error) => return fail(&error, 2),
    };
    let mut shell = Shell { session, commands: Commands::default(), depth: 0 };
    let outcome = interrupt::listen(is_interactive).and_then(|()| match is_interactive {
        true => shell.run_input(Input::terminal()?),
        false => shell.run_sources(sources(options, given)),
    });
    match outcome {
        _ if interrupt::is_pending() => ExitCode::from(interrupt::EXIT_STATUS),
        Ok(Outcome::Done) => ExitCode::SUCCESS,
        Ok(Outcome::Disconnected) => ExitCode::from(2),
        Ok(Outcome::Failed) => ExitCode::from(3),
        Err(error) if is_closed_pipe(&error) => ExitCode::FAILURE,
        Err(error) => fail(&error, 1),
    }
}

fn fail(error: &anyhow::Error, status: u8) -> ExitCode {
    reports::tell(&format!("shanghai: {error:#}"));
    ExitCode::from(status)
}

fn is_closed_pipe(error: &anyhow::Error) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}

/// In the order of the command line.
fn sources<'a>(options: &'a Options, given: &ArgMatches) -> Vec<Source<'a>> {
    let positions = |id: &str| Vec::from_iter(given.indices_of(id).into_iter().flatten());
    let texts = options.command.iter().map(|text| Source::Text(text));
    let files = options.file.iter().map(|path| Source::File(path));
    let mut sources = Vec::from_iter(positions("command").into_iter().zip(texts));
    sources.extend(positions("file").into_iter().zip(files));
    sources.sort_by_key(|(position, _)| *position);
    match sources.is_empty() {
        true => vec![Source::File(Path::new("-"))],
        false => sources.into_iter().map(|(_, source)| source).collect(),
    }
}

struct Shell {
    session: Session,
    commands: Commands,
    depth: usize,
}

impl Shell {
    fn run_sources(&mut self, sources: Vec<Source<'_>>) -> Result<Outcome> {
        for source in sources {
            let outcome = match source {
                Source::File(path) => self.run_file(path)?,
                Source::Text(text) if text.trim_start().starts_with('\\') => {
                    self.run_command(text, None)?.unwrap_or(Outcome::Done)
                }
                // As one query, and so as one transaction.
                Source::Text(text) => self.session.run(text, None, &mut Input::data())?,
            };
            if outcome != Outcome::Done {
                return Ok(outcome);
            }
        }
        Ok(Outcome::Done)
    }

    fn run_file(&mut self, path: &Path) -> Result<Outcome> {
        anyhow::ensure!(self.depth < DEPTH_MAX, "scripts include each other {DEPTH_MAX} deep");
        let input = match path.as_os_str() == "-" {
            true => Input::standard(),
            false => Input::file(path).with_context(|| path.display().to_string())?,
        };
        self.depth += 1;
        let outcome = self.run_input(input);
        self.depth -= 1;
        outcome
    }

    fn run_input(&mut self, mut input: Input) -> Result<Outcome> {
        let mut splitter = Splitter::default();
        loop {
            let line = match input.next_line(&self.session.prompt(splitter.open_part()))? {
                Line::Text(bytes) => String::from_utf8(bytes).with_context(|| {
                    format!("{}the text is not UTF-8", input.place().unwrap_or_default())
                })?,
                Line::Interrupted if !input.is_terminal() => return Ok(Outcome::Failed),
                Line::Interrupted => {
                    splitter = Splitter::default();
                    continue;
                }
                Line::End => break,
            };
            let is_quit = input.is_terminal() && ["quit", "exit"].contains(&line.trim());
            let mut pieces = match is_quit && splitter.open_part().is_none() {
                true => break,
                false => splitter.push_line(&line).into_iter(),
            };
            while let Some(piece) = pieces.next() {
                let (text, place) = (piece.text(), input.place());
                input.remember(text);
                let outcome = match piece {
                    splitter::Piece::Statement(_) => {
                        self.session.run(text, place.as_deref(), &mut input)?
                    }
                    splitter::Piece::Command(_) => {
                        match self.run_command(text, place.as_deref())? {
                            Some(outcome) => outcome,
                            None => return Ok(Outcome::Done),
                        }
                    }
                };
                match outcome {
                    Outcome::Done => continue,
                    _ if !input.is_terminal() => return Ok(outcome),
                    Outcome::Failed => {}
                    Outcome::Disconnected => self.session.reconnect(),
                }
                let unfinished = std::mem::take(&mut splitter).finish();
                if input.discard_unread() || unfinished.is_some() || pieces.len() > 0 {
                    reports::tell("The rest of the input was not run.");
                }
                break;
            }
        }
        match splitter.finish().filter(|_| !input.is_terminal()) {
            Some(rest) => self.session.run(&rest, input.place().as_deref(), &mut input),
            None => Ok(Outcome::Done),
        }
    }

    /// `None` ends the input.
    fn run_command(&mut self, line: &str, place: Option<&str>) -> Result<Option<Outcome>> {
        let outcome = match self.commands.run(line, &mut self.session) {
            Ok(Next::Quit) => return Ok(None),
            Ok(Next::Continue(outcome)) => Ok(outcome),
            Ok(Next::Include(path)) => self.run_file(&path),
            Err(error) => Err(error),
        };
        match outcome {
            Err(error) if !is_closed_pipe(&error) => {
                reports::tell(&format!("{}{error:#}", place.unwrap_or_default()));
                Ok(Some(Outcome::Failed))
            }
            outcome => outcome.map(Some),
        }
    }
}
