//! Checks the links in Markdown files and the book's table of contents.

use std::path::{Component, Path, PathBuf};

use super::Source;

/// The source directory of the mdBook.
const BOOK: &str = "docs";

fn pages(sources: &[Source]) -> impl Iterator<Item = &Source> {
    sources.iter().filter(|source| source.path.extension().is_some_and(|e| e == "md"))
}

/// Returns the lines of a page that are outside fenced code blocks.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut in_code = false;
    text.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        in_code ^= is_fence;
        !in_code && !is_fence
    })
}

/// Returns the anchor that GitHub and mdBook generate for a line, if it is a heading.
fn anchor(line: &str) -> Option<String> {
    let title = line.strip_prefix('#')?.trim_start_matches('#').strip_prefix(' ')?;
    let title = title.to_lowercase().replace(' ', "-");
    Some(title.replace(|c: char| !c.is_alphanumeric() && c != '-' && c != '_', ""))
}

/// Resolves a relative link in `page` to a path from the repository root.
fn resolve(page: &Path, target: &str) -> PathBuf {
    let mut path = page.to_path_buf();
    if !target.is_empty() {
        path.pop();
    }
    for component in Path::new(target).components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir if path.file_name().is_some() => {
                path.pop();
            }
            other => path.push(other),
        }
    }
    path
}

/// Reports links to missing files or headings, and links that would be broken in the built book.
pub(super) fn links(root: &Path, sources: &[Source]) -> Vec<String> {
    let mut violations = Vec::new();
    for page in pages(sources) {
        let links = prose(&page.text).flat_map(|line| line.split("](").skip(1));
        let links = links.filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (target, fragment) = link.split_once('#').unwrap_or((link, ""));
            let path = resolve(&page.path, target);
            let linked_page = pages(sources).find(|source| source.path == path);
            let lacks_heading =
                |page: &Source| !prose(&page.text).filter_map(anchor).any(|a| a == fragment);
            let problem = if linked_page.is_none() && !root.join(&path).exists() {
                "points to a missing file"
            } else if page.path.starts_with(BOOK) && !path.starts_with(BOOK) {
                "points outside the book; write the path as code instead"
            } else if !fragment.is_empty() && linked_page.is_some_and(lacks_heading) {
                "points to a missing heading"
            } else {
                continue;
            };
            violations.push(format!("{}: link `{link}` {problem}", page.path.display()));
        }
    }
    violations
}

/// Reports pages that are missing from `SUMMARY.md`, which mdBook would silently omit.
pub(super) fn summary(sources: &[Source]) -> Vec<String> {
    let path = Path::new(BOOK).join("SUMMARY.md");
    let summary = sources.iter().find(|source| source.path == path).map_or("", |s| s.text.as_str());
    pages(sources)
        .filter(|page| page.path != path)
        .filter_map(|page| Some(page.path.strip_prefix(BOOK).ok()?.display()))
        .filter(|page| !summary.contains(&format!("]({page})")))
        .map(|page| format!("{}: `{page}` is not listed", path.display()))
        .collect()
}

#[cfg(test)]
mod tests;
