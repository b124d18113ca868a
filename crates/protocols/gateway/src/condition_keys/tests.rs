//! Tests of unknown condition keys and their look-ups.

use http::StatusCode;

use super::{tags::TagLookup, *};
use crate::s3::Profile;

fn permission(action: &str, resource: &str) -> Permission {
    Permission { action: action.into(), resource: resource.into(), context: BTreeMap::new() }
}

fn request(operation: &str) -> RequestFacts<'_> {
    RequestFacts {
        operation,
        signature: None,
        is_secure: false,
        tls_version: None,
        now: UnixMillis(0),
    }
}

#[test]
fn tags_and_inventory_fields_are_the_only_unknown_keys_of_s3() {
    let unknown = |profile| {
        let all = ConditionKeys::new(Vec::new(), profile);
        let mut keys = std::collections::BTreeSet::new();
        for action in include_str!("../../testdata/s3/actions.txt").split_whitespace() {
            // Inventories are forwarded only to moto.
            let is_forwarded = profile == Profile::Moto || action != "s3:PutInventoryConfiguration";
            if action.starts_with("s3:") && is_forwarded {
                keys.extend(all.of(&permission(action, "*"), &request("")).unknown);
            }
        }
        Vec::from_iter(keys)
    };
    let tags = ["aws:resourcetag/*", "s3:buckettag/*", "s3:existingobjecttag/*"];
    assert_eq!(unknown(Profile::Minio), tags);
    assert_eq!(unknown(Profile::UNPROBED), tags);
    assert_eq!(unknown(Profile::Garage), [""; 0]);
    assert_eq!(unknown(Profile::Moto)[3..], ["s3:inventoryaccessibleoptionalfields"]);
}

#[test]
fn object_tags_are_read_from_the_requested_version() {
    let target = |permission: &Permission, pattern, profile| match TagLookup::new(
        permission, pattern, profile,
    )? {
        TagLookup::Get { target, .. } => Some(target),
        TagLookup::NoResource => None,
    };
    let (tag, moto) = ("s3:existingobjecttag/*", Profile::Moto);
    let mut get = permission("s3:GetObjectVersion", "arn:aws:s3:::photos/a b?");
    assert_eq!(target(&get, tag, moto), None);
    get.context.insert("s3:versionid".into(), vec!["v1".into()]);
    let object = target(&get, tag, moto).unwrap();
    assert!(object.starts_with("/photos/a%20b%3F?tagging") && object.ends_with("&versionId=v1"));
    assert!(target(&get, "s3:buckettag/*", moto).unwrap().starts_with("/photos?tagging"));
    assert_eq!(target(&get, tag, Profile::UNPROBED), None);
    let escape = permission("s3:GetObject", "arn:aws:s3:::photos/../other/a");
    assert_eq!(target(&escape, tag, Profile::SeaweedFs), None);
}

#[test]
fn only_a_clear_response_determines_tags() {
    let xml = "<Tagging><TagSet><Tag><Key>a&amp;</Key><Value/></Tag></TagSet></Tagging>";
    for (status, body, expected) in [
        (200, xml, Some(Values::from([("a&".to_owned(), vec![String::new()])]))),
        (404, "<Error><Code>NoSuchTagSet</Code></Error>", Some(Values::new())),
        (404, "no route", None),
        (403, "<Error><Code>AccessDenied</Code></Error>", None),
        (200, "<ListBucketResult/>", None),
    ] {
        let status = StatusCode::from_u16(status).unwrap();
        assert_eq!(TagLookup::read(status, body.as_bytes()), expected, "{body}");
    }
}
