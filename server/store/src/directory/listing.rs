//! Lists the files of a directory in the order of their keys.

use std::{fs, io};

use quorate_tiered::store::{Depth, Listing};

use super::files::Files;

const PAGE_NAMES_MAX: usize = 1000;

/// Lists the names above `after`. The token of the next page is the last name of this one.
pub(super) fn page(files: &Files, prefix: &str, depth: Depth, after: &str) -> io::Result<Listing> {
    if !prefix.is_empty() {
        files.path(prefix.strip_suffix('/').unwrap_or_default())?;
    }
    let mut names = Vec::new();
    // The next name is the last one.
    let mut pending = children(files, prefix)?;
    while names.len() <= PAGE_NAMES_MAX
        && let Some(name) = pending.pop()
    {
        let is_later = name.as_str() > after;
        if depth == Depth::All && name.ends_with('/') {
            if is_later || after.starts_with(&name) {
                pending.extend(children(files, &name)?);
            }
        } else if is_later {
            names.push(name);
        }
    }
    let mut listing = Listing::default();
    if names.len() > PAGE_NAMES_MAX {
        names.pop();
        listing.next = names.last().cloned();
    }
    (listing.prefixes, listing.keys) = names.into_iter().partition(|name| name.ends_with('/'));
    Ok(listing)
}

/// Returns whole names in descending order, with a `/` after those of directories. Links are not followed.
fn children(files: &Files, prefix: &str) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in files.unless_missing(fs::read_dir(files.root.join(prefix)))?.into_iter().flatten() {
        let entry = entry?;
        let name = entry.file_name().into_string().ok().filter(|name| !name.starts_with('.'));
        if let Some((name, kind)) = name.zip(files.unless_missing(entry.file_type())?) {
            names.push(format!("{prefix}{name}{}", if kind.is_dir() { "/" } else { "" }));
        }
    }
    names.sort_unstable_by(|one, other| other.cmp(one));
    Ok(names)
}
