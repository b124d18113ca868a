//! Construction of the normalized head.

use http::{HeaderMap, HeaderName, HeaderValue, Uri, request::Parts};
use percent_encoding::percent_decode_str;

use super::{
    CONTENT_SHA256, DATE, Query, SECURITY_TOKEN, invalid, params::is_presigned_param, single,
};
use crate::Error;

/// Replaces each repeated header in `names` with the single value that the signature covers.
pub(super) fn join_repeated(headers: &mut HeaderMap, names: &[&str]) -> Result<(), Error> {
    single(headers, CONTENT_SHA256)?;
    for &name in names {
        if headers.get_all(name).iter().nth(1).is_some() {
            let values: Vec<_> = headers.get_all(name).iter().map(HeaderValue::as_bytes).collect();
            let (name, value) = header(name, &values.join(&b','))?;
            headers.insert(name, value);
        }
    }
    Ok(())
}

/// Removes the signature, moves `x-amz-*` parameters to the headers, and rebuilds the URI.
pub(super) fn apply(head: &mut Parts, path: &str, query: &Query) -> Result<(), Error> {
    if !path.starts_with('/') {
        return Err(invalid("the request's path must start with `/`"));
    }
    let mut target = path.to_owned();
    let mut hoisted = HeaderMap::new();
    for (name, value) in query.pairs().iter().filter(|(name, _)| !is_presigned_param(name)) {
        if name.get(..6).is_some_and(|prefix| prefix.eq_ignore_ascii_case("x-amz-")) {
            let value: Vec<u8> = percent_decode_str(value).collect();
            let (name, value) = header(&percent_decode_str(name).decode_utf8_lossy(), &value)?;
            let differs = head.headers.get_all(&name).iter().any(|other| *other != value);
            if differs || hoisted.insert(&name, value).is_some() {
                return Err(invalid(format!(
                    "`{:.64}` is specified more than once",
                    name.as_str()
                )));
            }
        } else {
            target.push(if target.len() == path.len() { '?' } else { '&' });
            target.push_str(name);
            if !value.is_empty() {
                target.extend(["=", value]);
            }
        }
    }
    // By default, the JavaScript SDK presigns an upload with the CRC32 of an empty body, because it
    // does not have the real one. Enforcing that value would reject every such upload.
    if hoisted.get("x-amz-checksum-crc32").is_some_and(|value| value == "AAAAAA==") {
        hoisted.remove("x-amz-checksum-crc32");
        hoisted.remove("x-amz-sdk-checksum-algorithm");
    }
    head.headers.extend(hoisted);
    for name in ["authorization", DATE, SECURITY_TOKEN] {
        head.headers.remove(name);
    }
    head.uri = Uri::try_from(target).map_err(|_| invalid("the URI is malformed or too long"))?;
    Ok(())
}

fn header(name: &str, value: &[u8]) -> Result<(HeaderName, HeaderValue), Error> {
    let malformed = || invalid("an `x-amz-*` query parameter is not valid as a header");
    let name = HeaderName::try_from(name).map_err(|_| malformed())?;
    // Surrounding whitespace would be lost on the way to the upstream.
    let value =
        HeaderValue::from_bytes(value).and_then(|_| HeaderValue::from_bytes(value.trim_ascii()));
    Ok((name, value.map_err(|_| malformed())?))
}
