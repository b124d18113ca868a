-- Times are milliseconds since the Unix epoch.
PRAGMA auto_vacuum = INCREMENTAL;
PRAGMA journal_mode = WAL;
BEGIN;
-- Blocks that arrived one after the other. `oldest` and `newest` are the times of their events,
-- `began` is this node's own time.
CREATE TABLE epochs (
    epoch INTEGER PRIMARY KEY AUTOINCREMENT,
    began INTEGER, oldest INTEGER, newest INTEGER, weight INTEGER, is_indexed INTEGER
);
CREATE INDEX epochs_by_time ON epochs (newest, oldest);
CREATE TABLE blocks (
    row INTEGER PRIMARY KEY AUTOINCREMENT,
    name BLOB UNIQUE, epoch INTEGER, node INTEGER, kind INTEGER, oldest INTEGER, newest INTEGER
);
CREATE INDEX blocks_by_epoch ON blocks (epoch);
CREATE INDEX strangers ON blocks (node, newest) WHERE kind = 2;
CREATE TABLE bodies (row INTEGER PRIMARY KEY, bytes BLOB);
-- `places` has a byte for each event of the block that has the term.
CREATE TABLE terms (
    epoch INTEGER, term INTEGER, row INTEGER, places BLOB, PRIMARY KEY (epoch, term, row)
) WITHOUT ROWID;
-- A second hash for one key stands beside the first.
CREATE TABLE digests (
    account INTEGER, time INTEGER, sink TEXT, key TEXT, hash TEXT, row INTEGER,
    PRIMARY KEY (account, time, sink, key, hash)
) WITHOUT ROWID;
CREATE INDEX digests_by_row ON digests (row);
CREATE TABLE witnesses (row INTEGER, node INTEGER, PRIMARY KEY (row, node)) WITHOUT ROWID;
CREATE TABLE statuses (
    account INTEGER, name TEXT, node INTEGER, time INTEGER, bytes BLOB, PRIMARY KEY (account, name)
);
CREATE TABLE public_keys (key BLOB PRIMARY KEY, oldest INTEGER, newest INTEGER);
CREATE TABLE facts (name TEXT PRIMARY KEY, value BLOB);
PRAGMA user_version = 1;
COMMIT;
