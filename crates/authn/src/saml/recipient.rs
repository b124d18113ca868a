//! The names by which SAML responses address AWS, in each region and partition.

/// AWS's sign-in page and audience in each partition. The settings name those of the first row.
const PARTITIONS: [(&str, &str, &str); 3] = [
    ("aws", "https://signin.aws.amazon.com/saml", "urn:amazon:webservices"),
    ("aws-cn", "https://signin.amazonaws.cn/saml", "urn:amazon:webservices:cn-north-1"),
    ("aws-us-gov", "https://signin.amazonaws-us-gov.com/saml", "urn:amazon:webservices:govcloud"),
];

/// The recipients that an account of `partition` accepts: the configured ones, and for each name
/// of AWS among them its counterpart in that partition.
pub fn saml_recipients(configured: &[String], partition: &str) -> Vec<String> {
    let [(_, usual_page, usual_audience), others @ ..] = PARTITIONS;
    let mut all = configured.to_vec();
    if let Some((_, page, audience)) = others.into_iter().find(|(name, ..)| *name == partition) {
        for (usual, own) in [(usual_page, page), (usual_audience, audience)] {
            if configured.iter().any(|name| name == usual) {
                all.push(own.to_owned());
            }
        }
    }
    all
}

/// True if `text` names the recipient. The sign-in page of a region names that of its partition.
pub(super) fn is_meant(recipient: &str, text: &str) -> bool {
    let regional = || {
        let (region, page) = text.strip_prefix("https://")?.split_once('.')?;
        let is_letter = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
        let is_region = !region.is_empty() && region.bytes().all(is_letter);
        Some(is_region && recipient.strip_prefix("https://")? == page)
    };
    let is_sign_in = PARTITIONS.iter().any(|(_, page, _)| *page == recipient);
    recipient == text || is_sign_in && regional().unwrap_or_default()
}
