//! The book contains every page, and references to pages resolve.

use std::fs;

use super::{root, tracked};

/// The text outside of code blocks.
fn prose(page: &str) -> String {
    page.split("\n```").step_by(2).collect()
}

/// The targets of the links within the repository.
fn links(page: &str) -> Vec<String> {
    let prose = prose(page);
    let targets = prose.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    targets.filter(|target| !target.contains("://")).map(str::to_owned).collect()
}

fn has_anchor(page: &str, anchor: &str) -> bool {
    prose(page).lines().filter(|line| line.starts_with('#')).any(|heading| {
        let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        words.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).eq(anchor.chars())
    })
}

#[test]
fn every_page_is_in_the_summary() {
    let listed = links(&fs::read_to_string(root().join("docs/SUMMARY.md")).expect("the summary"));
    for (name, _) in tracked(&[".md"]) {
        if let Some(page) = name.strip_prefix("docs/").filter(|page| *page != "SUMMARY.md") {
            assert!(listed.iter().any(|link| link == page), "add {page} to docs/SUMMARY.md");
        }
    }
}

#[test]
fn every_link_resolves() {
    let mut broken = Vec::new();
    for (name, text) in tracked(&[".md"]) {
        let page = root().join(&name);
        for link in links(&text) {
            let (path, anchor) = link.split_once('#').unwrap_or((&link, ""));
            let target = if path.is_empty() { page.clone() } else { page.with_file_name(path) };
            let resolves = fs::read(target)
                .is_ok_and(|bytes| anchor.is_empty() || has_anchor(&String::from_utf8_lossy(&bytes), anchor));
            let leaves_book = name.starts_with("docs/") && path.starts_with("..");
            if !resolves || leaves_book {
                broken.push(format!("{name}: {link}"));
            }
        }
    }
    assert!(broken.is_empty(), "links without a target, or out of the book:\n{}", broken.join("\n"));
}
