//! Log files and chained digests in `CloudTrail`'s layout, compatible with
//! `aws cloudtrail validate-logs`.

use std::io::{self, Read as _, Write as _};

use flate2::{Compression, bufread::GzDecoder, write::GzEncoder};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tidegate_authn::{SigningError, TokenKey, amz_date, payload_hash, verify_rsa};
use tidegate_base::UnixMillis;

use crate::{AccessChange, LoggedEvent};

/// The digest signature algorithm.
pub const SIGNATURE_ALGORITHM: &str = "SHA256withRSA";
/// Maximum size of a file to verify, compressed or not. Nodes write much smaller files.
pub const FILE_BYTES_MAX: u64 = 256 << 20;

/// The location of one account's files in a sink.
#[derive(Clone, Copy, Debug)]
pub struct Layout<'a> {
    /// The bucket.
    pub bucket: &'a str,
    /// The path before `AWSLogs`; may be empty.
    pub prefix: &'a str,
    /// The name of the trail.
    pub trail: &'a str,
    /// The region of the delivering node.
    pub region: &'a str,
    /// The account.
    pub account: u64,
}

/// A file to deliver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    /// The object key.
    pub key: String,
    /// The uncompressed contents.
    pub text: String,
    /// A digest's hex-encoded signature; empty for a log file.
    pub signature: String,
}

/// A log file entry in a digest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LogFile {
    s3_bucket: String,
    /// The object key.
    pub s3_object: String,
    /// Hex-encoded SHA-256 of the uncompressed contents.
    pub hash_value: String,
    hash_algorithm: String,
    newest_event_time: String,
    oldest_event_time: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Link {
    bucket: String,
    key: String,
    hash: String,
    signature: String,
}

/// One account's chain of digests in one sink.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DigestChain {
    /// The start of the current period, in milliseconds since the Unix epoch; 0 for a new chain.
    pub start: u64,
    /// The log files of the current period.
    pub files: Vec<LogFile>,
    previous: Option<Link>,
    /// True if one of the files has an [`AccessChange`], which should not wait for its signature.
    #[serde(default)]
    pub is_urgent: bool,
}

/// Returns the fingerprint of a PKCS #1 public key.
pub fn fingerprint(public_key: &[u8]) -> String {
    payload_hash(public_key).chars().take(32).collect()
}

/// Formats a time for a file name, such as `20261218T1000`.
pub fn format_minute(time: u64) -> String {
    format!("{:.13}", amz_date(UnixMillis(time)))
}

/// Returns the part of an object key that follows the sink's prefix.
pub fn strip_sink_prefix(key: &str) -> &str {
    key.rfind("AWSLogs/").and_then(|start| key.get(start..)).unwrap_or(key)
}

/// Formats events as the `Records` document used in log files and webhooks. Unprintable characters
/// are escaped, so that the document is one line and cannot control a terminal.
pub fn records(events: &[LoggedEvent]) -> String {
    let all: Vec<String> = events.iter().map(|logged| logged.record().to_string()).collect();
    format!("{{\"Records\":[{}]}}", tidegate_base::text::escape(&all.join(",")))
}

/// Compresses a file.
pub fn gzip(text: &str) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text.as_bytes())?;
    encoder.finish()
}

/// Decompresses a file. Returns `None` if it is invalid or has trailing bytes, which other readers
/// would interpret as more records.
pub fn gunzip(mut bytes: &[u8]) -> Option<Vec<u8>> {
    let mut decompressed = Vec::new();
    GzDecoder::new(&mut bytes).take(FILE_BYTES_MAX).read_to_end(&mut decompressed).ok()?;
    bytes.is_empty().then_some(decompressed)
}

/// Returns the text that a digest's signature covers.
fn string_to_sign(end: &str, location: &str, text: &[u8], previous: Option<&str>) -> String {
    [end, location, &payload_hash(text), previous.unwrap_or("null")].join("\n")
}

