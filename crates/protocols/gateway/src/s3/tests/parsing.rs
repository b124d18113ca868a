//! Requests that an upstream could misread, and the rebuilt form of valid ones.

use super::{Profile::*, *};

/// Checks lines of the form `REQUEST => OPERATION OR ERROR CODE`.
fn check(profile: Profile, table: &str) {
    for line in table.trim().lines() {
        let (request, expected) = line.trim().rsplit_once(" => ").unwrap();
        assert_eq!(classify(profile, request), expected, "{profile:?}: {request}");
    }
}

#[test]
fn aliasing_keys_are_rejected_wherever_they_occur() {
    // Each key, with the profiles that accept it.
    let cases: [(&str, &[Profile]); 15] = [
        ("secret/x", &Profile::ALL),
        ("a..b/.c/...", &Profile::ALL),
        ("/secret/x", &[Moto]),
        ("public/../secret/x", &[Moto, Garage]),
        ("../other/secret/x", &[Moto, Garage]),
        ("secret//x", &[Moto, Garage]),
        ("secret/./x", &[Moto, Garage]),
        ("secret\\x", &[Moto, Garage, Minio, Rclone]),
        ("secret/x//", &[Moto, Garage]),
        ("secret/x.versions/v_1", &[Moto, Garage, Minio, Rclone]),
        (".uploads/id/1.part", &[Moto, Garage, Minio, Rclone]),
        ("secret__XLDIR__", &[Moto, Garage, SeaweedFs, Rclone]),
        ("secret/xl.meta", &[Moto, Garage, SeaweedFs, Rclone]),
        ("secret/xl.meta.bkp/x", &[Moto, Garage, SeaweedFs, Rclone]),
        (".system-d26a9498-cb7c-4a87-a44a-8ae204f5ba6c/a", &[Moto, Garage, SeaweedFs, Rclone]),
    ];
    for (key, accepting) in cases {
        let encoded = key.replace('.', "%2e").replace('/', "%2F").replace('\\', "%5C");
        let mut requests = vec![format!(
            "POST /bucket?delete||<Delete><Object><Key>{key}</Key></Object></Delete>"
        )];
        for spelling in [key.replace('\\', "%5c"), encoded] {
            requests.push(format!("GET /bucket/{spelling}"));
            requests.push(format!("GET /{spelling}|host: bucket.s3.test"));
            requests.push(format!("PUT /bucket/k|x-amz-copy-source: /bucket/{spelling}"));
            requests.push(format!("PUT /bucket/k?x-amz-copy-source=bucket/{spelling}"));
            let listings = ["prefix", "marker", "list-type=2&start-after", "uploads&key-marker"];
            if !key.ends_with('/') {
                requests.extend(listings.map(|name| format!("GET /bucket?{name}={spelling}")));
            }
        }
        for profile in Profile::ALL {
            for request in &requests {
                if request.contains("?prefix=") && profile.excludes_prefix(key) {
                    let outcome = parse(profile, request).unwrap().authorize(|_| true);
                    assert!(!accepting.contains(&profile), "{profile:?}: {request}");
                    assert!(matches!(outcome, Outcome::Respond(_)), "{profile:?}: {request}");
                    continue;
                }
                let is_rejected = classify(profile, request) == "InvalidArgument";
                assert_eq!(is_rejected, !accepting.contains(&profile), "{profile:?}: {request}");
                let is_valid = parse(profile, request).is_ok_and(|r| r.invalid_objects.is_empty());
                assert_eq!(is_valid, !is_rejected, "{request}");
            }
        }
    }
}

