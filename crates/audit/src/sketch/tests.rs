//! A sketch and a glance beside the event that the library decodes.

use proptest::prelude::*;

use super::*;
use crate::{Check, Glance, Identity, alarms, cut};

const FACTS: [&str; 5] =
    [alarms::ADMINISTRATOR, alarms::NEW_NETWORK, alarms::TRIED_NAME, alarms::QUIET, "token"];

/// Few different texts, with lengths on both sides of each bound.
fn text() -> impl Strategy<Value = String> {
    let lengths = prop::sample::select(vec![0, 0, 0, 1, 58, 61, 600, 8_200]);
    let starts = prop::sample::select(vec!["", "arn:a", "arn:b", "arn:c", "arn:\"\n"]);
    (starts, lengths).prop_map(|(start, length)| format!("{start}{}", "é".repeat(length)))
}

/// Each field has a value of its own.
fn identity(text: &str, number: u64) -> Identity {
    let own = |mark: &str| format!("{mark}{text}");
    Identity {
        kind: own("k"),
        principal_id: own("p"),
        arn: own("a"),
        account: number,
        access_key: own("y"),
        name: own("n"),
        issuer_arn: own("i"),
        issuer_id: own("d"),
        issued: number / 2,
        has_mfa: number % 2 == 1,
        source_identity: own("s"),
        provider: own("v"),
    }
}

type Change = (u8, String, String, u64);

fn change(sketch: &mut Sketch, event: &mut Event, (kind, one, two, number): Change) {
    let mut set = |text, field: &mut String| {
        if number % 2 == 0 {
            sketch.set_text(text, &one);
        } else {
            sketch.set_shown(text, &one);
        }
        assert_eq!(sketch.text(text), one);
        field.clone_from(&one);
    };
    match kind {
        0 => set(Text::Service, &mut event.service),
        1 => set(Text::Name, &mut event.name),
        2 => set(Text::Region, &mut event.region),
        3 => set(Text::Address, &mut event.address),
        4 => set(Text::UserAgent, &mut event.user_agent),
        5 => set(Text::Request, &mut event.request),
        6 => set(Text::Response, &mut event.response),
        7 => set(Text::RequestId, &mut event.request_id),
        8 => set(Text::Tls, &mut event.tls),
        9 => set(Text::Host, &mut event.host),
        10 => {
            (event.time, event.account, event.shared_with) = (number, number / 2, number / 3);
            event.read_only = number % 2 == 1;
            sketch.set_number(Number::Time, event.time);
            sketch.set_number(Number::Account, event.account);
            sketch.set_number(Number::SharedWith, event.shared_with);
            sketch.set_number(Number::ReadOnly, event.read_only.into());
        }
        11 => {
            event.identity = identity(&one, number);
            sketch.set_who(&event.identity.who());
        }
        12 => {
            event.id = one.clone().into();
            sketch.set_id(one.as_bytes());
        }
        13 => {
            event.request = serde_json::json!({ "a": one, "b": two }).to_string();
            sketch.set_plain_request(&[("a", &one), ("b", &two)]);
        }
        14 => {
            event.fail("AccessDenied", &one);
            sketch.edit(|event| event.fail("AccessDenied", &one));
        }
        15..18 => {
            event.add_resource(&one);
            sketch.add_resource(&one);
        }
        18..22 => {
            let name = FACTS[usize::try_from(number % 5).unwrap()];
            assert_eq!(sketch.has_fact(name), event.facts.contains_key(name));
            event.note(name, &one);
            sketch.note(name, &one);
        }
        _ => {
            let (action, effect) = (format!("do{}", number % 2), format!("e{number}"));
            sketch.add_check([&action, &one, &effect], Some(&two), [&two, &one].into_iter());
            let statements = vec![two.clone(), one.clone()];
            event.add_check(Check {
                action,
                resource: cut(&one),
                effect,
                policy_type: two,
                statements,
            });
        }
    }
}

fn changes() -> impl Strategy<Value = Vec<Change>> {
    let number = prop_oneof![0_u64..6, any::<u64>()];
    prop::collection::vec((0_u8..30, text(), text(), number), 0..70)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn a_sketch_is_the_event_with_the_same_changes(changes in changes()) {
        let (mut sketch, mut event) = (Sketch::new(&[]), Event::default());
        for next in changes {
            change(&mut sketch, &mut event, next);
            prop_assert_eq!(&Event::decode(sketch.encoded()).unwrap(), &event);
        }
        prop_assert_eq!(Glance::read(sketch.encoded()), Ok(event.glance()));
        prop_assert_eq!((sketch.id(), &sketch.who().identity()), (&event.id[..], &event.identity));
        prop_assert!(sketch.resources().eq(&event.resources));
        // Only empty texts take more room than the library gives them, so no old value is left.
        prop_assert!(sketch.encoded().len() <= event.encoded_len() + 64);
    }
}

/// A block that a node has taken must never break a search.
fn is_read_as_the_library_does(bytes: &[u8]) -> bool {
    let (glance, event) = (Glance::read(bytes), Event::decode(bytes));
    if let Ok(glance) = glance {
        assert_eq!(glance, event.unwrap().glance(), "{bytes:?}");
    }
    glance.is_ok()
}

/// It also fails if `Event` gets a field that a glance does not check.
#[test]
fn a_glance_takes_no_field_that_the_library_refuses() {
    let mut all = Vec::new();
    for tag in 0..2 * tag::END {
        let mut add = |write: &dyn Fn(&mut Vec<u8>)| {
            all.push(Vec::new());
            write(all.last_mut().unwrap());
        };
        add(&|out| put_number(out, tag, 1));
        for bytes in [&b"\xff"[..], b"\x78\x01", "é".as_bytes()] {
            add(&|out| put_bytes(out, tag, bytes));
        }
        for (wire, bytes) in [(1, 8), (3, 0), (4, 0), (5, 4), (6, 0)] {
            add(&|out| {
                prost::encoding::encode_varint((tag << 3 | wire).into(), out);
                out.resize(out.len() + bytes, 7);
            });
        }
    }
    for field in &all {
        for outer in [None, Some(tag::IDENTITY), Some(tag::CHECKS), Some(tag::FACTS)] {
            let mut bytes = Vec::new();
            match outer {
                Some(outer) => put_bytes(&mut bytes, outer, field),
                None => bytes.clone_from(field),
            }
            assert_eq!(
                is_read_as_the_library_does(&bytes),
                Event::decode(&*bytes).is_ok(),
                "{bytes:?}"
            );
        }
    }
}

#[test]
fn a_glance_reads_a_damaged_event_as_the_library_does_or_not_at_all() {
    let (mut sketch, mut event) = (Sketch::new(&[]), Event::default());
    for kind in 0..24 {
        change(&mut sketch, &mut event, (kind, "arn:é".into(), "b".into(), u64::from(kind) << 7));
    }
    let (whole, mut read) = (sketch.encoded(), 0);
    for at in 0..whole.len() {
        is_read_as_the_library_does(&whole[..at]);
        for bit in 0..8 {
            let mut damaged = whole.to_vec();
            damaged[at] ^= 1 << bit;
            read += usize::from(is_read_as_the_library_does(&damaged));
        }
    }
    assert!(read > whole.len() && is_read_as_the_library_does(&whole.repeat(2)));
    assert!(Glance::read(&whole.repeat(RESOURCES_MAX + 1)).is_err());
}
