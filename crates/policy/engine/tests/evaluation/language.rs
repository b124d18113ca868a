//! The reference evaluator's own matching and parsing.

use std::net::{IpAddr, Ipv6Addr};

/// One character of a policy's text, read as a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Symbol {
    Star,
    Any,
    Char(char),
}

impl Symbol {
    fn as_char(self) -> char {
        match self {
            Self::Star => '*',
            Self::Any => '?',
            Self::Char(c) => c,
        }
    }
}

pub(crate) fn symbols(text: &str) -> Vec<Symbol> {
    let symbol = |c| match c {
        '*' => Symbol::Star,
        '?' => Symbol::Any,
        c => Symbol::Char(c),
    };
    text.chars().map(symbol).collect()
}

pub(crate) fn chars(text: &str) -> Vec<char> {
    text.chars().collect()
}

pub(crate) fn wild(pattern: &[Symbol], text: &[char]) -> bool {
    match (pattern.split_first(), text.split_first()) {
        (None, None) => true,
        (Some((Symbol::Star, rest)), _) => (0..=text.len()).any(|skip| wild(rest, &text[skip..])),
        (Some((Symbol::Any, rest)), Some((_, tail))) => wild(rest, tail),
        (Some((Symbol::Char(c), rest)), Some((found, tail))) => c == found && wild(rest, tail),
        (None, Some(_)) | (Some(_), None) => false,
    }
}

/// Applies a positive operator. Returns `None` if either value is invalid.
pub(crate) fn compares(operator: &str, expected: &[Symbol], actual: &str) -> Option<bool> {
    let plain: String = expected.iter().map(|s| s.as_char()).collect();
    let number = |text: &str| serde_json::from_str::<f64>(text).ok();
    match operator {
        "StringEquals" => Some(plain == actual),
        "StringEqualsIgnoreCase" => Some(plain.to_lowercase() == actual.to_lowercase()),
        "StringLike" => Some(wild(expected, &chars(actual))),
        "ArnEquals" | "ArnLike" => arn(expected, actual),
        "NumericEquals" => {
            Some(number(actual)?.partial_cmp(&number(&plain)?)? == std::cmp::Ordering::Equal)
        }
        "NumericLessThan" => Some(number(actual)? < number(&plain)?),
        "NumericLessThanEquals" => Some(number(actual)? <= number(&plain)?),
        "NumericGreaterThan" => Some(number(actual)? > number(&plain)?),
        "NumericGreaterThanEquals" => Some(number(actual)? >= number(&plain)?),
        "DateEquals" => Some(seconds(actual)? == seconds(&plain)?),
        "DateLessThan" => Some(seconds(actual)? < seconds(&plain)?),
        "DateLessThanEquals" => Some(seconds(actual)? <= seconds(&plain)?),
        "DateGreaterThan" => Some(seconds(actual)? > seconds(&plain)?),
        "DateGreaterThanEquals" => Some(seconds(actual)? >= seconds(&plain)?),
        "Bool" => Some(boolean(actual)? == boolean(&plain)?),
        "BinaryEquals" => Some(base64(actual)? == base64(&plain)?),
        "IpAddress" => in_block(&plain, actual),
        other => panic!("the generator makes no {other}"),
    }
}

fn boolean(text: &str) -> Option<bool> {
    text.to_lowercase().parse().ok()
}

/// Whether the pattern of an ARN ends before its last part.
pub(crate) fn is_short(pattern: &[Symbol]) -> bool {
    pattern.iter().filter(|s| **s == Symbol::Char(':')).count() < 5
}

/// Whether such a pattern matches by the parts that it has.
pub(crate) fn short_arn(pattern: &[Symbol], text: &str) -> bool {
    let patterns: Vec<&[Symbol]> = pattern.split(|s| *s == Symbol::Char(':')).collect();
    let is_arn = patterns.len() > 1 && patterns[0] == symbols("arn").as_slice();
    is_arn && patterns.iter().zip(text.splitn(6, ':')).all(|(p, t)| wild(p, &chars(t)))
}