#[test]
fn sub_resources_that_an_upstream_ignores_are_not_forwarded() {
    for profile in Profile::ALL {
        check(
            profile,
            "DELETE /bucket?inventory&id=1 => NotImplemented
            DELETE /bucket?accelerate => NotImplemented
            DELETE /bucket?replication => NotImplemented
            DELETE /bucket?analytics&id=1 => NotImplemented
            DELETE /bucket?versioning => InvalidArgument
            GET /bucket/k?torrent => NotImplemented
            PUT /bucket/k?acl => MissingSecurityHeader",
        );
        for name in ["publicAccessBlock", "ownershipControls", "policy", "cors"] {
            let request = parse(profile, &format!("DELETE /bucket?{name}")).unwrap();
            assert!(matches!(request.authorize(|_| true), Outcome::Local { .. }), "{name}");
        }
    }
    for profile in Profile::ALL.into_iter().filter(|profile| *profile != Moto) {
        check(
            profile,
            "DELETE /bucket?website => NotImplemented
            GET /bucket?inventory => NotImplemented
            POST /bucket/k?select&select-type=2 => NotImplemented
            GET /bucket/k?id=1&id=2 => GetObject",
        );
    }
    for profile in [Rclone, Profile::UNPROBED] {
        check(
            profile,
            "DELETE /bucket?encryption => NotImplemented
            DELETE /bucket?lifecycle => NotImplemented
            DELETE /bucket?tagging => NotImplemented
            PUT /bucket/k?tagging => NotImplemented
            GET /bucket/k?attributes => NotImplemented
            GET /bucket/k?retention => NotImplemented",
        );
    }
    check(Moto, "GET /bucket/k?retention => NotImplemented");
    check(
        Garage,
        "GET /bucket/k?attributes => NotImplemented
        DELETE /bucket/k?versionId=1 => NotImplemented
        DELETE /bucket/k?versionId=null => DeleteObject
        PUT /bucket/k|x-amz-tagging: a=b => NotImplemented
        PUT /bucket/k|x-amz-object-lock-legal-hold: ON => NotImplemented
        PUT /bucket|x-amz-bucket-object-lock-enabled: true => NotImplemented",
    );
}

#[test]
fn ambiguous_requests_are_rejected() {
    check(
        SeaweedFs,
        "GET /bucket?prefix=a&pr%65fix=b => InvalidArgument
        GET /bucket/k?tagging&uploadId=1 => InvalidArgument
        GET /bucket/k?versions => InvalidArgument
        GET /bucket?versionId=1 => InvalidArgument
        GET /bucket?Prefix=a => NotImplemented
        GET /bucket?list-type=1 => InvalidArgument
        GET /bucket?max-keys=-1 => InvalidArgument
        GET /bucket/k?versionId= => InvalidArgument
        GET /bucket/k?versionId=x/../../secret.versions/v_1 => InvalidArgument
        GET /bucket/k?uploadId=.. => InvalidArgument
        GET /bucket/k%00 => InvalidArgument
        GET /bucket/%ff => InvalidURI
        GET /bucket/%2 => InvalidURI
        GET //bucket/k => InvalidBucketName
        GET /bucket%2Fk => InvalidBucketName
        GET /../k => InvalidBucketName
        GET /status => InvalidBucketName
        GET /k|host: a_b.s3.test => InvalidBucketName
        GET /k|host: one.s3.test|host: one.s3.test => InvalidRequest
        GET http://one.s3.test/k|host: two.s3.test => InvalidRequest
        GET /bucket/k|x-amz-copy-source: bucket/x => InvalidArgument
        PUT /bucket/k?partNumber=1 => InvalidArgument
        PUT /bucket/k?uploadId=1 => InvalidArgument
        PUT /bucket/k?tagging|x-amz-copy-source: bucket/x => InvalidArgument
        PUT /bucket/k?x-amz-copy-source=bucket/a|x-amz-copy-source: bucket/b => InvalidRequest
        PUT /bucket/k|x-amz-copy-source: bucket/ => InvalidArgument
        PUT /bucket/k|x-amz-copy-source: bucket/x?versionId=a/b => InvalidArgument
        PUT /bucket/k|x-amz-copy-source: bucket/x?acl => InvalidArgument
        PUT /bucket/k|x-amz-copy-source: ../x => InvalidBucketName
        PUT /bucket/k?X-Amz-Storage-Class=A|x-amz-storage-class: B => InvalidRequest
        PUT /bucket/k?x-amz-meta-a=%0d%0ab:c => InvalidRequest
        PUT /bucket/k|x-amz-server-side-encryption: aes256 => InvalidArgument
        PUT /bucket/k|x-amz-tagging: a=1&a=2 => InvalidArgument
        PUT /bucket/k|x-amz-tagging: a=1&A=2 => InvalidTag
        PUT /bucket/k|x-amz-meta-snowball-auto-extract: true => NotImplemented
        PUT /bucket/k|x-amz-rename-source: bucket/x => NotImplemented
        POST /bucket?delete|x-amz-target: DynamoDB_20120810.Scan => NotImplemented
        OPTIONS /bucket/k => NotImplemented",
    );
    check(
        Moto,
        "DELETE /bucket// => InvalidArgument
        PUT /bucket/k|content-type: application/x-www-form-urlencoded => InvalidArgument",
    );
    assert_eq!(classify(Moto, &format!("GET /bucket/{}", "k".repeat(1025))), "KeyTooLongError");
}

