//! Partial authorization, response filters and errors.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use http::StatusCode;

use super::*;
use crate::{ErrorKind, s3::document::content_md5};

/// Returns a document without its declaration and namespace.
fn content(document: &[u8]) -> String {
    let text = str::from_utf8(document).unwrap().split_once('\n').unwrap().1;
    text.replace(r#" xmlns="http://s3.amazonaws.com/doc/2006-03-01/""#, "")
}

fn filter(forward: &Forward, status: u16, body: &str) -> Result<Bytes, ErrorKind> {
    let (status, body) = (StatusCode::from_u16(status).unwrap(), Bytes::from(body.to_owned()));
    let owns = |name: &str| name.starts_with("own");
    forward.filter_response(status, body, "111122223333", owns).map_err(|error| error.kind)
}

fn allow(profile: Profile, text: &str) -> Forward {
    forward(parse(profile, text).unwrap().authorize(|_| true))
}

#[test]
fn upload_that_is_older_than_its_bucket_is_missing() {
    let created = "2030-01-01T00:00:00.000Z";
    for (upload, creation_date, is_visible) in [
        ("0b1cx1893456000000000001", created, true),
        ("0b1cx1893455999500000000", created, true),
        ("0b1cx1893455998000000000", created, false),
        ("0b1cX1893455998000000000", created, false),
        ("0b1cx1893456000000000001", "", false),
        ("0b1c", created, true),
    ] {
        let id = URL_SAFE_NO_PAD.encode(format!("deployment.{upload}"));
        let parts = allow(Profile::Minio, &format!("GET /bucket/k?uploadId={id}"));
        assert_eq!(parts.check_upload_age(creation_date).is_ok(), is_visible, "{upload}");

        let root = "ListMultipartUploadsResult";
        let body = format!("<{root}><Upload><UploadId>{id}</UploadId></Upload></{root}>");
        let listing = allow(Profile::Minio, "GET /bucket?uploads&prefix=k")
            .upload_listing(&http::Response::new(body.into()), creation_date);
        let listed = content(&listing.unwrap().unwrap().finish());
        assert_eq!(listed.contains(&id), is_visible, "{upload}");
    }
}

#[test]
fn delete_objects_is_authorized_per_key() {
    let text = "POST /bucket?delete|x-amz-checksum-crc32: AAAA||<Delete><Quiet>false</Quiet>
        <Object><Key>own/<!-- -->a<![CDATA[<]]>&#x26;</Key></Object>
        <Object><Key>secret</Key></Object>
        <Object><Key>own/b</Key><VersionId>1</VersionId></Object></Delete>";
    let request = parse(Profile::Moto, text).unwrap();
    let forward = forward(request.clone().authorize(|permission| {
        permission.action == "s3:DeleteObject"
            && permission.resource.starts_with("arn:aws:s3:::bucket/own/")
    }));
    let upstream = forward.upstream_request().unwrap();
    let UpstreamBody::Full(body) = upstream.body() else { panic!("the body is streamed") };
    assert_eq!(
        content(body),
        "<Delete><Quiet>false</Quiet><Object><Key>own/a&lt;&amp;</Key></Object></Delete>"
    );
    assert_eq!(upstream.headers()["content-md5"], content_md5(body));
    assert!(!upstream.headers().contains_key("x-amz-checksum-crc32"));

    let deleted = "<Deleted><Key>own/a&lt;&amp;</Key></Deleted>";
    let denied = "<Code>AccessDenied</Code><Message>Access Denied</Message>";
    let merged = filter(&forward, 200, &format!("<DeleteResult>{deleted}</DeleteResult>")).unwrap();
    assert_eq!(
        content(&merged),
        format!(
            "<DeleteResult>{deleted}<Error><Key>secret</Key>{denied}</Error>\
            <Error><Key>own/b</Key><VersionId>1</VersionId>{denied}</Error></DeleteResult>"
        )
    );
    let Outcome::Respond(body) = request.authorize(|_| false) else { panic!("forwarded") };
    assert_eq!(content(&body).matches(denied).count(), 3);
}

#[test]
fn list_buckets_contains_only_owned_buckets() {
    let bucket = |name| format!("<Bucket><Name>{name}</Name></Bucket>");
    let upstream = format!(
        "<ListAllMyBucketsResult><Owner><ID>root</ID></Owner><Buckets>{}</Buckets>\
        <ContinuationToken>other</ContinuationToken></ListAllMyBucketsResult>",
        ["own-b", "other", "own-a"].map(bucket).concat()
    );
    for (query, names, rest) in [
        ("", &["own-a", "own-b"][..], ""),
        ("max-buckets=1", &["own-a"], "<ContinuationToken>own-a</ContinuationToken>"),
        ("max-buckets=1&continuation-token=own-a", &["own-b"], ""),
        ("prefix=ot", &[], "<Prefix>ot</Prefix>"),
    ] {
        let forward = allow(Profile::Moto, &format!("GET /?{query}"));
        let buckets: String = names.iter().copied().map(bucket).collect();
        assert_eq!(
            content(&filter(&forward, 200, &upstream).unwrap()),
            format!(
                "<ListAllMyBucketsResult><Owner><ID>111122223333</ID></Owner>\
                <Buckets>{buckets}</Buckets>{rest}</ListAllMyBucketsResult>"
            )
        );
        assert!(filter(&forward, 200, "<Other>secret</Other>").is_err());
    }
}

#[test]
fn a_missing_key_is_denied_without_list_bucket() {
    let missing = "<Error><Code>NoSuchKey</Code></Error>";
    assert_eq!(filter(&allow(Profile::Moto, "GET /bucket/k"), 404, missing).unwrap(), missing);
    let request = parse(Profile::Moto, "GET /bucket/k").unwrap();
    let forward = forward(request.authorize(|permission| permission.action == "s3:GetObject"));
    assert_eq!(filter(&forward, 404, missing), Err(ErrorKind::AccessDenied));
    assert_eq!(filter(&forward, 404, ""), Err(ErrorKind::AccessDenied));
    assert!(!forward.must_filter(StatusCode::OK));
}

#[test]
fn a_listing_outside_the_prefix_is_withheld() {
    let forward = allow(Profile::UNPROBED, "GET /bucket?list-type=2&prefix=a%20b/");
    for (entries, is_valid) in [
        ("<Contents><Key>a b/1</Key></Contents>", true),
        ("<EncodingType>url</EncodingType><Contents><Key>a+b%2F1</Key></Contents>", true),
        ("<Contents><Key>a+b/1</Key></Contents>", false),
        ("<CommonPrefixes><Prefix>z/</Prefix></CommonPrefixes>", false),
    ] {
        let body = format!("<ListBucketResult>{entries}</ListBucketResult>");
        assert_eq!(filter(&forward, 200, &body).is_ok(), is_valid, "{entries}");
    }
}

#[test]
fn an_upload_id_of_another_key_is_rejected() {
    let listing = b"<ListMultipartUploadsResult>
        <Upload><Key>k</Key><UploadId>own</UploadId></Upload>
        <Upload><Key>k2</Key><UploadId>other</UploadId></Upload></ListMultipartUploadsResult>";
    for profile in [Profile::Moto, Profile::UNPROBED] {
        for (id, expected) in [("own", None), ("other", Some("NoSuchUpload"))] {
            let request = parse(profile, &format!("DELETE /bucket/k?uploadId={id}")).unwrap();
            let Outcome::CheckUpload(check) = request.authorize(|_| true) else { panic!("{id}") };
            assert_eq!(check.upstream_request().unwrap().uri(), "/bucket?prefix=k&uploads=");
            let error = check.verify(StatusCode::OK, listing).err();
            assert_eq!(error.map(|error| encode_error(&error, "").code), expected);
        }
    }
}

#[test]
fn errors_are_encoded_as_xml() {
    let response = encode_error(&Error::new(ErrorKind::AccessDenied, "<a>&\0"), "id");
    assert_eq!(response.status, StatusCode::FORBIDDEN);
    assert_eq!(
        response.body,
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<Error><Code>AccessDenied</Code>\
        <Message>&lt;a&gt;&amp;\u{fffd}</Message><RequestId>id</RequestId></Error>"
    );
}
