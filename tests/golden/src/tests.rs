//! Tests that added, removed and changed fields are detected.

use prost::{Message, Oneof};

use super::*;

#[derive(Clone, PartialEq, Message)]
struct Inner {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(fixed32, repeated, tag = "3")]
    numbers: Vec<u32>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Choice {
    #[prost(message, tag = "7")]
    Inner(Inner),
    #[prost(bool, tag = "5")]
    Flag(bool),
}

#[derive(Clone, PartialEq, Message)]
struct Outer {
    #[prost(uint64, tag = "1")]
    number: u64,
    #[prost(bytes = "vec", repeated, tag = "2")]
    texts: Vec<Vec<u8>>,
    #[prost(message, optional, tag = "4")]
    inner: Option<Inner>,
    #[prost(oneof = "Choice", tags = "7, 5")]
    choice: Option<Choice>,
}

/// The same messages, with an extra field in the nested one.
mod later {
    use super::{Choice, Message};

    #[derive(Clone, PartialEq, Message)]
    struct Inner {
        #[prost(string, tag = "1")]
        name: String,
        #[prost(fixed32, repeated, tag = "3")]
        numbers: Vec<u32>,
        #[prost(bool, tag = "9")]
        new: bool,
    }

    #[derive(Clone, PartialEq, Message)]
    pub(super) struct Outer {
        #[prost(uint64, tag = "1")]
        number: u64,
        #[prost(bytes = "vec", repeated, tag = "2")]
        texts: Vec<Vec<u8>>,
        #[prost(message, optional, tag = "4")]
        inner: Option<Inner>,
        #[prost(oneof = "Choice", tags = "7, 5")]
        choice: Option<Choice>,
    }
}

#[test]
fn samples_cover_every_field_and_variant() {
    let format = Format::message::<Outer>();
    let samples: Vec<Outer> =
        format.samples.iter().map(|bytes| Outer::decode(&**bytes).unwrap()).collect();
    let inner = || Inner { name: "ore1".to_owned(), numbers: vec![3, 4] };
    let texts = vec![b"gold2".to_vec(), b"ore2".to_vec()];
    let all =
        Outer { number: 2, texts, inner: Some(inner()), choice: Some(Choice::Inner(inner())) };
    let flag = Outer { choice: Some(Choice::Flag(true)), ..Outer::default() };
    assert_eq!(samples, [all, flag]);
}

#[test]
fn changed_format_fails_until_updated() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("golden/forms.txt");
    // The file is missing; then a field is added, a field is removed, and a format is replaced.
    for format in [
        Format::message::<Outer>(),
        Format::message::<later::Outer>(),
        Format::message::<Outer>(),
        Format::bytes("Number", [vec![1]], |bytes| Some(bytes.to_vec())),
    ] {
        let formats = [format];
        let problems = check_file(&file, &formats, false);
        assert!(
            matches!(&problems[..], [line] if line.contains(formats[0].name())),
            "{problems:?}"
        );
        assert_eq!(check_file(&file, &formats, true), [""; 0]);
        assert_eq!(check_file(&file, &formats, false), [""; 0]);
    }
    assert_eq!(fs::read_to_string(&file).unwrap(), "Number 01\n", "stale lines are dropped");
}

#[test]
fn broken_round_trip_fails_even_in_update() {
    let directory = tempfile::tempdir().unwrap();
    let formats = [Format::bytes("Number", [vec![1]], |_| Some(vec![2]))];
    let problems = check_file(&directory.path().join("forms.txt"), &formats, true);
    assert_eq!(problems, ["does not round-trip: Number 01"]);
}

#[test]
fn finds_messages_in_sources() {
    let text = "#[derive(Clone, prost::Message)]\npub(crate) struct A {}\n\
                #[derive(Clone, Debug)]\nstruct B;\n#[derive(Message, Clone)]\nstruct C {}";
    assert_eq!(messages(text).collect::<Vec<_>>(), ["A", "C"]);
}
