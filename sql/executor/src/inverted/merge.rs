//! Merges posting lists into the keys of the rows that a search finds, ascending: a zigzag join.
//!
//! The merge holds one candidate row, and asks the tree of sets whether that is a member. A set that lacks it names the
//! next row that it may have, which becomes the candidate. So an intersection advances by the steps of its rarest term.
//!
//! ```text
//! rare     ·········7·····················90
//! common   1 2 3 ···7 8 9 (not read) ·····90 91
//! ```

use super::list::List;
use crate::execution::ExecContext;
use crate::profile::ReadCounts;
use crate::table_code::TableCode;
use catalog::keys::RowKeys;
use core_domain::{PackedRows, ReadAt};
use expr::work::STEP;
use plan::access::inverted::Postings;
use sql_base::memory::Kept;
use sql_error::SqlResult;

pub struct Merge {
    lists: Vec<List>,
    root: Set,
    /// The lists that have every row of the result.
    required: Vec<usize>,
    row_keys: RowKeys,
    /// All rows before it have been decided; `None` at the end.
    candidate: Option<Vec<u8>>,
    kept: Kept,
}

/// As [`Postings`], over lists by number.
enum Set {
    List(usize),
    All(Vec<Set>),
    /// With room for the numbers of the lists whose heads are beyond the candidate.
    AtLeast(usize, Vec<Set>, Vec<usize>),
    Except(Box<[Set; 2]>),
}

/// What a set says of the candidate.
#[derive(Clone, Copy, PartialEq)]
enum Answer {
    Member,
    /// It is no member, but the next row may be.
    Absent,
    /// No member comes before the head of this list, which is beyond the candidate.
    NotBefore(usize),
    /// Neither it nor any later row is a member.
    End,
    /// This list must be read first.
    Unread(usize),
}

impl Merge {
    /// `postings` must not be `Everything`.
    pub fn new(postings: Postings, code: &TableCode) -> Self {
        let mut lists = Vec::new();
        let root = Set::new(postings, &mut lists);
        Self {
            lists,
            required: root.required(),
            root,
            row_keys: code.row_keys.clone(),
            candidate: Some(Vec::new()),
            kept: Kept::new(),
        }
    }

    pub fn is_at_end(&self) -> bool {
        self.candidate.is_none()
    }

    /// Whether an entry can keep a row out of the result.
    pub fn subtracts(&self) -> bool {
        self.root.subtracts()
    }

    /// The keys of the next rows, with empty values.
    pub async fn next(
        &mut self,
        rows_max: usize,
        read_at: ReadAt,
        counts: &mut ReadCounts,
        ctx: &ExecContext,
    ) -> SqlResult<PackedRows> {
        let (mut found, mut key, eval) = (PackedRows::default(), Vec::new(), ctx.eval());
        while let Some(candidate) = self.candidate.as_mut().filter(|_| found.len() < rows_max) {
            eval.charge(STEP * self.lists.len())?;
            match self.root.ask(candidate, &mut self.lists) {
                Answer::Member => {
                    self.row_keys.write_of_suffix(candidate, &mut key);
                    found.push(&key, &[]);
                    candidate.push(0);
                }
                Answer::Absent => candidate.push(0),
                Answer::NotBefore(list) => {
                    self.lists[list].head().unwrap_or_default().clone_into(candidate)
                }
                Answer::End => self.candidate = None,
                Answer::Unread(list) => {
                    let rows = rows_to_probe(list, candidate, &self.required, &mut self.lists);
                    let list = &mut self.lists[list];
                    match rows {
                        Some(rows) => list.probe(&rows, read_at, counts, ctx).await?,
                        None => list.read_from(candidate, read_at, &self.kept, counts, ctx).await?,
                    }
                }
            }
        }
        Ok(found)
    }
}

