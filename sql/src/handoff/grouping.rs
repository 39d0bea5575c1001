//! Chooses how many hints of a batch share the next transaction.
//!
//! A hint can take seconds to fail. So the hints before it are merged without it, and it is then tried alone.

pub(super) struct Grouping {
    limit: usize,
    next: usize,
    /// The hint after the next transaction has failed before.
    precedes_suspect: bool,
}

impl Grouping {
    pub fn new(limit: usize) -> Self {
        Self { limit, next: limit, precedes_suspect: false }
    }

    pub fn hints_max(&self) -> usize {
        self.next
    }

    pub fn note_commit(&mut self) {
        self.next = match std::mem::take(&mut self.precedes_suspect) {
            true => 1,
            false => (2 * self.next).min(self.limit),
        };
    }

    /// `position`: of the hint that has failed within its transaction, if that is known.
    pub fn note_failure(&mut self, position: Option<usize>) {
        let before = position.unwrap_or(0);
        (self.next, self.precedes_suspect) = (before.max(1), before > 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hints_before_a_failed_one_share_a_transaction_without_it() {
        let mut grouping = Grouping::new(64);
        grouping.note_failure(Some(6));
        let sizes = [(); 4].map(|()| {
            let size = grouping.hints_max();
            grouping.note_commit();
            size
        });
        assert_eq!(sizes, [6, 1, 2, 4]);
    }

    #[test]
    fn after_a_failure_of_no_known_hint_transactions_grow_from_one() {
        let mut grouping = Grouping::new(3);
        grouping.note_failure(None);
        assert_eq!(grouping.hints_max(), 1);
        grouping.note_commit();
        grouping.note_commit();
        assert_eq!(grouping.hints_max(), 3);
    }
}
