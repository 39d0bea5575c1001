//! The numbers by which a session's client knows the rows whose keys do not fit in a [`tid`](crate::tid).

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// How many numbers there are.
pub(crate) const HANDLES: u64 = ((1 << 28) - (1 << 16)) * i16::MAX as u64;

/// Beyond this, a session's oldest handles are dropped.
const HANDLE_BYTES_MAX: usize = 256 << 20;
/// What a handle takes besides its value.
const HANDLE_OVERHEAD: usize = 80;
/// So many outlast their transaction, for programs that edit the rows which they have just shown.
const HANDLES_KEPT: usize = 4096;

/// The rows for which a session has given out handles.
#[derive(Debug)]
pub struct Handles(Mutex<Table>);

#[derive(Debug)]
struct Table {
    /// The number of the first of `rows`. Numbers wrap around at [`HANDLES`].
    first: u64,
    rows: VecDeque<Arc<[u8]>>,
    numbers: HashMap<Arc<[u8]>, u64>,
    bytes: usize,
}

impl Handles {
    /// `start` must be random, so that a handle of another session is unlikely to be one of these.
    pub fn new(start: u64) -> Self {
        let (first, rows, numbers) = (start % HANDLES, VecDeque::new(), HashMap::new());
        Self(Mutex::new(Table { first, rows, numbers, bytes: 0 }))
    }

    pub fn end_transaction(&self) {
        let mut table = self.table();
        if table.rows.len() > HANDLES_KEPT {
            while table.rows.len() > HANDLES_KEPT {
                table.drop_oldest();
            }
            table.rows.shrink_to_fit();
            table.numbers.shrink_to_fit();
        }
    }

    pub(crate) fn number_of(&self, row: &Arc<[u8]>) -> u64 {
        // An allocation that fails must not leave the table half changed.
        metering::unguarded(|| {
            let mut table = self.table();
            if let Some(number) = table.numbers.get(row) {
                return *number;
            }
            while table.bytes > HANDLE_BYTES_MAX {
                table.drop_oldest();
            }
            let number = (table.first + table.rows.len() as u64) % HANDLES;
            table.bytes += row.len() + HANDLE_OVERHEAD;
            table.rows.push_back(row.clone());
            table.numbers.insert(row.clone(), number);
            number
        })
    }

    pub(crate) fn row_of(&self, number: u64) -> Option<Arc<[u8]>> {
        let table = self.table();
        table.rows.get(usize::try_from((number + HANDLES - table.first) % HANDLES).ok()?).cloned()
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    fn drop_oldest(&mut self) {
        if let Some(row) = self.rows.pop_front() {
            self.numbers.remove(&row);
            self.bytes -= row.len() + HANDLE_OVERHEAD;
            self.first = (self.first + 1) % HANDLES;
        }
    }
}
