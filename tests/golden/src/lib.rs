//! Golden files for everything that is stored or sent, so that no format changes by accident.
//!
//! Samples are generated: [`Format::message`] discovers a message's fields by probing, and fills in
//! every field and variant. [`check`] compares them with a golden file, which has one line per
//! sample: the format's name and the bytes in hexadecimal.
//!
//! After a compatible change, such as a new field, regenerate the files in the same commit:
//! `TIDEGATE_GOLDEN=update cargo test --workspace --tests golden`.

mod schema;

use std::{collections::BTreeSet, fs, path::Path};

use prost::Message;
use schema::Schema;

/// Decodes and re-encodes bytes. Returns `None` if decoding fails.
pub(crate) type RoundTrip = fn(&[u8]) -> Option<Vec<u8>>;

/// A storage or wire format, with samples.
#[derive(Debug)]
pub struct Format {
    name: String,
    round_trip: RoundTrip,
    samples: Vec<Vec<u8>>,
}

impl Format {
    /// Describes a prost message, named after its type. The samples cover every field and variant.
    pub fn message<M: Message + Default>() -> Self {
        let path = core::any::type_name::<M>();
        let round_trip: RoundTrip = |bytes| M::decode(bytes).ok().map(|m| m.encode_to_vec());
        let samples = Schema::discover(round_trip).samples(round_trip);
        let name = path.rsplit("::").next().unwrap_or(path).to_owned();
        Self { name, round_trip, samples }
    }

    /// Describes any other format. `samples` should include every variant.
    pub fn bytes(
        name: &str,
        samples: impl IntoIterator<Item = Vec<u8>>,
        round_trip: RoundTrip,
    ) -> Self {
        let samples = samples.into_iter().collect();
        Self { name: name.to_owned(), round_trip, samples }
    }

    /// Returns the name used in the golden file.
    pub fn name(&self) -> &str {
        &self.name
    }
}

/// Compares the samples of `formats` with a golden file, and returns one message per problem.
///
/// With `TIDEGATE_GOLDEN=update`, rewrites the file first.
pub fn check(file: &Path, formats: &[Format]) -> Vec<String> {
    let update = std::env::var_os("TIDEGATE_GOLDEN").is_some_and(|value| value == "update");
    check_file(file, formats, update)
}

fn check_file(file: &Path, formats: &[Format], update: bool) -> Vec<String> {
    let (mut problems, mut expected) = (Vec::new(), Vec::new());
    for format in formats {
        for sample in &format.samples {
            let line = format!("{} {}\n", format.name, hex::encode(sample));
            if (format.round_trip)(sample).as_ref() != Some(sample) {
                problems.push(format!("does not round-trip: {}", line.trim_end()));
            }
            if !expected.contains(&line) {
                expected.push(line);
            }
        }
    }
    if update {
        let created = file.parent().map_or(Ok(()), fs::create_dir_all);
        if let Err(error) = created.and_then(|()| fs::write(file, expected.concat())) {
            problems.push(format!("cannot write {}: {error}", file.display()));
        }
    }
    let text = fs::read_to_string(file).unwrap_or_default();
    let found: BTreeSet<&str> = text.split_inclusive('\n').collect();
    let expected: BTreeSet<&str> = expected.iter().map(String::as_str).collect();
    let differing = found.symmetric_difference(&expected);
    let names: BTreeSet<&str> = differing.filter_map(|line| line.split(' ').next()).collect();
    if !names.is_empty() {
        problems.push(format!(
            "{}: the format of {names:?} changed. If that is intended, run \
             `TIDEGATE_GOLDEN=update cargo test --workspace --tests golden`",
            file.display()
        ));
    }
    problems
}

/// Returns the prost messages defined under `sources` that are not in `formats`, ignoring test
/// code.
pub fn unlisted_messages(sources: &Path, formats: &[Format]) -> Vec<String> {
    let mut missing = Vec::new();
    let mut dirs = vec![sources.to_owned()];
    while let Some(dir) = dirs.pop() {
        for path in fs::read_dir(dir).into_iter().flatten().flatten().map(|e| e.path()) {
            if path.is_dir() {
                dirs.push(path);
                continue;
            }
            let text = fs::read_to_string(&path).unwrap_or_default();
            let text = text.split("#[cfg(test)]").next().unwrap_or_default();
            missing.extend(messages(text).filter(|name| formats.iter().all(|f| f.name != *name)));
        }
    }
    missing.sort();
    missing
}

/// Returns the names of the prost messages defined in a source file.
fn messages(text: &str) -> impl Iterator<Item = String> {
    text.split("#[derive(").skip(1).filter_map(|part| {
        let (derived, rest) = part.split_once(")]")?;
        let message = derived.split(", ").any(|d| d.rsplit("::").next() == Some("Message"));
        let name = rest.split_once("struct ")?.1.split([' ', '(', ';']).next()?;
        message.then(|| name.to_owned())
    })
}

#[cfg(test)]
mod tests;
