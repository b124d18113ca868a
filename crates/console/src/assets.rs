//! The files that are compiled into the program, under names that change with their contents.

use std::sync::LazyLock;

/// Pages load nothing from elsewhere, run no inline script, and make no markup from strings.
pub const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; \
    style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; \
    frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

const STYLE: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

/// The name, type and text of each file.
const FILES: &[(&str, &str, &str)] = &[
    ("style.css", STYLE, include_str!("../assets/style.css")),
    ("console.js", SCRIPT, include_str!("../assets/console.js")),
    ("sign-in.js", SCRIPT, include_str!("../assets/sign-in.js")),
    ("icon.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
];

/// A file that anybody may fetch.
#[derive(Debug)]
pub struct Asset {
    name: &'static str,
    path: String,
    /// Its media type.
    pub content_type: &'static str,
    /// Its contents.
    pub text: &'static str,
}

static ASSETS: LazyLock<Vec<Asset>> = LazyLock::new(|| {
    FILES
        .iter()
        .map(|&(name, content_type, text)| Asset {
            name,
            path: format!("/assets/{:016x}/{name}", hash(text)),
            content_type,
            text,
        })
        .collect()
});

/// FNV-1a, which is the same in every build.
fn hash(text: &str) -> u64 {
    let step = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    text.bytes().fold(0xcbf2_9ce4_8422_2325, step)
}

/// Finds the file that a path names.
pub fn asset(path: &str) -> Option<&'static Asset> {
    ASSETS.iter().find(|a| a.path == path || (path == "/favicon.ico" && a.name == "icon.svg"))
}

/// Gives the path of a file such as `style.css`; empty if there is no such file.
pub fn asset_path(name: &str) -> String {
    ASSETS.iter().find(|a| a.name == name).map(|a| a.path.clone()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_files_together_are_below_200_kb() {
        assert!(ASSETS.iter().map(|asset| asset.text.len()).sum::<usize>() < 200_000);
    }
}
