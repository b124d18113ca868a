//! Intersection test for ARN patterns, such as a resource type's ARN format and a policy's wildcard
//! resource.

/// The set of bytes that a pattern token matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ByteClass {
    Byte(u8),
    /// Any byte except `:`.
    InField,
    /// Any byte except `:` and `/`.
    InSegment,
    Any,
}

impl ByteClass {
    fn matches(self, byte: u8) -> bool {
        match self {
            Self::Byte(expected) => byte == expected,
            Self::InField => byte != b':',
            Self::InSegment => !matches!(byte, b':' | b'/'),
            Self::Any => true,
        }
    }

    fn overlaps(self, other: Self) -> bool {
        match (self, other) {
            (Self::Byte(byte), class) | (class, Self::Byte(byte)) => class.matches(byte),
            _ => true,
        }
    }
}

/// Matches exactly one byte of a class, or any number if `repeated` is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PatternToken {
    class: ByteClass,
    repeated: bool,
}

/// Number of fields in an ARN. The last may contain colons.
const ARN_FIELDS: usize = 6;

/// Services with AWS-owned resources whose ARNs have no account, such as public SSM documents.
const AWS_OWNED_SERVICES: [&str; 2] = [":ssm:", ":resource-explorer-2:"];

/// A compiled ARN pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArnPattern {
    tokens: Box<[PatternToken]>,
    /// The service, if it has no wildcards. Used to rule out most pairs quickly.
    service: Option<Box<str>>,
    /// The literal prefix of the last field, also used as a quick check. `None` if the ARN is
    /// truncated.
    head: Option<Box<str>>,
}

impl ArnPattern {
    /// Parses a resource type's ARN format. Placeholders match at least one character, except for
    /// the account of AWS-owned resources.
    pub(crate) fn from_arn_format(arn: &str) -> Self {
        Self::parse(arn, |name| match name {
            // Bucket names cannot contain `/` (Amazon S3, "Bucket naming rules"), so a longer path
            // is an object.
            "BucketName" => ByteClass::InSegment,
            _ => ByteClass::Any,
        })
    }

    /// Parses a policy's resource pattern. Wildcards and policy variables match any text, but do
    /// not cross colons in the first five fields. The evaluator does let them cross, as AWS does,
    /// but such matches are almost never intended.
    pub fn from_policy(arn: &str) -> Self {
        // Replace variables with `*`: their values are unknown, and their names contain colons.
        let mut text = String::with_capacity(arn.len());
        let mut rest = arn;
        while let Some((before, tail)) = rest.split_once("${") {
            let Some((_, after)) = tail.split_once('}') else { break };
            text.push_str(before);
            text.push('*');
            rest = after;
        }
        text.push_str(rest);
        Self::parse(&text, |_| ByteClass::Any)
    }

    /// Parses a pattern. `class` returns the byte class for a placeholder in the resource field.
    fn parse(arn: &str, class: impl Fn(&str) -> ByteClass) -> Self {
        let is_complete = arn.splitn(ARN_FIELDS, ':').count() == ARN_FIELDS;
        let mut tokens = Vec::with_capacity(arn.len());
        for (number, part) in arn.splitn(ARN_FIELDS, ':').enumerate() {
            if number > 0 {
                tokens.push(literal(b':'));
            }
            let wildcard = if is_complete && number + 1 < ARN_FIELDS {
                ByteClass::InField
            } else {
                ByteClass::Any
            };
            let mut rest = part;
            while let Some((text, tail)) = rest.split_once("${") {
                let Some((name, after)) = tail.split_once('}') else { break };
                tokens.extend(text.bytes().map(|byte| byte_token(byte, wildcard)));
                let class = if wildcard == ByteClass::Any { class(name) } else { wildcard };
                if !(name.starts_with("Account")
                    && AWS_OWNED_SERVICES.iter().any(|s| arn.contains(s)))
                {
                    tokens.push(PatternToken { class, repeated: false });
                }
                tokens.push(PatternToken { class, repeated: true });
                rest = after;
            }
            tokens.extend(rest.bytes().map(|byte| byte_token(byte, wildcard)));
        }
        let service = arn.split(':').nth(2).filter(|service| !service.contains(['*', '?', '$']));
        let last = if is_complete { arn.splitn(ARN_FIELDS, ':').last() } else { None };
        let head = last.and_then(|last| last.split(['*', '?', '$']).next());
        Self { tokens: tokens.into(), service: service.map(Into::into), head: head.map(Into::into) }
    }

    /// Returns `true` if some ARN matches both patterns. Takes O(n * m) time in their lengths.
    pub fn overlaps(&self, other: &Self) -> bool {
        if let (Some(one), Some(two)) = (&self.service, &other.service)
            && one != two
        {
            return false;
        }
        if let (Some(one), Some(two)) = (&self.head, &other.head)
            && !one.bytes().zip(two.bytes()).all(|(a, b)| a == b)
        {
            return false;
        }
        // `reached[i]` is set if token `i` of `other` can be next while `self` is at the current
        // token.
        let mut reached = vec![false; other.tokens.len() + 1];
        let mut next = reached.clone();
        if let Some(first) = reached.first_mut() {
            *first = true;
        }
        for mine in &self.tokens {
            next.fill(false);
            step(&mut reached, Some(mine), &other.tokens, &mut next);
            core::mem::swap(&mut reached, &mut next);
        }
        step(&mut reached, None, &other.tokens, &mut next);
        reached.last() == Some(&true)
    }
}

fn byte_token(byte: u8, wildcard: ByteClass) -> PatternToken {
    match byte {
        b'*' => PatternToken { class: wildcard, repeated: true },
        b'?' => PatternToken { class: wildcard, repeated: false },
        byte => literal(byte),
    }
}

fn literal(byte: u8) -> PatternToken {
    PatternToken { class: ByteClass::Byte(byte), repeated: false }
}

/// Propagates the reachable positions in `theirs` while the first pattern stays at `mine` (`None`
/// at its end). Marks in `next` the positions reachable after it advances.
fn step(
    reached: &mut [bool],
    mine: Option<&PatternToken>,
    theirs: &[PatternToken],
    next: &mut [bool],
) {
    // Whether the current position is reachable from the previous one.
    let mut propagated = false;
    // Whether both patterns consumed a byte at the previous position.
    let mut both_advanced = false;
    for (index, (here, next_here)) in reached.iter_mut().zip(next).enumerate() {
        *here |= propagated;
        *next_here |= both_advanced;
        (propagated, both_advanced) = (false, false);
        if !*here {
            continue;
        }
        let their = theirs.get(index);
        let both = mine.zip(their).is_some_and(|(m, t)| m.class.overlaps(t.class));
        let (mine_repeated, their_repeated) =
            (mine.is_some_and(|m| m.repeated), their.is_some_and(|t| t.repeated));
        // A pattern advances if its token can be empty, or if the other's repeated token consumes
        // its byte.
        *next_here |= mine_repeated || both && their_repeated;
        propagated = their_repeated || both && mine_repeated;
        both_advanced = both;
    }
}
