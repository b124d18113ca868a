//! Golden files for everything that is stored or sent, so that no format changes by accident.
//!
//! Samples are generated: [`Form::message`] discovers the fields of a message by probing
//! ([`schema`]) and fills every field and variant. A golden file has one line per sample, with the
//! name of the form and its bytes in hexadecimal.
//!
//! Until the first tagged release, formats change in place and the files are regenerated in the
//! same commit: `TIDEGATE_GOLDEN=update cargo test --workspace --lib golden`.

mod schema;

use std::{collections::BTreeSet, fs, path::Path};

use prost::Message;
use schema::Schema;

/// Reads bytes and writes them back; `None`: they can't be read.
pub(crate) type Rewrite = fn(&[u8]) -> Option<Vec<u8>>;

/// A kind of bytes that is stored or sent.
#[derive(Debug)]
pub struct Form {
    name: String,
    rewrite: Rewrite,
    samples: Vec<Vec<u8>>,
}

impl Form {
    /// A prost message, under the name of its type. Its samples have every field and every variant that it knows.
    pub fn message<M: Message + Default>() -> Self {
        let path = core::any::type_name::<M>();
        let rewrite: Rewrite = |bytes| M::decode(bytes).ok().map(|m| m.encode_to_vec());
        let samples = Schema::of(rewrite).samples(rewrite);
        let name = path.rsplit("::").next().unwrap_or(path).to_owned();
        Self { name, rewrite, samples }
    }

    /// Bytes of another kind, with a sample of each sort that there is.
    pub fn bytes(name: &str, samples: impl IntoIterator<Item = Vec<u8>>, rewrite: Rewrite) -> Self {
        let samples = samples.into_iter().collect();
        Self { name: name.to_owned(), rewrite, samples }
    }

    /// Its name, as it stands in the file.
    pub fn name(&self) -> &str {
        &self.name
    }
}

/// Compares the samples of `forms` with a golden file, and returns one message per problem.
///
/// With `TIDEGATE_GOLDEN=update`, rewrites the file first.
pub fn check(file: &Path, forms: &[Form]) -> Vec<String> {
    let update = std::env::var_os("TIDEGATE_GOLDEN").is_some_and(|value| value == "update");
    check_file(file, forms, update)
}

fn check_file(file: &Path, forms: &[Form], update: bool) -> Vec<String> {
    let (mut problems, mut expected) = (Vec::new(), Vec::new());
    for form in forms {
        for sample in &form.samples {
            let line = format!("{} {}\n", form.name, hex::encode(sample));
            if (form.rewrite)(sample).as_ref() != Some(sample) {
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
             `TIDEGATE_GOLDEN=update cargo test --workspace --lib golden`",
            file.display()
        ));
    }
    problems
}

/// Messages that the sources of a folder define and that are none of `forms`. Those of tests don't count.
pub fn unlisted(sources: &Path, forms: &[Form]) -> Vec<String> {
    let mut missing = Vec::new();
    let mut folders = vec![sources.to_owned()];
    while let Some(folder) = folders.pop() {
        for path in fs::read_dir(folder).into_iter().flatten().flatten().map(|e| e.path()) {
            if path.is_dir() {
                folders.push(path);
                continue;
            }
            let text = fs::read_to_string(&path).unwrap_or_default();
            let text = text.split("#[cfg(test)]").next().unwrap_or_default();
            missing.extend(messages(text).filter(|name| forms.iter().all(|f| f.name != *name)));
        }
    }
    missing.sort();
    missing
}

/// Names of the messages that a source defines.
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