fn sign(
    key: &TokenKey,
    end: &str,
    location: &str,
    text: &str,
    previous: Option<&str>,
) -> Result<String, SigningError> {
    key.sign_bytes(string_to_sign(end, location, text.as_bytes(), previous).as_bytes())
        .map(hex::encode)
}

/// The fields of a digest file that verification needs. Times are in RFC 3339 format.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DigestFile {
    /// The start of the period, which is the end of the previous digest's.
    pub digest_start_time: String,
    /// The end of the period.
    pub digest_end_time: String,
    digest_s3_bucket: String,
    digest_s3_object: String,
    /// The object key of the previous digest; `None` at the start of the chain.
    pub previous_digest_s3_object: Option<String>,
    /// The hash of the previous digest.
    pub previous_digest_hash_value: Option<String>,
    /// The signature of the previous digest.
    pub previous_digest_signature: Option<String>,
    /// The log files of the period.
    pub log_files: Vec<LogFile>,
}

impl DigestFile {
    /// Verifies the hex-encoded `signature` of this digest, whose raw contents are `text`, and
    /// checks that the digest belongs at `path`. The path starts at `AWSLogs`.
    pub fn is_signed_by(
        &self,
        public_key: &[u8],
        path: &str,
        text: &[u8],
        signature: &str,
    ) -> bool {
        let location = format!("{}/{}", self.digest_s3_bucket, self.digest_s3_object);
        let previous = self.previous_digest_signature.as_deref();
        let message = string_to_sign(&self.digest_end_time, &location, text, previous);
        strip_sink_prefix(&self.digest_s3_object) == path
            && hex::decode(signature.trim())
                .is_ok_and(|signature| verify_rsa(public_key, message.as_bytes(), &signature))
    }
}

impl Layout<'_> {
    fn key(&self, kind: &str, time: u64, rest: &str) -> String {
        let Self { prefix, region, account, .. } = self;
        let day = UnixMillis(time).to_utc().strftime("%Y/%m/%d");
        let slash = if prefix.is_empty() { "" } else { "/" };
        format!(
            "{prefix}{slash}AWSLogs/{account:012}/{kind}/{region}/{day}/\
             {account:012}_{kind}_{region}_{rest}.json.gz"
        )
    }
}

impl DigestChain {
    /// Creates a log file and adds it to the next digest. The same events and time produce the same
    /// file, so delivery is idempotent.
    pub fn add_log_file(&mut self, layout: &Layout<'_>, events: &[LoggedEvent], time: u64) -> File {
        let text = records(events);
        let hash_value = payload_hash(text.as_bytes());
        let key =
            layout.key("CloudTrail", time, &format!("{}Z_{hash_value:.16}", format_minute(time)));
        let times = || events.iter().map(|logged| logged.event.time);
        self.files.push(LogFile {
            s3_bucket: layout.bucket.to_owned(),
            s3_object: key.clone(),
            hash_value,
            hash_algorithm: "SHA-256".to_owned(),
            newest_event_time: UnixMillis(times().max().unwrap_or(time)).to_string(),
            oldest_event_time: UnixMillis(times().min().unwrap_or(time)).to_string(),
        });
        let mut changes = events.iter().filter(|e| e.event.is_report || !e.event.read_only);
        self.is_urgent |= changes.any(|e| AccessChange::from_record(&e.record()).is_some());
        if self.start == 0 {
            self.start = time.saturating_sub(1_000);
        }
        File { key, text, signature: String::new() }
    }

