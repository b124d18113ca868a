//! Creates the schema in an empty file, and rejects files with any other schema.

use rusqlite::{Connection, config::DbConfig};

use crate::{ArchiveError, Result, value};

/// `PRAGMA application_id` of an archive: "TGAL" in ASCII.
const APPLICATION_ID: i32 = 0x5447_414c;
/// `PRAGMA user_version` of the schema in `schema.sql`.
const VERSION: i32 = 1;

/// Verifies the schema marker, or creates the schema if the database is empty.
pub(crate) fn prepare(db: &mut Connection) -> Result<()> {
    let has_wal =
        db.path().is_some_and(|path| std::path::Path::new(&format!("{path}-wal")).exists());
    let number = |sql| value::<i32>(db, sql, []).map(Option::unwrap_or_default);
    let marker = (number("PRAGMA application_id")?, number("PRAGMA user_version")?);
    if marker == (APPLICATION_ID, VERSION) {
        return Ok(());
    }
    if marker != (0, 0) || number("SELECT count(*) FROM sqlite_schema")? > 0 {
        // Closing would otherwise copy the write-ahead log of a crashed process into the file.
        db.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, has_wal)?;
        return Err(ArchiveError::Schema { application_id: marker.0, version: marker.1 });
    }
    db.execute_batch("PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = WAL")?;
    let db = db.transaction()?;
    db.execute_batch(include_str!("schema.sql"))?;
    db.pragma_update(None, "application_id", APPLICATION_ID)?;
    db.pragma_update(None, "user_version", VERSION)?;
    Ok(db.commit()?)
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, ffi::OsString, fs, path::Path};

    use super::*;
    use crate::Archive;

    /// Returns the files of a directory, except for `SQLite`'s shared-memory file.
    fn files(directory: &Path) -> BTreeMap<OsString, Vec<u8>> {
        let entries = fs::read_dir(directory).unwrap().map(std::io::Result::unwrap);
        let entries = entries.filter(|entry| entry.file_name() != "trail-shm");
        entries.map(|entry| (entry.file_name(), fs::read(entry.path()).unwrap())).collect()
    }

    #[test]
    fn other_schemas_are_rejected_and_left_unmodified() {
        let markers = [(0, 0), (0, VERSION), (7, VERSION), (APPLICATION_ID, 2)];
        for ((id, version), crashed) in markers.into_iter().flat_map(|m| [(m, false), (m, true)]) {
            let directory = tempfile::tempdir().unwrap();
            let file = directory.path().join("trail");
            let db = Connection::open(&file).unwrap();
            db.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, crashed).unwrap();
            db.execute_batch(&format!(
                "PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL; CREATE TABLE blocks (name);
                PRAGMA application_id = {id}; PRAGMA user_version = {version}"
            ))
            .unwrap();
            drop(db);
            let before = files(directory.path());
            assert_eq!(before.len(), 1 + usize::from(crashed));
            let error = Archive::open(&file, false).unwrap_err();
            let expected = ArchiveError::Schema { application_id: id, version };
            assert_eq!(error.to_string(), expected.to_string());
            assert!(files(directory.path()) == before, "{error}; crashed: {crashed}");
        }
    }

    #[test]
    fn interrupted_creation_is_completed() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("trail");
        let pragmas = "PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = WAL";
        Connection::open(&file).unwrap().execute_batch(pragmas).unwrap();
        for _ in 0..2 {
            let archive = Archive::open(&file, false).unwrap();
            assert_eq!(archive.last_row().unwrap(), 0);
            assert_eq!(value(&archive.reader(), "PRAGMA auto_vacuum", []).unwrap(), Some(2));
        }
    }
}
