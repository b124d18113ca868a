-- Times are milliseconds since the Unix epoch.
-- Segments: runs of blocks in arrival order. `oldest` and `newest` are event times; `began` is
-- this node's local time.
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
CREATE INDEX unauthenticated ON blocks (node, newest) WHERE kind = 2;
CREATE TABLE bodies (row INTEGER PRIMARY KEY, bytes BLOB);
-- Conflicting hashes for the same key are all kept.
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
-- The bytes that each account pays for in a segment, and their sums over all segments (usage.rs).
CREATE TABLE costs (
    epoch INTEGER, pool INTEGER, account INTEGER, bytes INTEGER, PRIMARY KEY (epoch, pool, account)
) WITHOUT ROWID;
CREATE TABLE usage (
    version INTEGER PRIMARY KEY AUTOINCREMENT,
    pool INTEGER, account INTEGER, bytes INTEGER, UNIQUE (pool, account)
);

-- The search index. `checksum` covers the table's name, the row's key and its blobs (table.rs).

-- The ids of small blocks, and the terms of blocks that do not wait for a merge. `places` has one
-- byte for each event of the block that has the term.
CREATE TABLE terms (
    epoch INTEGER, term INTEGER, row INTEGER, places BLOB, checksum INTEGER,
    PRIMARY KEY (epoch, term, row)
) WITHOUT ROWID;
-- The index of the latest blocks of requests. `ids` has the term of each event's id. `terms` has
-- an item for each other term: its eight bytes, a length, and that many offsets (32: a bitmap).
CREATE TABLE waiting (row INTEGER PRIMARY KEY, checksum INTEGER, ids BLOB, terms BLOB);
-- Those terms after a merge. An item starts with two bytes: its block's row minus
-- `first`.
CREATE TABLE lists (
    epoch INTEGER, term INTEGER, first INTEGER, items BLOB, checksum INTEGER,
    PRIMARY KEY (epoch, term, first)
) WITHOUT ROWID;
-- The ids of large blocks. `items` has nine bytes for each event: its term and its offset.
CREATE TABLE ids (
    epoch INTEGER, bucket INTEGER, row INTEGER, items BLOB, checksum INTEGER,
    PRIMARY KEY (epoch, bucket, row)
) WITHOUT ROWID;
-- `next_term` is the first term that is missing from the segment group's summary, in eight bytes.
-- It is empty once the summary is complete.
CREATE TABLE eras (era INTEGER PRIMARY KEY, next_term BLOB, checksum INTEGER);
-- `postings` has three bytes for each event, in ascending order; empty: the term is too common.
CREATE TABLE summaries (
    era INTEGER, term INTEGER, postings BLOB, checksum INTEGER, PRIMARY KEY (era, term)
) WITHOUT ROWID;
-- The summary of `ids`. `first` is the smallest term of a row. `items` has twelve bytes for each
-- id: its term, and a bit for each segment of the group.
CREATE TABLE runs (
    era INTEGER, first INTEGER, items BLOB, checksum INTEGER, PRIMARY KEY (era, first)
) WITHOUT ROWID;