    /// Closes the current period and returns its signed digest.
    pub fn close(
        &mut self,
        layout: &Layout<'_>,
        signer: &TokenKey,
        end: u64,
    ) -> Result<File, SigningError> {
        let Layout { bucket, trail, region, account, .. } = *layout;
        let rest = format!("{trail}_{region}_{}", amz_date(UnixMillis(end)));
        let key = layout.key("CloudTrail-Digest", end, &rest);
        let (previous, end_time) = (self.previous.as_ref(), UnixMillis(end).to_string());
        let digest = json!({
            "awsAccountId": format!("{account:012}"),
            "digestStartTime": UnixMillis(self.start).to_string(),
            "digestEndTime": end_time,
            "digestS3Bucket": bucket,
            "digestS3Object": key,
            "digestPublicKeyFingerprint": fingerprint(signer.public_key()),
            "digestSignatureAlgorithm": SIGNATURE_ALGORITHM,
            "newestEventTime": self.files.iter().map(|file| &file.newest_event_time).max(),
            "oldestEventTime": self.files.iter().map(|file| &file.oldest_event_time).min(),
            "previousDigestS3Bucket": previous.map(|link| &link.bucket),
            "previousDigestS3Object": previous.map(|link| &link.key),
            "previousDigestHashValue": previous.map(|link| &link.hash),
            "previousDigestHashAlgorithm": previous.map(|_| "SHA-256"),
            "previousDigestSignature": previous.map(|link| &link.signature),
            "logFiles": self.files,
        });
        let text = digest.to_string();
        let signature = sign(
            signer,
            &end_time,
            &format!("{bucket}/{key}"),
            &text,
            previous.map(|link| &*link.signature),
        )?;
        let hash = payload_hash(text.as_bytes());
        let link = Link {
            bucket: bucket.to_owned(),
            key: key.clone(),
            hash,
            signature: signature.clone(),
        };
        *self = Self { start: end, files: Vec::new(), previous: Some(link), is_urgent: false };
        Ok(File { key, text, signature })
    }
}

#[cfg(test)]
mod tests {
    use base64::prelude::{BASE64_STANDARD, Engine as _};
    use serde_json::Value;
    use tidegate_authn::JwsAlgorithm;

    use super::*;

    #[test]
    fn matches_digests_validated_by_aws_cli() {
        let vector: Value = serde_json::from_str(include_str!("../testdata/digests.json")).unwrap();
        let bytes = |name: &str| BASE64_STANDARD.decode(vector[name].as_str().unwrap()).unwrap();
        let key = TokenKey::from_pkcs8(JwsAlgorithm::Rs256, &bytes("test_key_pkcs8")).unwrap();
        assert_eq!(key.public_key(), bytes("public_key_pkcs1_der_base64"));
        let layout = Layout {
            bucket: "audit",
            prefix: "",
            trail: "main",
            region: "eu-central-1",
            account: 123_456_789_012,
        };
        for case in vector["digests"].as_array().unwrap() {
            let text = case["digest_uncompressed"].as_str().unwrap();
            let theirs: Value = serde_json::from_str(text).unwrap();
            let end = theirs["digestEndTime"].as_str().unwrap();
            let millis = tidegate_base::parse_date(end).unwrap().cast_unsigned();
            let file = DigestChain::default().close(&layout, &key, millis).unwrap();
            assert_eq!(file.key, case["digest_key"]);
            let ours: Value = serde_json::from_str(&file.text).unwrap();
            assert!(ours.as_object().unwrap().keys().eq(theirs.as_object().unwrap().keys()));
            let signed = sign(
                &key,
                end,
                &format!("audit/{}", file.key),
                text,
                theirs["previousDigestSignature"].as_str(),
            );
            let signature = signed.unwrap();
            assert_eq!(signature, case["x-amz-meta-signature"]);
            let parsed: DigestFile = serde_json::from_str(text).unwrap();
            let verifies = |key: &[u8], path: &str, text: &str| {
                parsed.is_signed_by(key, path, text.as_bytes(), &signature)
            };
            assert!(verifies(key.public_key(), &file.key, text));
            assert!(!verifies(&key.public_key()[1..], &file.key, text));
            assert!(!verifies(key.public_key(), &file.key.replace("main", "moved"), text));
            assert!(!verifies(key.public_key(), &file.key, &format!("{text} ")));
        }
    }

    #[test]
    fn rejects_trailing_gzip_stream() {
        let packed = gzip("{}").unwrap();
        assert_eq!(gunzip(&packed).unwrap(), b"{}");
        assert_eq!(gunzip(&packed.repeat(2)), None);
    }
}
