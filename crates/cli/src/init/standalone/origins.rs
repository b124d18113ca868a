//! The public URLs of `tidegate serve`, which must keep uploaded pages away from the console.

use url::Url;

/// The origins of S3 and of the console, in the form in which browsers send them.
#[derive(Clone, Debug)]
pub struct Origins {
    pub s3: String,
    pub console: String,
}

fn parse(flag: &str, text: &str) -> Result<Url, String> {
    let is_origin = |url: &Url| {
        url.scheme() == "https"
            && url.as_str() == format!("{}/", url.origin().ascii_serialization())
            && url.host_str().is_some_and(|host| !host.ends_with('.'))
    };
    let url = Url::parse(text).ok().filter(is_origin);
    url.ok_or_else(|| format!("{flag} must be `https://HOST[:PORT]`"))
}

impl Origins {
    /// Validates the URLs. By default, the console has S3's host name and `console_port`.
    /// `domains` are the names whose subdomains are buckets.
    pub fn new(
        s3: &str,
        console: Option<&str>,
        console_port: u16,
        domains: &[String],
    ) -> Result<Self, String> {
        let s3 = parse("--url", s3)?;
        let default = format!("https://{}:{console_port}", s3.host_str().unwrap_or_default());
        let console = parse("--console-url", console.unwrap_or(&default))?;
        let Some(host) = console.domain() else {
            return Err(
                "the console needs a host name, not an IP address: pass --console-url".into()
            );
        };
        if console.origin() == s3.origin() {
            return Err("the console and S3 must differ in their host name or port".into());
        }
        let is_parent = |domain: &&String| host.ends_with(&format!(".{}", domain.to_lowercase()));
        if let Some(domain) = domains.iter().find(is_parent) {
            return Err(format!(
                "the console's host name `{host}` would also be a bucket under --domain {domain}"
            ));
        }
        let [s3, console] = [s3, console].map(|url| url.origin().ascii_serialization());
        Ok(Self { s3, console })
    }
}
