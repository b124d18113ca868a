//! String operations on partly known text. An unknown segment never matches known characters.

use crate::value::{Segment, Text};

/// Returns `prefix` followed by `text`.
pub(crate) fn prefixed(prefix: &str, text: &Text) -> Text {
    let mut result = Text::from(prefix);
    result.push(text);
    result
}

/// Concatenates `parts` with `separator` between them.
pub(crate) fn join(parts: &[&Text], separator: &str) -> Text {
    let mut joined = Text::default();
    for (index, part) in parts.iter().enumerate() {
        if index > 0 {
            joined.push_str(separator);
        }
        joined.push(part);
    }
    joined
}

/// Applies `edit` to each known segment.
fn map_known(text: &Text, edit: impl Fn(&str) -> String) -> Text {
    let segments = text.segments().iter().map(|segment| match segment {
        Segment::Known(known) => Text::from(edit(known).as_str()),
        Segment::Unknown(unknown) => unknown.clone().into(),
    });
    segments.collect()
}

fn from_segments(segments: &[Segment]) -> Text {
    let parts = segments.iter().map(|segment| match segment {
        Segment::Known(known) => Text::from(known.as_str()),
        Segment::Unknown(unknown) => unknown.clone().into(),
    });
    parts.collect()
}

pub(crate) fn lowercase(text: &Text) -> Text {
    map_known(text, str::to_ascii_lowercase)
}

pub(crate) fn eq_ignore_case(left: &Text, right: &Text) -> bool {
    let mut pairs = left.segments().iter().zip(right.segments());
    left.segments().len() == right.segments().len()
        && pairs.all(|pair| match pair {
            (Segment::Known(left), Segment::Known(right)) => left.eq_ignore_ascii_case(right),
            (left, right) => left == right,
        })
}

/// Iterates over the known segments.
pub(crate) fn known_parts(text: &Text) -> impl Iterator<Item = &str> {
    text.segments().iter().filter_map(|segment| match segment {
        Segment::Known(known) => Some(known.as_str()),
        Segment::Unknown(_) => None,
    })
}

/// Returns `true` if `text` starts with `prefix`, including the same unknown segments.
pub(crate) fn starts_with(text: &Text, prefix: &Text) -> bool {
    let Some((last, leading)) = prefix.segments().split_last() else { return true };
    let next = text.segments().strip_prefix(leading).and_then(<[_]>::first);
    match (next, last) {
        (Some(Segment::Known(next)), Segment::Known(last)) => next.starts_with(last),
        _ => next == Some(last),
    }
}

pub(crate) fn ends_with(text: &Text, suffix: &str) -> bool {
    matches!(text.segments().last(), Some(Segment::Known(last)) if last.ends_with(suffix))
}

pub(crate) fn strip_prefix(text: &Text, prefix: &str) -> Option<Text> {
    let (Segment::Known(first), rest) = text.segments().split_first()? else { return None };
    Some(prefixed(first.strip_prefix(prefix)?, &from_segments(rest)))
}

/// Returns what follows the first `separator`.
pub(crate) fn after(text: &Text, separator: &str) -> Option<Text> {
    let mut segments = text.segments();
    while let Some((first, rest)) = segments.split_first() {
        if let Segment::Known(known) = first
            && let Some((_, tail)) = known.split_once(separator)
        {
            return Some(prefixed(tail, &from_segments(rest)));
        }
        segments = rest;
    }
    None
}

/// Returns what follows the last slash, which is the name in an IAM ARN or a queue's URL.
pub(crate) fn base_name(text: &Text) -> Text {
    text.split('/').pop().unwrap_or_default()
}

pub(crate) fn is_arn(text: &Text) -> bool {
    text.known_prefix().starts_with("arn:")
}

/// Returns the service in an ARN, if it is known.
pub(crate) fn arn_service(arn: &Text) -> Option<&str> {
    let (_partition, rest) = arn.known_prefix().strip_prefix("arn:")?.split_once(':')?;
    rest.split_once(':').map(|(service, _)| service)
}
