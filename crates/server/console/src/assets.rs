//! Static assets embedded in the binary and served under content-hashed paths.

use std::sync::LazyLock;

/// The console's Content Security Policy: no third-party resources, no inline scripts and no markup
/// built from strings.
pub const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; \
    style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; \
    frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

const STYLE: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

/// Name, media type and contents of each asset.
const FILES: &[(&str, &str, &str)] = &[
    ("style.css", STYLE, include_str!("../assets/style.css")),
    ("console.js", SCRIPT, include_str!("../assets/console.js")),
    ("completion.js", SCRIPT, include_str!("../assets/completion.js")),
    ("dom.js", SCRIPT, include_str!("../assets/dom.js")),
    ("draft-store.js", SCRIPT, include_str!("../assets/draft-store.js")),
    ("drafts.js", SCRIPT, include_str!("../assets/drafts.js")),
    ("editor.js", SCRIPT, include_str!("../assets/editor.js")),
    ("json.js", SCRIPT, include_str!("../assets/json.js")),
    ("requests.js", SCRIPT, include_str!("../assets/requests.js")),
    ("sign-in.js", SCRIPT, include_str!("../assets/sign-in.js")),
    ("icon.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
];

/// A static file that is served without authentication.
#[derive(Debug)]
pub struct Asset {
    name: &'static str,
    path: String,
    /// The `Content-Type` header value.
    pub content_type: &'static str,
    /// The file's contents.
    pub text: &'static str,
}

static ASSETS: LazyLock<Vec<Asset>> = LazyLock::new(|| {
    // Scripts import each other by relative paths, so all assets share one directory.
    let version = hash(FILES.iter().flat_map(|(.., text)| text.bytes()));
    FILES
        .iter()
        .map(|&(name, content_type, text)| Asset {
            name,
            path: format!("/assets/{version:016x}/{name}"),
            content_type,
            text,
        })
        .collect()
});

/// Computes the FNV-1a hash, which is stable across builds.
fn hash(bytes: impl Iterator<Item = u8>) -> u64 {
    let step = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.fold(0xcbf2_9ce4_8422_2325, step)
}

/// Returns the asset served at `path`.
pub fn asset(path: &str) -> Option<&'static Asset> {
    ASSETS.iter().find(|a| a.path == path || (path == "/favicon.ico" && a.name == "icon.svg"))
}

/// Returns the URL path of an asset such as `style.css`, or an empty string if it does not exist.
pub fn asset_path(name: &str) -> String {
    ASSETS.iter().find(|a| a.name == name).map_or_default(|a| a.path.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assets_total_less_than_200_kb() {
        assert!(ASSETS.iter().map(|asset| asset.text.len()).sum::<usize>() < 200_000);
    }
}
