//! Fuzzes the start of a store whose journals, sync record or manifest have changed.
//!
//! The input is a history of writes and the changes to the resulting files. The store must report
//! damage, or have exactly a prefix of the history that includes every synced write. A change
//! beyond the last sync is a torn write, and must not be reported (ADR 53).

#![no_main]

#[path = "journal/disk.rs"]
mod disk;

use std::collections::BTreeMap;

use arbitrary::Arbitrary;
use bytes::{Buf as _, Bytes};
use libfuzzer_sys::fuzz_target;
use tidegate_store::{Batch, Engine as _, StoreError, Tree};

use self::disk::{Disk, File, Rows};

/// Journals are retained for their Raft log rows, so that tree takes another path.
const TREES: [Tree; 2] = [Tree::Local, Tree::Log];

#[derive(Arbitrary, Debug)]
struct Input {
    /// The engine starts a new journal after four times this many bytes.
    buffer_size: u8,
    history: Vec<Write>,
    change: Change,
}

#[derive(Arbitrary, Debug)]
struct Write {
    /// The tree and key of each row, and its value unless it is deleted.
    rows: Vec<(u8, Option<Vec<u8>>)>,
    then: AfterWrite,
}

#[derive(Arbitrary, Debug)]
enum AfterWrite {
    Sync,
    WriteOut,
    Restart,
}

#[derive(Arbitrary, Debug)]
enum Change {
    Damage(Vec<Damage>),
    /// Appends a frame with this body and a valid checksum, so that it reaches the row decoder.
    Frame(Vec<u8>),
}

#[derive(Arbitrary, Debug)]
struct Damage {
    file: u8,
    offset: u16,
    kind: DamageKind,
}

#[derive(Arbitrary, Debug)]
enum DamageKind {
    FlipBit(u8),
    Truncate,
    Zero(u8),
    Overwrite(Vec<u8>),
    /// A misdirected write: the bytes come from elsewhere on the disk.
    Copy {
        file: u8,
        offset: u16,
        length: u8,
    },
    Remove,
}

/// The files after a crash, and the states that they may be recovered to.
struct Crash {
    disk: Disk,
    /// The state at the last sync, and after each later write.
    states: Vec<Rows>,
}

fn write_history(history: &[Write], buffered_max: usize) -> Crash {
    let disk = Disk::default();
    let mut engine = disk.open(buffered_max).expect("a new store opens");
    let mut state = Rows::new();
    let mut states = vec![state.clone()];
    for write in history {
        let mut batch = Batch::default();
        for (number, value) in &write.rows {
            let tree = TREES[usize::from(number % 2)];
            let key = number % 16;
            let full_key = Bytes::from(vec![tree as u8, key]);
            if let Some(value) = value {
                batch.put(tree, vec![key], value.clone());
                state.insert(full_key, value.clone().into());
            } else {
                batch.delete(tree, vec![key]);
                state.remove(&full_key);
            }
        }
        engine.apply(&batch).expect("the disk does not fail");
        match write.then {
            AfterWrite::WriteOut => engine.write_out().expect("the disk does not fail"),
            AfterWrite::Sync => {
                engine.sync().expect("the disk does not fail");
                states.clear();
            }
            AfterWrite::Restart => {
                drop(engine);
                engine = disk.open(buffered_max).expect("an intact store opens");
                states.clear();
            }
        }
        states.push(state.clone());
    }
    // Dropping the engine syncs it, so copy the disk first.
    Crash { disk: disk.copy(), states }
}

/// Returns the name of a journal, the sync record or the manifest.
fn select(files: &BTreeMap<String, File>, number: u8) -> Option<String> {
    let names: Vec<&String> = files.keys().filter(|name| *name != "FORMAT").collect();
    Some(names[usize::from(number).checked_rem(names.len())?].clone())
}

fn overwrite(contents: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    contents.resize(contents.len().max(offset + bytes.len()), 0);
    contents[offset..][..bytes.len()].copy_from_slice(bytes);
}