fn arn(pattern: &[Symbol], text: &str) -> Option<bool> {
    let patterns: Vec<&[Symbol]> = pattern.splitn(6, |s| *s == Symbol::Char(':')).collect();
    let texts: Vec<&str> = text.splitn(6, ':').collect();
    if patterns.len() < 6 || texts.len() < 6 {
        return None;
    }
    Some(patterns.iter().zip(&texts).all(|(p, t)| wild(p, &chars(t))))
}

/// Epoch seconds of `2026-01-02T03:04:05Z` or of a plain number.
fn seconds(text: &str) -> Option<i64> {
    if text.len() > 4 && text.chars().all(|c| c.is_ascii_digit()) {
        return text.parse().ok();
    }
    let numbers: Vec<i64> = text
        .strip_suffix('Z')?
        .split(['-', 'T', ':'])
        .map(|n| n.parse().ok())
        .collect::<Option<_>>()?;
    let [year, month, day, hour, minute, second] = numbers[..] else { return None };
    let leap = |y: i64| y % 4 == 0 && (y % 100 != 0 || y % 400 == 0);
    let years: i64 = (1970..year).map(|y| if leap(y) { 366 } else { 365 }).sum();
    let february = if leap(year) { 29 } else { 28 };
    let lengths = [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    let months: i64 = lengths.iter().take(usize::try_from(month - 1).ok()?).sum();
    Some(((years + months + day - 1) * 24 + hour) * 3600 + minute * 60 + second)
}

/// Returns the 32 or 128 bits of a block or an address, and its prefix length.
fn block_bits(block: &str) -> Option<(String, usize)> {
    let mapped = |a: Ipv6Addr| a.to_string().starts_with("::ffff:") && a.to_string().contains('.');
    let bits = |address: IpAddr| match address {
        IpAddr::V4(a) => format!("{:032b}", u32::from(a)),
        IpAddr::V6(a) if mapped(a) => format!("{:032b}", u128::from(a) & u128::from(u32::MAX)),
        IpAddr::V6(a) => format!("{:0128b}", u128::from(a)),
    };
    let (base, length) = match block.split_once('/') {
        Some((base, length)) => (base, Some(length.parse::<usize>().ok()?)),
        None => (block, None),
    };
    let base: IpAddr = base.parse().ok()?;
    // Strip the 96-bit IPv4-mapped prefix. A wider block is IPv6.
    Some(match (base, length) {
        (IpAddr::V6(a), Some(length)) if mapped(a) && length < 96 => {
            (format!("{:0128b}", u128::from(a)), length)
        }
        (IpAddr::V6(a), Some(length)) if mapped(a) => (bits(base), length - 96),
        (_, length) => (bits(base), length.unwrap_or(bits(base).len())),
    })
}

pub(crate) fn in_block(block: &str, address: &str) -> Option<bool> {
    address.parse::<IpAddr>().ok()?;
    let ((base, length), (address, _)) = (block_bits(block)?, block_bits(address)?);
    Some(address.starts_with(base.get(..length)?) && base.len() == address.len())
}

/// Returns whether both are IPv4 or both are IPv6. An IPv4-mapped address counts as IPv4.
pub(crate) fn is_same_family(block: &str, address: &str) -> bool {
    let width = |text| block_bits(text).map(|(bits, _)| bits.len());
    width(block) == width(address)
}

fn base64(text: &str) -> Option<Vec<usize>> {
    const DIGITS: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let digits = text.trim_end_matches('=');
    let padding = text.len() - digits.len();
    if padding > 2 || padding > 0 && !text.len().is_multiple_of(4) || digits.len() % 4 == 1 {
        return None;
    }
    let places: Option<Vec<usize>> = digits.chars().map(|c| DIGITS.find(c)).collect();
    let bits: Vec<usize> =
        places?.iter().flat_map(|place| (0..6).rev().map(move |bit| place >> bit & 1)).collect();
    let byte = |bits: &[usize; 8]| bits.iter().fold(0, |byte, bit| byte * 2 + bit);
    Some(bits.as_chunks::<8>().0.iter().map(byte).collect())
}
