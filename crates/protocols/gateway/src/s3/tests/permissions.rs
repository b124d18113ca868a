//! Actions, resources and condition keys.

use super::*;
use crate::Permission;

/// Formats a permission as `Action resource key=value ...`, without the common prefixes.
fn describe(permission: &Permission) -> String {
    let context = permission.context.iter().map(|(key, v)| format!("{key}={}", v.join(",")));
    let words = [permission.action.clone(), permission.resource.replace("arn:aws:s3:::", "")];
    words.into_iter().chain(context).collect::<Vec<_>>().join(" ").replace("s3:", "")
}

fn check(text: &str, expected: &[&str]) {
    let request = parse(Profile::SeaweedFs, text).unwrap();
    assert_eq!(request.permissions().map(describe).collect::<Vec<_>>(), expected, "{text}");
    for missing in request.permissions() {
        let outcome = request.clone().authorize(|permission| permission != missing);
        assert!(matches!(outcome, Outcome::Denied(denied) if denied == *missing), "{text}");
    }
}

#[test]
fn a_directory_marker_on_seaweedfs_cannot_reach_the_object_of_the_same_name() {
    let delete = |object: &str| {
        format!("POST /bucket?delete||<Delete><Object><Key>a/</Key>{object}</Object></Delete>")
    };
    for text in ["DELETE /bucket/a/", &delete("")] {
        let request = parse(Profile::SeaweedFs, text).unwrap();
        let permissions: Vec<_> = request.permissions().map(describe).collect();
        assert_eq!(permissions, ["DeleteObject bucket/a/", "DeleteObject bucket/a"]);
    }
    for profile in [Profile::Rclone, Profile::UNPROBED] {
        assert_eq!(classify(profile, "GET /bucket/a/"), "InvalidArgument");
        assert_eq!(classify(profile, &delete("")), "InvalidArgument");
    }
    let put = parse(Profile::SeaweedFs, "PUT /bucket/a/").unwrap();
    assert_eq!(put.head().body_kind(), BodyKind::Empty);
    for text in [
        "PUT /bucket/a//",
        "GET /bucket/a/?tagging",
        "GET /bucket/a/?versionId=1",
        "POST /bucket/a/?uploads",
        "PUT /bucket/b|x-amz-copy-source: bucket/a/",
        &delete("<VersionId>1</VersionId>"),
    ] {
        assert_eq!(classify(Profile::SeaweedFs, text), "InvalidArgument", "{text}");
    }
}

#[test]
fn listings_and_versions() {
    check("GET /", &["ListAllMyBuckets *"]);
    check("GET /bucket", &["ListBucket bucket"]);
    check("GET /bucket?prefix=", &["ListBucket bucket prefix="]);
    check(
        "GET /bucket?versions&prefix=a/&delimiter=/&max-keys=%2B5",
        &["ListBucketVersions bucket delimiter=/ max-keys=5 prefix=a/"],
    );
    check("HEAD /bucket/a%20b?versionId=1", &["GetObjectVersion bucket/a b versionid=1"]);
    check("GET /bucket/k?tagging&versionId=1", &["GetObjectVersionTagging bucket/k versionid=1"]);
    check("GET /bucket/k?retention&versionId=1", &["GetObjectRetention bucket/k versionid=1"]);
    check(
        "GET /bucket/k?attributes&versionId=1",
        &[
            "GetObjectVersionAttributes bucket/k versionid=1",
            "GetObjectVersion bucket/k versionid=1",
        ],
    );
}

#[test]
fn uploads_and_copies() {
    check(
        "PUT /bucket/k?uploadId=YS5i&partNumber=1",
        &["PutObject bucket/k ObjectCreationOperation=false"],
    );
    check(
        "PUT /bucket/k|if-none-match: *|x-amz-server-side-encryption: AES256",
        &["PutObject bucket/k ObjectCreationOperation=true if-none-match=* \
            x-amz-server-side-encryption=AES256"],
    );
    check(
        "PUT /bucket/k?uploadId=YS5i&partNumber=1|x-amz-copy-source: /source/%61?versionId=2",
        &[
            "PutObject bucket/k ObjectCreationOperation=false x-amz-copy-source=source/a",
            "GetObjectVersion source/a versionid=2",
        ],
    );
    check(
        "POST /bucket/k?uploads|x-amz-acl: private",
        &["PutObject bucket/k ObjectCreationOperation=false x-amz-acl=private"],
    );
    check(
        "PUT /bucket/k?acl&versionId=1|x-amz-acl: private",
        &["PutObjectVersionAcl bucket/k versionid=1 x-amz-acl=private"],
    );
    for (header, action, key) in [
        ("x-amz-tagging: a=1", "PutObjectTagging", "RequestObjectTag/a=1 RequestObjectTagKeys=a"),
        ("x-amz-object-lock-mode: COMPLIANCE", "PutObjectRetention", "object-lock-mode=COMPLIANCE"),
        ("x-amz-object-lock-legal-hold: ON", "PutObjectLegalHold", "object-lock-legal-hold=ON"),
    ] {
        let rest = format!("bucket/k ObjectCreationOperation=false {key}");
        check(
            &format!("POST /bucket/k?uploads|{header}"),
            &[&format!("PutObject {rest}"), &format!("{action} {rest}")],
        );
    }
}

#[test]
fn documents_and_object_lock() {
    check(
        "PUT /bucket/k?tagging||<Tagging><TagSet>\
            <Tag><Key>a</Key><Value/></Tag></TagSet></Tagging>",
        &["PutObjectTagging bucket/k RequestObjectTag/a= RequestObjectTagKeys=a"],
    );
    check(
        "PUT /bucket/k?retention||<Retention><Mode>GOVERNANCE</Mode>\
            <RetainUntilDate>2030-01-10T12:00:00Z</RetainUntilDate></Retention>",
        &["PutObjectRetention bucket/k object-lock-mode=GOVERNANCE \
            object-lock-remaining-retention-days=10 \
            object-lock-retain-until-date=2030-01-10T12:00:00Z"],
    );
    check(
        "DELETE /bucket/k|x-amz-bypass-governance-retention: True",
        &["DeleteObject bucket/k", "BypassGovernanceRetention bucket/k"],
    );
    check(
        "PUT /bucket|x-amz-bucket-object-lock-enabled: true",
        &[
            "CreateBucket bucket",
            "PutBucketObjectLockConfiguration bucket",
            "PutBucketVersioning bucket",
        ],
    );
    check(
        "PUT /bucket|x-amz-acl: private||<CreateBucketConfiguration>\
            <LocationConstraint>EU</LocationConstraint></CreateBucketConfiguration>",
        &["CreateBucket bucket locationconstraint=EU x-amz-acl=private"],
    );
}

#[test]
fn existence_is_checked_on_the_bucket_that_is_read() {
    let existence = |text| parse(Profile::Moto, text).unwrap().existence_permission().map(describe);
    assert_eq!(existence("HEAD /bucket/k").unwrap(), "ListBucket bucket prefix=k");
    let copy = "PUT /bucket/k|x-amz-copy-source: source/a";
    assert_eq!(existence(copy).unwrap(), "ListBucket source prefix=a");
    assert_eq!(existence("PUT /bucket/k"), None);
}

#[test]
fn only_bucket_creation_and_deletion_change_ownership() {
    let all = Operation::ALL.iter().copied();
    let found: Vec<_> = all.filter(|op| op.handling() == Handling::ChangesOwnership).collect();
    assert_eq!(found, [Operation::CreateBucket, Operation::DeleteBucket]);
}