#[test]
fn duplicate_and_foreign_parameters_are_rejected_for_every_store() {
    for profile in Profile::ALL {
        check(
            profile,
            "GET /bucket?prefix=public%2F&prefix=secret%2F => InvalidArgument
            GET /bucket/public/x?acl&tagging => InvalidArgument
            DELETE /bucket/public/x?versioning => InvalidArgument
            DELETE /bucket/public/x?unknown => NotImplemented
            GET /|x-amz-target: AmazonSQS.ListQueues => NotImplemented
            POST /|x-amz-target: AmazonSQS.ListQueues => NotImplemented",
        );
    }
}

#[test]
fn the_paths_of_other_apis_are_not_bucket_names() {
    check(
        SeaweedFs,
        "PUT /buckets => InvalidBucketName
        PUT /get-table => InvalidBucketName
        PUT /namespaces => InvalidBucketName
        PUT /tables => InvalidBucketName
        PUT /tag => InvalidBucketName",
    );
    check(
        Moto,
        "PUT /latest => InvalidBucketName
        PUT /favicon.ico => InvalidBucketName
        PUT /moto-api-1 => InvalidBucketName",
    );
    check(Minio, "PUT /crossdomain.xml => InvalidBucketName");
}

#[test]
fn an_unrecognized_store_reads_but_does_not_write_with_encryption() {
    let customer = "x-amz-server-side-encryption-customer";
    let key = format!("{customer}-algorithm: AES256|{customer}-key: a|{customer}-key-md5: b");
    check(
        Profile::UNPROBED,
        &format!(
            "PUT /bucket/k|x-amz-server-side-encryption: AES256 => NotImplemented
            PUT /bucket/k|{key} => NotImplemented
            GET /bucket/k|{key} => GetObject
            HEAD /bucket/k|{key} => HeadObject"
        ),
    );
}

#[test]
fn markers_cannot_leave_the_prefix() {
    check(
        SeaweedFs,
        "GET /bucket?prefix=m/&marker=m/1 => ListObjects
        GET /bucket?prefix=m/&marker=z/ => InvalidArgument
        GET /bucket?list-type=2&prefix=m/&start-after=z/ => InvalidArgument
        GET /bucket?list-type=2&prefix=m/&continuation-token=z/ => InvalidArgument
        GET /bucket?list-type=2&prefix=m/&continuation-token=m/../z/ => InvalidArgument",
    );
    check(Garage, "GET /bucket?prefix=m/&marker=z/ => ListObjects");
    assert_eq!(rebuild("GET /bucket?prefix=m/&marker=a/1"), "GET /bucket?prefix=m%2F");
}

#[test]
fn acls_and_misplaced_forms_are_rejected() {
    check(
        Moto,
        "PUT /bucket/k|x-amz-acl: private => PutObject
        PUT /bucket/k|x-amz-acl: bucket-owner-full-control => PutObject
        PUT /bucket/k|x-amz-acl: public-read => AccessControlListNotSupported
        PUT /bucket/k?x-amz-acl=public-read => AccessControlListNotSupported
        PUT /bucket/k|x-amz-grant-read: id=1 => AccessControlListNotSupported
        PUT /bucket?acl|x-amz-acl: private => PutBucketAcl
        PUT /bucket?acl|x-amz-acl: public-read => AccessControlListNotSupported
        PUT /bucket|x-amz-acl: public-read => InvalidBucketAclWithObjectOwnership
        PUT /bucket|x-amz-object-ownership: ObjectWriter => CreateBucket",
    );
    let writer = "PUT /bucket|x-amz-object-ownership: ObjectWriter";
    check(Garage, &format!("{writer} => AccessControlListNotSupported"));
    for form in ["POST /bucket", "POST /bucket/k?uploads|content-type: multipart/form-data; a=b"] {
        assert!(parse(Moto, form).unwrap_err().message.contains("A POST upload must be"));
    }
}

#[test]
fn ambiguous_documents_are_rejected() {
    let object = "<Object><Key>a</Key></Object>";
    for body in [
        "<Delete/>".to_owned(),
        "<Delete><Object><Key>a</Key><Key>b</Key></Object></Delete>".into(),
        "<Delete><Object><Key>a<Key>b</Key></Key></Object></Delete>".into(),
        "<Delete><Object><Key>&entity;</Key></Object></Delete>".into(),
        format!("<Delete>{object}<object><Key>b</Key></object></Delete>"),
        format!("<Delete>{object}</Delete><Delete>{object}</Delete>"),
        format!("<!DOCTYPE Delete><Delete>{object}</Delete>"),
        format!("<Delete>{object}"),
        format!("<Delete>{}</Delete>", object.repeat(1001)),
        "<Delete>".repeat(100_000),
    ] {
        assert_eq!(classify(Moto, &format!("POST /bucket?delete||{body}")), "MalformedXML");
    }
    let stale = format!("POST /bucket?delete|content-md5: AAAA||<Delete>{object}</Delete>");
    assert_eq!(classify(Moto, &stale), "BadDigest");
    let large = format!("PUT /bucket?policy||{}", " ".repeat(1 << 20));
    assert_eq!(classify(Moto, &large), "EntityTooLarge");
}

