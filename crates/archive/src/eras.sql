-- A summary follows from `terms`, and an older build passes over it. So these tables need no new format.
-- `next_term` is the first term that the summary lacks; NULL: it is whole.
CREATE TABLE IF NOT EXISTS eras (era INTEGER PRIMARY KEY, next_term INTEGER);
-- `postings` has three bytes for each event, in ascending order. It is empty where a term is too common.
CREATE TABLE IF NOT EXISTS summaries (
    era INTEGER, term INTEGER, postings BLOB, PRIMARY KEY (era, term)
) WITHOUT ROWID;
-- The ids of large blocks, from apply version 8 on. `items` has nine bytes for each event: its term, and its place.
CREATE TABLE IF NOT EXISTS ids (
    epoch INTEGER, bucket INTEGER, row INTEGER, items BLOB, PRIMARY KEY (epoch, bucket, row)
) WITHOUT ROWID;
-- Those ids in a summary, from apply version 9 on. `first` is the least term of a row.
-- `items` has twelve bytes for each id: its term, and a bit for each epoch of the era.
CREATE TABLE IF NOT EXISTS runs (
    era INTEGER, first INTEGER, items BLOB, PRIMARY KEY (era, first)
) WITHOUT ROWID;
-- The index of the last epoch's large blocks, from apply version 10 on. `ids` has the term of each event's id.
-- `terms` has an item for each other term: its eight bytes, a length, and so many bytes of places. 32 are a bitmap.
CREATE TABLE IF NOT EXISTS waiting (row INTEGER PRIMARY KEY, checksum INTEGER, ids BLOB, terms BLOB);
-- Those terms once their epoch is over. An item begins with two bytes: its block's row, less `first`.
CREATE TABLE IF NOT EXISTS lists (
    epoch INTEGER, term INTEGER, first INTEGER, items BLOB, PRIMARY KEY (epoch, term, first)
) WITHOUT ROWID;
