//! Parses and formats SSH public keys in OpenSSH and PEM formats, and computes the fingerprint that
//! AWS displays.

use aws_lc_rs::{
    encoding::{AsDer as _, PublicKeyX509Der},
    signature::RsaSubjectPublicKey,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use md5::{Digest as _, Md5};
use x509_parser::pem::Pem;

/// Minimum key size (AWS: "a minimum bit-length of 2048").
const BITS_MIN: usize = 2_048;
/// Maximum key size that the cryptographic library supports.
const BITS_MAX: usize = 8_192;
/// OpenSSH's key type for RSA.
const RSA: &str = "ssh-rsa";

/// An invalid SSH public key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SshKeyError {
    /// The key is in neither OpenSSH nor PEM format.
    #[error("the public key is neither in ssh-rsa nor in PEM format")]
    UnknownEncoding,
    /// The key is malformed or is not an RSA key of a supported size.
    #[error(
        "the public key is malformed or otherwise invalid: an RSA key of 2048 to 8192 bits is \
         required"
    )]
    Invalid,
}

/// An RSA public key.
#[derive(Clone, Debug)]
pub struct SshKey {
    key: RsaSubjectPublicKey,
}

/// Splits off one length-prefixed field of the OpenSSH wire format. Returns the field and the rest.
fn split_field(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_at_checked(4)?;
    let length = u32::from_be_bytes(length.try_into().ok()?);
    rest.split_at_checked(usize::try_from(length).ok()?)
}

fn put_field(out: &mut Vec<u8>, bytes: &[u8]) {
    let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
    out.extend(length.to_be_bytes());
    out.extend(bytes);
}

/// Encodes a DER tag, length and content.
fn der_element(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let length_bytes: Vec<u8> = length.into_iter().skip_while(|b| *b == 0).collect();
    let mut out = vec![tag];
    match (length_bytes.as_slice(), u8::try_from(length_bytes.len())) {
        ([], _) => out.push(0),
        ([short], _) if *short < 128 => out.push(*short),
        (_, count) => {
            out.push(0x80 | count.unwrap_or(0));
            out.extend(&length_bytes);
        }
    }
    out.extend(content);
    out
}

/// Prepends a zero byte if the high bit is set, so that SSH and DER read the number as positive.
fn signed_integer(number: &[u8]) -> Vec<u8> {
    let needs_padding = number.first().is_some_and(|b| *b >= 0x80);
    needs_padding.then_some(0).into_iter().chain(number.iter().copied()).collect()
}

fn open_ssh_to_der(text: &str) -> Result<Vec<u8>, SshKeyError> {
    let blob = text.split_ascii_whitespace().nth(1).and_then(|b| STANDARD.decode(b).ok());
    let blob = blob.ok_or(SshKeyError::Invalid)?;
    let read = || {
        let (name, rest) = split_field(&blob)?;
        let (exponent, rest) = split_field(rest)?;
        let (modulus, rest) = split_field(rest)?;
        (name == RSA.as_bytes() && rest.is_empty()).then(|| {
            der_element(0x30, &[der_element(2, modulus), der_element(2, exponent)].concat())
        })
    };
    read().ok_or(SshKeyError::Invalid)
}

impl SshKey {
    /// Parses a key in OpenSSH format (`ssh-rsa AAAA… comment`) or PEM (`PUBLIC KEY` or
    /// `RSA PUBLIC KEY`).
    ///
    /// # Errors
    ///
    /// See [`SshKeyError`].
    pub fn parse(text: &str) -> Result<Self, SshKeyError> {
        let text = text.trim();
        let bytes = if text.split_ascii_whitespace().next() == Some(RSA) {
            open_ssh_to_der(text)?
        } else if text.starts_with("-----BEGIN ") {
            let pem = Pem::iter_from_buffer(text.as_bytes()).next();
            let pem = pem.and_then(Result::ok).ok_or(SshKeyError::Invalid)?;
            if !matches!(pem.label.as_str(), "PUBLIC KEY" | "RSA PUBLIC KEY") {
                return Err(SshKeyError::UnknownEncoding);
            }
            pem.contents
        } else {
            return Err(SshKeyError::UnknownEncoding);
        };
        let key = RsaSubjectPublicKey::from_der(&bytes).map_err(|_| SshKeyError::Invalid)?;
        let parsed = Self { key };
        let bits = parsed.modulus().len() * 8;
        if (BITS_MIN..=BITS_MAX).contains(&bits) { Ok(parsed) } else { Err(SshKeyError::Invalid) }
    }

    fn modulus(&self) -> Vec<u8> {
        self.key.modulus().big_endian_without_leading_zero().to_vec()
    }

    fn to_wire_format(&self) -> Vec<u8> {
        let exponent = self.key.exponent().big_endian_without_leading_zero().to_vec();
        let mut out = Vec::new();
        put_field(&mut out, RSA.as_bytes());
        put_field(&mut out, &signed_integer(&exponent));
        put_field(&mut out, &signed_integer(&self.modulus()));
        out
    }

    /// Formats the key in OpenSSH format, without a comment.
    pub fn to_open_ssh(&self) -> String {
        format!("{RSA} {}", STANDARD.encode(self.to_wire_format()))
    }

    /// Formats the key as a PEM `PUBLIC KEY`. Returns `None` if encoding fails.
    pub fn to_pem(&self) -> Option<String> {
        let encoded: PublicKeyX509Der<'_> = self.key.as_der().ok()?;
        let text = STANDARD.encode(encoded.as_ref());
        let mut lines = vec!["-----BEGIN PUBLIC KEY-----"];
        let mut rest = text.as_str();
        while let Some((line, more)) = rest.split_at_checked(64) {
            lines.push(line);
            rest = more;
        }
        lines.extend((!rest.is_empty()).then_some(rest));
        lines.push("-----END PUBLIC KEY-----");
        Some(lines.join("\n"))
    }

    /// Returns the MD5 fingerprint as colon-separated hex. It is for display only and provides no
    /// security.
    pub fn fingerprint(&self) -> String {
        let hash = Md5::digest(self.to_wire_format());
        hash.iter().map(|b| format!("{b:02x}")).collect::<Vec<_>>().join(":")
    }
}

#[cfg(test)]
mod tests;
