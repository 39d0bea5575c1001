//! Lines from a script, or from a terminal with editing and history.

use super::interrupt;
use anyhow::{Result, ensure};
use rustyline::error::ReadlineError;
use rustyline::{Config, DefaultEditor};
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write as _};
use std::path::{Path, PathBuf};

/// Of a message in PostgreSQL's protocol.
const LINE_BYTES_MAX: usize = 1 << 30;
const HISTORY_FILE: &str = ".shanghai_history";
const HISTORY_ENTRIES_MAX: usize = 1000;
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

pub(super) enum Line {
    /// With its line break, if it has one.
    Text(Vec<u8>),
    /// Ctrl-C
    Interrupted,
    End,
}

pub(super) enum Input {
    /// Standard input has no `file`.
    Script { name: String, file: Option<BufReader<File>>, lines_read: u64, has_sql: bool },
    /// A paste, or an entry of the history, may have several lines.
    Terminal { editor: Box<DefaultEditor>, history: Option<PathBuf>, unread: VecDeque<String> },
}

impl Input {
    pub fn standard() -> Self {
        Self::Script { name: "<stdin>".to_owned(), file: None, lines_read: 0, has_sql: true }
    }

    /// Standard input, as the data of a COPY that was given elsewhere.
    pub fn data() -> Self {
        Self::Script { name: "<stdin>".to_owned(), file: None, lines_read: 0, has_sql: false }
    }

    pub fn file(path: &Path) -> io::Result<Self> {
        let file = Some(BufReader::new(File::open(path)?));
        Ok(Self::Script { name: path.display().to_string(), file, lines_read: 0, has_sql: true })
    }

    pub fn terminal() -> Result<Self> {
        let config = Config::builder().max_history_size(HISTORY_ENTRIES_MAX)?.build();
        let mut editor = Box::new(DefaultEditor::with_config(config)?);
        let history = std::env::home_dir().map(|home| home.join(HISTORY_FILE));
        // There is none at first.
        let _ = history.as_ref().map(|path| editor.load_history(path));
        writeln!(
            io::stdout(),
            "End a statement with a semicolon. \\? lists commands, and \\q quits."
        )?;
        Ok(Self::Terminal { editor, history, unread: VecDeque::new() })
    }

    pub fn is_terminal(&self) -> bool {
        matches!(self, Self::Terminal { .. })
    }

    pub fn has_sql(&self) -> bool {
        !matches!(self, Self::Script { has_sql: false, .. })
    }

    /// The prefix of a message about the line that was read last.
    pub fn place(&self) -> Option<String> {
        match self {
            Self::Script { name, lines_read, .. } => Some(format!("{name}:{lines_read}: ")),
            Self::Terminal { .. } => None,
        }
    }

    pub fn next_line(&mut self, prompt: &str) -> Result<Line> {
        match self {
            Self::Script { name, file, lines_read, .. } => {
                let (mut line, limit) = (Vec::new(), LINE_BYTES_MAX as u64);
                match file {
                    Some(file) => file.take(limit).read_until(b'\n', &mut line),
                    None => io::stdin().lock().take(limit).read_until(b'\n', &mut line),
                }?;
                if interrupt::is_pending() {
                    return Ok(Line::Interrupted);
                }
                if line.is_empty() {
                    return Ok(Line::End);
                }
                ensure!(line.len() < LINE_BYTES_MAX, "{name} has a line of 1 GiB or more");
                if *lines_read == 0 && line.starts_with(BYTE_ORDER_MARK) {
                    line.drain(..BYTE_ORDER_MARK.len());
                }
                *lines_read += 1;
                Ok(Line::Text(line))
            }
            Self::Terminal { editor, unread, .. } => {
                if unread.is_empty() {
                    interrupt::clear();
                    match editor.readline(prompt) {
                        Ok(text) => unread.extend(text.split('\n').map(|line| format!("{line}\n"))),
                        Err(ReadlineError::Interrupted) => return Ok(Line::Interrupted),
                        Err(ReadlineError::Eof) => return Ok(Line::End),
                        Err(error) => return Err(error.into()),
                    }
                }
                Ok(Line::Text(unread.pop_front().unwrap_or_default().into_bytes()))
            }
        }
    }

    /// Drops the rest of a paste, and returns whether there was any.
    pub fn discard_unread(&mut self) -> bool {
        let Self::Terminal { unread, .. } = self else { return false };
        std::mem::take(unread).iter().any(|line| !line.trim().is_empty())
    }

    /// Adds to a terminal's history, unless the text may hold a secret.
    pub fn remember(&mut self, text: &str) {
        let Self::Terminal { editor, history, .. } = self else { return };
        let lower = text.to_lowercase();
        if ["password", "secret", "://"].iter().all(|sign| !lower.contains(sign)) {
            // The prompt works without a history, as in a home that cannot be written.
            let _ = editor.add_history_entry(text);
            let _ = history.as_ref().map(|path| editor.append_history(path));
        }
    }
}

/// Asks on the terminal, without an echo. `None` if there is no terminal.
#[allow(unsafe_code)]
pub(super) fn ask_password(user: &str) -> Option<String> {
    use std::os::fd::AsRawFd;
    let mut terminal = File::options().read(true).write(true).open("/dev/tty").ok()?;
    let descriptor = terminal.as_raw_fd();
    let mut modes = std::mem::MaybeUninit::<libc::termios>::uninit();
    // SAFETY: tcgetattr(3) fills the structure if it returns 0.
    let modes = unsafe {
        (libc::tcgetattr(descriptor, modes.as_mut_ptr()) == 0).then(|| modes.assume_init())?
    };
    // SAFETY: tcsetattr(3) only reads the structure.
    let set =
        |modes: &libc::termios| unsafe { libc::tcsetattr(descriptor, libc::TCSAFLUSH, modes) };
    // Ctrl-C ends the line rather than the process, which would leave the echo off.
    let mut silent = libc::termios { c_lflag: modes.c_lflag & !(libc::ECHO | libc::ISIG), ..modes };
    silent.c_cc[libc::VEOL] = modes.c_cc[libc::VINTR];
    if set(&silent) != 0 {
        return None;
    }
    let mut line = [0; 4096];
    let length =
        write!(terminal, "Password for user {user}: ").and_then(|()| terminal.read(&mut line));
    set(&modes);
    writeln!(terminal).ok()?;
    Some(String::from_utf8_lossy(line[..length.ok()?].strip_suffix(b"\n")?).into_owned())
}