/// The only rows from `candidate` on for which the list `unread` matters, as far as a required list's page reaches. `None` if
/// it should read an ordinary page.
fn rows_to_probe(
    unread: usize,
    candidate: &[u8],
    required: &[usize],
    lists: &mut [List],
) -> Option<PackedRows> {
    if !lists[unread].prefers_probe() {
        return None;
    }
    required.iter().for_each(|at| lists[*at].skip_to(candidate));
    let (_, farthest) =
        required.iter().filter_map(|at| Some((lists[*at].probe_end()?, *at))).max()?;
    Some(lists[farthest].rows_to_probe())
}

impl Set {
    fn new(postings: Postings, lists: &mut Vec<List>) -> Self {
        let of = |part| Self::new(part, lists);
        let list = match postings {
            Postings::All(parts) => return Self::All(parts.into_iter().map(of).collect()),
            Postings::AtLeast(count, parts) => {
                return Self::AtLeast(count, parts.into_iter().map(of).collect(), Vec::new());
            }
            Postings::Except(both) => return Self::Except(Box::new((*both).map(of))),
            Postings::Term(prefix) => List::of_term(prefix),
            Postings::Spans(spans) => List::of_spans(spans),
            Postings::Between(span) => List::of_spans(vec![span]),
            Postings::Everything => unreachable!("a search without terms scans the table"),
        };
        lists.push(list);
        Self::List(lists.len() - 1)
    }

    fn required(&self) -> Vec<usize> {
        match self {
            Self::List(at) => vec![*at],
            Self::All(parts) => parts.iter().flat_map(Self::required).collect(),
            Self::AtLeast(..) => Vec::new(),
            Self::Except(both) => both[0].required(),
        }
    }

    fn subtracts(&self) -> bool {
        match self {
            Self::List(_) => false,
            Self::All(parts) | Self::AtLeast(_, parts, _) => parts.iter().any(Self::subtracts),
            Self::Except(_) => true,
        }
    }

    fn ask(&mut self, row: &[u8], lists: &mut [List]) -> Answer {
        match self {
            Self::List(at) => {
                let list = &mut lists[*at];
                list.skip_to(row);
                match list.head() {
                    Some(head) if head == row => Answer::Member,
                    Some(_) => Answer::NotBefore(*at),
                    None if list.has_unread() => Answer::Unread(*at),
                    None => Answer::End,
                }
            }
            Self::All(parts) => in_all(parts, row, lists),
            Self::AtLeast(count, parts, beyond) => in_at_least(*count, parts, beyond, row, lists),
            Self::Except(both) => match both[0].ask(row, lists) {
                Answer::Member => match both[1].ask(row, lists) {
                    Answer::Member => Answer::Absent,
                    Answer::Unread(list) => Answer::Unread(list),
                    Answer::Absent | Answer::NotBefore(_) | Answer::End => Answer::Member,
                },
                other => other,
            },
        }
    }
}

/// A list is read only if no other part rules the row out.
fn in_all(parts: &mut [Set], row: &[u8], lists: &mut [List]) -> Answer {
    let mut answer = Answer::Member;
    for at in 0..parts.len() {
        match parts[at].ask(row, lists) {
            Answer::Unread(list) if answer == Answer::Member => answer = Answer::Unread(list),
            Answer::Member | Answer::Unread(_) => {}
            refusal => {
                // The parts that refuse most often move to the front, and are read first.
                parts.swap(at.saturating_sub(1), at);
                return refusal;
            }
        }
    }
    answer
}

fn in_at_least(
    count: usize,
    parts: &mut [Set],
    beyond: &mut Vec<usize>,
    row: &[u8],
    lists: &mut [List],
) -> Answer {
    let (mut members, mut absent) = (0, 0);
    beyond.clear();
    for part in parts {
        match part.ask(row, lists) {
            Answer::Member if members + 1 == count => return Answer::Member,
            Answer::Member => members += 1,
            Answer::Absent => absent += 1,
            Answer::NotBefore(list) => beyond.push(list),
            Answer::End => {}
            unread @ Answer::Unread(_) => return unread,
        }
    }
    match count.saturating_sub(members + absent) {
        0 => Answer::Absent,
        missing if missing > beyond.len() => Answer::End,
        missing => Answer::NotBefore(
            *beyond.select_nth_unstable_by_key(missing - 1, |list| lists[*list].head()).1,
        ),
    }
}
