//! Backups that notice a broken chain, and restores that bring back all that a table needs.