/// Changes a file. Returns `true` if a power loss could have done that.
fn damage(disk: &Disk, damage: &Damage) -> Option<bool> {
    let newest = format!("journal-{}", disk.newest_journal());
    let mut files = disk.files();
    let name = select(&files, damage.file)?;
    let mut contents = files[&name].contents.clone();
    let offset = usize::from(damage.offset) % (contents.len() + 1);
    match &damage.kind {
        DamageKind::FlipBit(bit) => *contents.get_mut(offset)? ^= 1 << (bit % 8),
        DamageKind::Truncate => contents.truncate(offset),
        DamageKind::Zero(length) => overwrite(&mut contents, offset, &vec![0; (*length).into()]),
        DamageKind::Overwrite(bytes) => {
            // The fuzzer copies the operands of comparisons into its input, and would forge a
            // checksum without the mask. The store does not claim to detect that.
            let masked: Vec<u8> = bytes.iter().map(|byte| byte ^ 0x5a).collect();
            overwrite(&mut contents, offset, &masked);
        }
        DamageKind::Copy { file, offset: start, length } => {
            let source = &files[&select(&files, *file)?].contents;
            let source = &source[usize::from(*start) % (source.len() + 1)..];
            overwrite(&mut contents, offset, &source[..source.len().min((*length).into())]);
        }
        DamageKind::Remove => {
            files.remove(&name);
            return Some(false);
        }
    }
    let file = files.get_mut(&name)?;
    file.contents = contents;
    Some(name == newest && offset >= file.synced_length)
}

fn check_damage(crash: &Crash, damages: &[Damage]) {
    let mut is_only_torn = true;
    for one in damages {
        is_only_torn &= damage(&crash.disk, one).unwrap_or(true);
    }
    match crash.disk.recover() {
        Ok(rows) if damages.is_empty() => assert_eq!(Some(&rows), crash.states.last()),
        Ok(rows) => assert!(crash.states.contains(&rows), "not a prefix of the history: {rows:?}"),
        Err(StoreError::Corrupt(_)) if !is_only_torn => {}
        Err(error) => panic!("the store did not open: {error}"),
    }
}

/// Applies a frame's body as the format describes it. Returns `None` if it is malformed.
fn apply_body(mut rows: Rows, mut body: &[u8]) -> Option<Rows> {
    fn field(body: &mut &[u8]) -> Option<Bytes> {
        let length = body.try_get_u32_le().ok()?.try_into().ok()?;
        body.split_off(..length).map(Bytes::copy_from_slice)
    }
    while let Ok(kind) = body.try_get_u8() {
        match (kind, field(&mut body)?) {
            (_, key) if key.is_empty() => return None,
            (0, key) => rows.remove(&key),
            (1, key) => rows.insert(key, field(&mut body)?),
            _ => return None,
        };
    }
    Some(rows)
}

fn check_frame(crash: &Crash, body: &[u8]) {
    let number = crash.disk.newest_journal();
    let mut files = crash.disk.files();
    let file = files.get_mut(&format!("journal-{number}")).expect("it exists");
    file.contents.truncate(file.end_of_frames());
    let journal = &mut file.contents;
    let position = [number, journal.len() as u64].map(u64::to_le_bytes).concat();
    journal.extend(u32::try_from(body.len()).expect("inputs are short").to_le_bytes());
    journal.extend(crc32fast::hash(&[&position, body].concat()).to_le_bytes());
    journal.extend(body);
    drop(files);

    let before = crash.states.last().expect("there is always a state");
    let expected = apply_body(before.clone(), body).unwrap_or_else(|| before.clone());
    assert_eq!(crash.disk.recover(), Ok(expected), "a frame applies completely or not at all");
}

fuzz_target!(|input: Input| {
    let crash = write_history(&input.history, 4 * usize::from(input.buffer_size));
    match &input.change {
        Change::Damage(damages) => check_damage(&crash, damages),
        Change::Frame(body) => check_frame(&crash, body),
    }
});
