//! Request paths that Envoy, Tidegate and the upstream all interpret alike.
//!
//! Servers disagree about dot segments, repeated slashes, path parameters and escapes. A path that
//! has any of them could be routed and authorized as one resource and served as another, so it is
//! rejected and never normalized.

use tidegate_base::percent_decode;

/// The length of a path, without its query.
const PATH_BYTES_MAX: usize = 2_048;

/// The decoded segments of a path. Only the last can be empty, after a trailing slash.
#[derive(Debug)]
pub struct RequestPath(pub Vec<String>);

impl RequestPath {
    /// Parses the path of a request target. An error is a message for the client.
    pub fn parse(target: &str) -> Result<Self, &'static str> {
        let path = target.split_once('?').map_or(target, |(path, _)| path);
        if path.len() > PATH_BYTES_MAX {
            return Err("the path is too long");
        }
        let relative = path.strip_prefix('/').ok_or("the path does not begin with a slash")?;
        if path.contains("//") {
            return Err("the path contains an empty segment");
        }
        relative.split('/').map(decode_segment).collect::<Result<_, _>>().map(Self)
    }
}

fn decode_segment(raw: &str) -> Result<String, &'static str> {
    const ENCODING: &str = "the path is not canonically percent-encoded UTF-8";
    // Envoy matches routes on the encoded path, so `/%61dmin` would miss the route for `/admin`.
    let is_needed = |escape: &str| {
        let mut byte = [0];
        escape.get(..2).is_some_and(|digits| hex::decode_to_slice(digits, &mut byte).is_ok())
            && !matches!(
                byte,
                [b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' | b'-' | b'.' | b'_' | b'~']
            )
    };
    if !raw.bytes().all(|byte| byte.is_ascii_graphic()) || !raw.split('%').skip(1).all(is_needed) {
        return Err(ENCODING);
    }
    let segment = percent_decode(raw).ok_or(ENCODING)?;
    if matches!(segment.as_str(), "." | "..") {
        return Err("the path contains a dot segment");
    }
    if segment.trim() != segment {
        return Err("a segment of the path begins or ends with whitespace");
    }
    if segment.contains(|c: char| c.is_control() || "/\\%;?#".contains(c)) {
        return Err("the path contains a control character or a reserved character");
    }
    Ok(segment)
}
