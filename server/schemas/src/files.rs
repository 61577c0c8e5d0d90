//! Reads a local schema file, and the files that it needs.

use std::{
    fs::{self, File},
    io::Read,
    path::{Component, Path, PathBuf},
};

use crate::{json_schema, protobuf};

/// The limit of Confluent Cloud, and about the largest record of a registry's own topic.
const SCHEMA_BYTES_MAX: usize = 1 << 20;
const TOTAL_BYTES_MAX: usize = 4 << 20;
const REFERENCES_MAX: usize = 500;

type References = Vec<(String, String)>;

/// The texts of one schema, within their limits.
struct Sources {
    references: References,
    bytes: usize,
}

impl Sources {
    fn new(text: &str) -> Self {
        Self { references: Vec::new(), bytes: text.len() }
    }

    fn has(&self, name: &str) -> bool {
        self.references.iter().any(|(known, _)| known == name)
    }

    fn add(&mut self, name: String, path: &Path) -> Result<String, String> {
        let text = read(path).map_err(|error| format!("{}: {error}", path.display()))?;
        check_total(self.bytes + text.len(), self.references.len() + 1)?;
        self.bytes += text.len();
        self.references.push((name, text.clone()));
        Ok(text)
    }
}

pub(crate) fn check_sizes(text: &str, references: &[(String, String)]) -> Result<(), String> {
    let sizes = references.iter().map(|(_, text)| text.len()).chain([text.len()]);
    sizes.clone().try_for_each(check_schema_size)?;
    check_total(sizes.sum(), references.len())
}

fn check_schema_size(bytes: usize) -> Result<(), String> {
    if bytes > SCHEMA_BYTES_MAX {
        return Err(format!("a schema exceeds the limit of {} MiB", SCHEMA_BYTES_MAX >> 20));
    }
    Ok(())
}

fn check_total(bytes: usize, references: usize) -> Result<(), String> {
    if bytes > TOTAL_BYTES_MAX {
        return Err(format!(
            "the schema and its references exceed the limit of {} MiB",
            TOTAL_BYTES_MAX >> 20
        ));
    }
    if references > REFERENCES_MAX {
        return Err(format!("the schema has more than {REFERENCES_MAX} references"));
    }
    Ok(())
}

/// Reads UTF-8, or the UTF-16 with a byte order mark that PowerShell writes.
pub(crate) fn read(path: &Path) -> Result<String, String> {
    let unreadable = |error| format!("cannot read the file: {error}");
    // Opening a pipe could block.
    if !fs::metadata(path).map_err(unreadable)?.is_file() {
        return Err("not a regular file".to_owned());
    }
    let mut bytes = Vec::new();
    let file = File::open(path).map_err(unreadable)?;
    file.take(SCHEMA_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map_err(unreadable)?;
    check_schema_size(bytes.len())?;
    let utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        char::decode_utf16(rest.as_chunks().0.iter().copied().map(unit))
            .map(|c| c.unwrap_or('\u{fffd}'))
            .collect()
    };
    Ok(match bytes.as_slice() {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        // Comments in an old code page must not make a file unusable.
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8_lossy(rest).into_owned(),
    })
}

fn directory_of(path: &Path) -> PathBuf {
    let absolute = fs::canonicalize(path.with_file_name(".")).or_else(|_| std::path::absolute("."));
    absolute.unwrap_or_default()
}

/// Avro has no imports, so the other `.avsc` files of the directory supply named types, as far as the limits allow.
pub(crate) fn avro_siblings(path: &Path, text: &str) -> References {
    let entries = fs::read_dir(directory_of(path)).into_iter().flatten().flatten();
    let is_avro =
        |other: &PathBuf| other.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("avsc"));
    let mut siblings: Vec<_> = entries.map(|entry| entry.path()).filter(is_avro).collect();
    siblings.sort();
    let mut sources = Sources::new(text);
    for sibling in siblings.iter().filter(|sibling| sibling.file_name() != path.file_name()) {
        // An unusable file matters only if a type is missing, and that is reported.
        let _ = sources.add(sibling.file_name().unwrap_or_default().to_string_lossy().into_owned(), sibling);
    }
    sources.references
}

/// An import is relative to the root of a source tree, which may be any directory above the file. Files that were
/// copied into one directory are found by their names.
pub(crate) fn protobuf_imports(path: &Path, text: &str) -> Result<References, String> {
    let directory = directory_of(path);
    let mut sources = Sources::new(text);
    let mut pending = protobuf::imports(text);
    while let Some(name) = pending.pop() {
        let import = Path::new(&name);
        if sources.has(&name) || !import.components().all(|part| matches!(part, Component::Normal(_))) {
            continue;
        }
        let in_tree = directory.ancestors().map(|root| root.join(import));
        let beside = import
            .file_name()
            .filter(|file| Some(*file) != path.file_name() && !protobuf::is_built_in(&name));
        if let Some(found) =
            in_tree.chain(beside.map(|file| directory.join(file))).find(|found| found.is_file())
        {
            pending.extend(protobuf::imports(&sources.add(name, &found)?));
        }
    }
    Ok(sources.references)
}

/// A relative `$ref` is a path from the file that has it. Of a URL only the file name counts.
pub(crate) fn json_references(path: &Path, text: &str) -> Result<References, String> {
    let directory = directory_of(path);
    let mut sources = Sources::new(text);
    let mut pending = vec![(PathBuf::new(), json_schema::references(text))];
    while let Some((referrer, references)) = pending.pop() {
        for reference in references {
            let is_url = reference.contains(':') || reference.starts_with('/');
            let relative = if is_url { reference.rsplit('/').next().unwrap_or_default() } else { &reference };
            let relative = without_dots(&referrer.with_file_name(relative));
            let name = if is_url { reference } else { relative.to_string_lossy().into_owned() };
            let found = directory.join(&relative);
            if !sources.has(&name) && found.is_file() {
                pending.push((relative, json_schema::references(&sources.add(name, &found)?)));
            }
        }
    }
    Ok(sources.references)
}

fn without_dots(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for part in path.components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir if plain.file_name().is_some() => _ = plain.pop(),
            other => plain.push(other),
        }
    }
    plain
}