fn rebuild(text: &str) -> String {
    let outcome = parse(SeaweedFs, text).unwrap().authorize(|_| true);
    let request = forward(outcome).upstream_request().unwrap();
    let mut text = format!("{} {}", request.method(), request.uri());
    for (name, value) in request.headers() {
        text.extend(["|", name.as_str(), ": ", value.to_str().unwrap()]);
    }
    text
}

#[test]
fn rebuilt_requests_contain_only_parsed_values() {
    for (request, expected) in [
        ("GET /a+b;c|host: My.Bucket.S3.test.:9000", "GET /my.bucket/a%2Bb%3Bc"),
        ("GET /k|host: bucket.eu.s3.test", "GET /bucket/k"),
        ("GET /bucket/k|host: eu.s3.test", "GET /bucket/k"),
        ("GET /bucket/k|host: nots3.test", "GET /bucket/k"),
        ("GET /bucket/?prefix=a+b&max-keys=007", "GET /bucket?max-keys=7&prefix=a%20b"),
        ("GET /bucket/k?X-Amz-Signature=1&X-Amz-Security-Token=2&x-id=GetObject", "GET /bucket/k"),
        ("GET /bucket/k?v=1&v=%ff&prefix=a&utm_id=b&versionId=1", "GET /bucket/k?versionId=1"),
        ("GET /?max-buckets=1&continuation-token=a", "GET /"),
        ("DELETE /bucket|x-minio-force-delete: true|authorization: a", "DELETE /bucket"),
        ("PUT /bucket/k|x-amz-acl: private|x-amz-expected-bucket-owner: 1", "PUT /bucket/k"),
        ("PUT /bucket/k|x-amz-trailer: a|content-length: 1|x_amz_acl: a", "PUT /bucket/k"),
        (
            "PUT /bucket/k|content-encoding: aws-chunked,gzip",
            "PUT /bucket/k|content-encoding: gzip",
        ),
        (
            "PUT /bucket/k?x-amz-meta-a=b&x-amz-checksum-crc32=AAAAAA==",
            "PUT /bucket/k|x-amz-meta-a: b",
        ),
        (
            "PUT /bucket/k|x-amz-copy-source: /source%2Fa b%3F?versionId=1",
            "PUT /bucket/k|x-amz-copy-source: source/a%20b%3F?versionId=1",
        ),
    ] {
        assert_eq!(rebuild(request), expected);
    }
}

#[test]
fn copies_report_both_buckets() {
    let text = "PUT /bucket/k|x-amz-copy-source: source/k|x-amz-source-expected-bucket-owner: 1";
    let request = parse(Moto, text).unwrap();
    let buckets: Vec<_> = request.head().buckets().map(|b| (b.name, b.expected_owner)).collect();
    assert_eq!(buckets, [("bucket", None), ("source", Some("1"))]);
}

#[test]
fn multipart_checksums_reach_only_known_upstreams() {
    for text in [
        "POST /bucket/k?uploads|x-amz-checksum-algorithm: CRC32|x-amz-checksum-type: COMPOSITE",
        "PUT /bucket/k?uploadId=1&partNumber=1|x-amz-checksum-crc32: y/Q5Jg==",
    ] {
        for (profile, is_kept) in [(Profile::UNPROBED, false), (Rclone, false), (Garage, true)] {
            let request = match parse(profile, text).unwrap().authorize(|_| true) {
                Outcome::CheckUpload(check) => check.0,
                outcome => forward(outcome),
            };
            let request = format!("{:?}", request.upstream_request().unwrap()).to_lowercase();
            assert_eq!(request.contains("checksum"), is_kept, "{request}");
        }
    }
}

#[test]
fn a_directory_marker_cannot_be_locked_on_minio() {
    for text in ["PUT /bucket/a/|x-amz-object-lock-legal-hold: ON", "PUT /bucket/a/?retention"] {
        assert_eq!(classify(Minio, text), "NotImplemented", "{text}");
    }
    assert_eq!(classify(Minio, "PUT /bucket/a|x-amz-object-lock-legal-hold: ON"), "PutObject");
}
