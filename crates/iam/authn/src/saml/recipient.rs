//! The recipient URLs and audiences that SAML responses use for the cluster and for AWS.

/// AWS's sign-in URL and audience in each partition. The configuration uses those of the first row.
const PARTITIONS: [(&str, &str, &str); 3] = [
    ("aws", "https://signin.aws.amazon.com/saml", "urn:amazon:webservices"),
    ("aws-cn", "https://signin.amazonaws.cn/saml", "urn:amazon:webservices:cn-north-1"),
    ("aws-us-gov", "https://signin.amazonaws-us-gov.com/saml", "urn:amazon:webservices:govcloud"),
];

/// Returns the recipients that an account in `partition` accepts: the configured ones, plus that
/// partition's counterpart of each standard AWS name among them.
///
/// The default is the cluster's own URL, because a response that AWS accepts must not also open the
/// cluster, or the reverse. A development cluster stands in for AWS, so it accepts both.
pub fn saml_recipients(
    configured: &[String],
    issuer_url: &str,
    is_development: bool,
    partition: &str,
) -> Vec<String> {
    let [(_, default_page, default_audience), others @ ..] = PARTITIONS;
    let mut recipients = configured.to_vec();
    if configured.is_empty() {
        if is_development {
            recipients.extend([default_page, default_audience].map(str::to_owned));
        }
        recipients.push(format!("{issuer_url}/saml"));
    }
    if let Some((_, page, audience)) = others.into_iter().find(|(name, ..)| *name == partition) {
        for (default, counterpart) in [(default_page, page), (default_audience, audience)] {
            if recipients.iter().any(|name| name == default) {
                recipients.push(counterpart.to_owned());
            }
        }
    }
    recipients
}

/// Returns true if `text` matches `recipient`. A regional sign-in URL matches its partition's URL.
pub(super) fn matches_recipient(recipient: &str, text: &str) -> bool {
    let regional = || {
        let (region, page) = text.strip_prefix("https://")?.split_once('.')?;
        let is_region_char = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
        let is_region = !region.is_empty() && region.bytes().all(is_region_char);
        Some(is_region && recipient.strip_prefix("https://")? == page)
    };
    let is_sign_in = PARTITIONS.iter().any(|(_, page, _)| *page == recipient);
    recipient == text || is_sign_in && regional().unwrap_or_default()
}
