//! Reads the journals at startup, and tells a torn write from damage. Nothing here writes.

use bytes::Bytes;

use super::{
    Changes, MAGIC, Position, SYNCED_FILE, file_name, legacy, numbers, read_rows, split_frame,
};
use crate::{
    StoreError, decode_row,
    files::{Files, damaged},
    manifest::Manifest,
    overlay::Layer,
};

/// The verified contents of the journals.
#[derive(Debug, Default)]
pub(crate) struct Recovered {
    /// The rows of the journals that the manifest's checksum includes.
    pub(crate) included: Layer,
    /// The rows of the later journals.
    pub(crate) later: Layer,
    /// The end of the last intact frame. Anything after it is a torn write.
    pub(crate) end: Position,
    /// The total size of the frames.
    pub(crate) bytes: u64,
}

/// Returns the end and the body of the frame at `start`, if it passes its checksum.
fn read_frame(contents: &Bytes, start: Position) -> Option<(Position, Bytes)> {
    let (checksum, body) = split_frame(contents, usize::try_from(start.offset).ok()?)?;
    let end = start.after(&body);
    (!body.is_empty() && end.checksum == checksum).then_some((end, body))
}

/// The intact frames at the start of one file.
struct Prefix {
    /// The length of the previous journal, according to this one.
    previous_length: u64,
    /// The end of each frame.
    ends: Vec<Position>,
    changes: Changes,
}

/// Reads frames up to the first bad one. Returns `None` if even the file's header is bad.
fn read_prefix(number: u64, contents: &Bytes) -> Option<Prefix> {
    if !contents.starts_with(MAGIC) {
        return None;
    }
    let (mut end, header) = read_frame(contents, Position::start_of(number))?;
    let previous_length = u64::from_le_bytes((*header).try_into().ok()?);
    let mut prefix = Prefix { previous_length, ends: vec![end], changes: Vec::new() };
    while let Some((next, body)) = read_frame(contents, end)
        && let Some(changes) = read_rows(body)
    {
        end = next;
        prefix.ends.push(end);
        prefix.changes.extend(changes);
    }
    Some(prefix)
}

/// Reads the journals that `manifest` needs.
///
/// # Errors
///
/// [`StoreError::Corrupt`] if anything that was synced is missing or wrong.
pub(crate) fn recover(files: &dyn Files, manifest: &Manifest) -> Result<Recovered, StoreError> {
    let record = files.read(SYNCED_FILE)?.and_then(|contents| decode_row(&contents).ok());
    // Without the record, a journal that has lost whole frames would look complete. Only a new
    // store has none yet.
    if record.is_none() && manifest.synced.journal > 0 {
        return Err(damaged(files, SYNCED_FILE, "is missing or fails its checksum"));
    }
    let synced = manifest.synced.max(record.unwrap_or_default());
    let newest = numbers(files)?.last().copied().unwrap_or_default().max(synced.journal);
    let end = Position { journal: manifest.first_journal.saturating_sub(1), ..Position::default() };
    let mut recovered = Recovered { end, ..Recovered::default() };
    for number in manifest.first_journal..=newest {
        let name = file_name(number);
        let contents = files.read(&name)?.ok_or_else(|| damaged(files, &name, "is missing"))?;
        let length = contents.len() as u64;
        let prefix = read_prefix(number, &contents);
        let ends = prefix.as_ref().map_or(&[][..], |prefix| &prefix.ends);
        let intact = ends.last().map_or(0, |end| end.offset);
        recovered.bytes += intact;
        let is_whole = prefix.is_some() && intact == length;
        if number == synced.journal && !ends.contains(&synced) {
            let problem = format!(
                "is damaged after byte {}, and was synced up to byte {}",
                intact.min(synced.offset),
                synced.offset
            );
            return Err(damaged(files, &name, &problem));
        }
        // A journal is synced before the next one is created, so only the newest can be torn.
        if !is_whole && number != newest {
            return Err(damaged(files, &name, &format!("is unreadable after byte {intact}")));
        }
        let Some(prefix) = prefix else { break };
        if number > manifest.first_journal && prefix.previous_length != recovered.end.offset {
            let problem = format!("should have {} bytes", prefix.previous_length);
            return Err(damaged(files, &file_name(number - 1), &problem));
        }
        recovered.end = prefix.ends.last().copied().unwrap_or_default();
        if number <= manifest.checksum_journal {
            recovered.included.extend(prefix.changes);
        } else {
            recovered.later.extend(prefix.changes);
        }
    }
    Ok(recovered)
}

/// Returns the changes in every intact frame, including those after damaged ones.
pub(crate) fn salvage(files: &dyn Files) -> Result<Layer, StoreError> {
    let mut rows = Layer::new();
    for number in numbers(files)? {
        let Some(contents) = files.read(&file_name(number))? else { continue };
        if contents.starts_with(legacy::MAGIC) {
            legacy::read_file(&contents, &mut rows);
            continue;
        }
        let mut offset = 0;
        while offset < contents.len() as u64 {
            match salvage_frame(&contents, Position { journal: number, offset, checksum: 0 }) {
                Some((end, changes)) => {
                    rows.extend(changes);
                    offset = end.offset;
                }
                None => offset += 1,
            }
        }
    }
    Ok(rows)
}

fn salvage_frame(contents: &Bytes, start: Position) -> Option<(Position, Changes)> {
    // At most offsets, parsing fails within a few bytes, whereas the checksum reads the whole body.
    let (_, body) = split_frame(contents, usize::try_from(start.offset).ok()?)?;
    let changes = read_rows(body).filter(|changes| !changes.is_empty())?;
    read_frame(contents, start).map(|(end, _)| (end, changes))
}
