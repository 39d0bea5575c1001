//! The modes of LOCK TABLE, and how FOR UPDATE waits.

use serde::{Deserialize, Serialize};

/// PostgreSQL's table lock modes, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum TableLockMode {
    AccessShare,
    RowShare,
    RowExclusive,
    ShareUpdateExclusive,
    Share,
    ShareRowExclusive,
    Exclusive,
    AccessExclusive,
}

impl TableLockMode {
    /// PostgreSQL's table of conflicts (manual, 13.3.1).
    pub fn conflicts_with(self, other: Self) -> bool {
        use TableLockMode::*;
        // The weakest that each is against; SHARE is not against itself.
        let weakest = match self {
            AccessShare => AccessExclusive,
            RowShare => Exclusive,
            RowExclusive => Share,
            ShareUpdateExclusive => ShareUpdateExclusive,
            Share | ShareRowExclusive => RowExclusive,
            Exclusive => RowShare,
            AccessExclusive => AccessShare,
        };
        other >= weakest && (self, other) != (Share, Share)
    }

    /// The other modes, which queries and writes take, do not conflict with each other.
    pub fn is_strong(self) -> bool {
        self > Self::RowExclusive
    }

    /// Whether nobody else may write meanwhile.
    pub fn keeps_writers_out(self) -> bool {
        self.conflicts_with(Self::RowExclusive)
    }

    /// As pg_locks has it.
    pub fn name(self) -> &'static str {
        match self {
            Self::AccessShare => "AccessShareLock",
            Self::RowShare => "RowShareLock",
            Self::RowExclusive => "RowExclusiveLock",
            Self::ShareUpdateExclusive => "ShareUpdateExclusiveLock",
            Self::Share => "ShareLock",
            Self::ShareRowExclusive => "ShareRowExclusiveLock",
            Self::Exclusive => "ExclusiveLock",
            Self::AccessExclusive => "AccessExclusiveLock",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowLockWait {
    /// As long as `lock_timeout` allows.
    Wait,
    NoWait,
    SkipLocked,
}

#[cfg(test)]
mod tests {
    use super::TableLockMode::{self, *};

    #[test]
    fn table_locks_conflict_as_postgresqls_do() {
        let modes = [
            AccessShare,
            RowShare,
            RowExclusive,
            ShareUpdateExclusive,
            Share,
            ShareRowExclusive,
            Exclusive,
            AccessExclusive,
        ];
        let row = |mode: TableLockMode| -> String {
            let conflicts = modes.iter().map(|other| mode.conflicts_with(*other));
            conflicts.map(|conflicts| if conflicts { 'X' } else { '.' }).collect()
        };
        let table = [
            ".......X", "......XX", "....XXXX", "...XXXXX", "..XX.XXX", "..XXXXXX", ".XXXXXXX",
            "XXXXXXXX",
        ];
        assert_eq!(modes.map(row), table);
    }
}
