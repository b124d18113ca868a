//! A field that is gone, moved or new is seen.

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

/// The same with one field more, in a message that lies in it.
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
fn samples_have_every_field_and_every_variant() {
    let form = Form::message::<Outer>();
    let samples: Vec<Outer> =
        form.samples.iter().map(|bytes| Outer::decode(&**bytes).unwrap()).collect();
    let inner = || Inner { name: "ore1".to_owned(), numbers: vec![3, 4] };
    let texts = vec![b"gold2".to_vec(), b"ore2".to_vec()];
    let all =
        Outer { number: 2, texts, inner: Some(inner()), choice: Some(Choice::Inner(inner())) };
    let flag = Outer { choice: Some(Choice::Flag(true)), ..Outer::default() };
    assert_eq!(samples, [all, flag]);
}

#[test]
fn a_changed_format_fails_until_the_file_is_updated() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("golden/forms.txt");
    // The file is missing; then a field is added, a field is removed, and a form is replaced.
    for form in [
        Form::message::<Outer>(),
        Form::message::<later::Outer>(),
        Form::message::<Outer>(),
        Form::bytes("Number", [vec![1]], |bytes| Some(bytes.to_vec())),
    ] {
        let forms = [form];
        let problems = check_file(&file, &forms, false);
        assert!(matches!(&problems[..], [line] if line.contains(forms[0].name())), "{problems:?}");
        assert_eq!(check_file(&file, &forms, true), [""; 0]);
        assert_eq!(check_file(&file, &forms, false), [""; 0]);
    }
    assert_eq!(fs::read_to_string(&file).unwrap(), "Number 01\n", "stale lines are dropped");
}

#[test]
fn a_sample_that_does_not_round_trip_fails_even_in_an_update() {
    let directory = tempfile::tempdir().unwrap();
    let forms = [Form::bytes("Number", [vec![1]], |_| Some(vec![2]))];
    let problems = check_file(&directory.path().join("forms.txt"), &forms, true);
    assert_eq!(problems, ["does not round-trip: Number 01"]);
}

#[test]
fn messages_are_found_in_sources() {
    let text = "#[derive(Clone, prost::Message)]\npub(crate) struct A {}\n\
                #[derive(Clone, Debug)]\nstruct B;\n#[derive(Message, Clone)]\nstruct C {}";
    assert_eq!(messages(text).collect::<Vec<_>>(), ["A", "C"]);
}
