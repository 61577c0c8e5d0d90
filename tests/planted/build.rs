//! Copies the source of the broker and of the client library, and plants the bugs of `bugs.diff` into the copy, each behind a switch.

use std::{
    collections::BTreeMap,
    env,
    fmt::Write as _,
    fs, io,
    path::{Path, PathBuf},
};

const BUGS: &str = "bugs.diff";
const CORE: &str = "../../core";
/// The crates below `core` that have a bug or depend on one that has. Each becomes the module as which the broker exports it.
const CRATES: [&str; 6] = ["controller", "coordinator", "metadata", "planner", "security", "telemetry"];
/// The client library, relative to `core`. It becomes the module `client`, and keeps the crates below it: only bytes pass between
/// it and the broker.
const CLIENT: &str = "../server/client/src";
const ANY: &str = "ANY";

struct Bug<'a> {
    /// [`ANY`] for what changes with every bug.
    name: &'a str,
    /// The invariant that it violates.
    invariant: Option<u32>,
    sentence: &'a str,
    changes: Vec<Change<'a>>,
}

/// Lines that stand together in a file, and what becomes of them.
struct Change<'a> {
    file: &'a str,
    /// Each with its mark: ' ' stays, '-' goes, '+' is new.
    lines: Vec<(char, &'a str)>,
}

/// Lines inserted before a line of a file, and whether that line is removed.
#[derive(Default)]
struct Edit {
    inserted: Vec<String>,
    is_removed: bool,
}

type Edits = BTreeMap<PathBuf, BTreeMap<usize, Edit>>;

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed={BUGS}");
    let text = fs::read_to_string(BUGS)?;
    let bugs = parse(&text);
    let mut edits = Edits::new();
    let problems: Vec<String> = bugs.iter().flat_map(|bug| plan(bug, &mut edits)).collect();
    assert!(problems.is_empty(), "{BUGS}: {}", problems.join("\n"));
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    copy(&Path::new(CORE).join("src"), &out.join("core"), &|text| as_module(text, "crate::"), &edits)?;
    for name in CRATES {
        let rewrite = |text: &str| as_module(text, &format!("crate::{name}::"));
        copy(&Path::new(CORE).join(name).join("src"), &out.join(name), &rewrite, &edits)?;
    }
    copy(&Path::new(CORE).join(CLIENT), &out.join("client"), &as_client, &edits)?;
    fs::write(out.join("bugs.rs"), list(&bugs))?;
    fs::write(out.join("core.rs"), root(&out)?)
}

fn parse(text: &str) -> Vec<Bug<'_>> {
    let mut bugs: Vec<Bug<'_>> = Vec::new();
    for line in text.lines() {
        if let Some(title) = line.strip_prefix("=== ") {
            let (head, sentence) = title.split_once(": ").expect("NAME INVARIANT: SENTENCE");
            let (name, invariant) = head.split_once(' ').unwrap_or((head, ""));
            let invariant = invariant.parse().ok();
            assert!(invariant.is_some() || name == ANY, "{BUGS}: {name} violates no invariant");
            bugs.push(Bug { name, invariant, sentence, changes: Vec::new() });
            continue;
        }
        let Some(bug) = bugs.last_mut() else { continue };
        match (line.chars().next(), bug.changes.last_mut()) {
            (Some(mark @ (' ' | '-' | '+')), Some(change)) => change.lines.push((mark, &line[1..])),
            (Some(_), _) => bug.changes.push(Change { file: line, lines: Vec::new() }),
            (None, _) => {}
        }
    }
    bugs
}

/// Finds where a bug's changes belong. Returns those that belong nowhere.
fn plan(bug: &Bug<'_>, edits: &mut Edits) -> Vec<String> {
    let mut problems = Vec::new();
    for Change { file, lines } in &bug.changes {
        let path = Path::new(CORE).join(file);
        let text = fs::read_to_string(&path).unwrap_or_default();
        let source: Vec<&str> = text.lines().map(str::trim).collect();
        let old: Vec<&str> =
            lines.iter().filter(|(mark, _)| *mark != '+').map(|(_, line)| line.trim()).collect();
        let mut places = source.windows(old.len()).enumerate().filter(|(_, here)| *here == old);
        let (Some((at, _)), None) = (places.next(), places.next()) else {
            problems.push(format!(
                "core/{file} must have these lines of {} once; if they were changed there, change them here too: \
                 {old:#?}",
                bug.name
            ));
            continue;
        };
        insert(bug.name, at, lines, edits.entry(path).or_default());
    }
    problems
}

fn insert(bug: &str, mut at: usize, lines: &[(char, &str)], edits: &mut BTreeMap<usize, Edit>) {
    let switch = match bug {
        ANY => "crate::planted::any()".to_owned(),
        name => format!("crate::planted::is_planted(crate::planted::Bug::{name})"),
    };
    for (mark, line) in lines {
        let edit = edits.entry(at).or_default();
        if *mark == '+' {
            edit.inserted.push(line.replace("PLANTED", &switch));
            continue;
        }
        if *mark == '-' {
            assert!(!edit.is_removed, "{BUGS}: {bug} and another bug replace the same line: {line}");
            edit.is_removed = true;
        }
        at += 1;
    }
}

/// Copies a folder with the edits, and removes what the copy has beyond it. Tests are left out, so that a change of one does not
/// make cargo compile the copy again.
fn copy(from: &Path, to: &Path, rewrite: &dyn Fn(&str) -> String, edits: &Edits) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(to)? {
        let entry = entry?;
        match (from.join(entry.file_name()).exists(), entry.file_type()?.is_dir()) {
            (true, _) => {}
            (false, true) => fs::remove_dir_all(entry.path())?,
            (false, false) => fs::remove_file(entry.path())?,
        }
    }
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        if entry.file_name() == "tests" || entry.file_name().to_string_lossy().ends_with("_test.rs") {
            continue;
        }
        if source.is_dir() {
            copy(&source, &target, rewrite, edits)?;
            continue;
        }
        println!("cargo::rerun-if-changed={}", source.display());
        let text = rewrite(&fs::read_to_string(&source)?);
        let text = edits.get(&source).map_or(text.clone(), |edits| edited(&text, edits));
        if fs::read_to_string(&target).ok().as_ref() != Some(&text) {
            fs::write(&target, text)?;
        }
    }
    Ok(())
}

/// Replaces `crate::` with `prefix`, and turns the tests of a file off. Lines keep their numbers.
///
/// The assertions stay on without the compiler's flag for them, which would also add checks to all generic code of `std`.
fn relocate(text: &str, prefix: &str) -> String {
    text.replace("(debug_assertions)", "(true)")
        .replace("debug_assert", "assert")
        .replace("#[cfg(test)]", "#[cfg(any())]")
        .replace(r#"#[cfg(any(test, feature = "testing"))]"#, "#[cfg(any())]")
        .replace("crate::", prefix)
}

/// Leaves out the commands, and makes all modules but `mirror` private, so that no code is generated for what it does not use.
fn as_client(text: &str) -> String {
    // Other modules cannot name an exported macro of an included file.
    let text = text.replace("#[macro_export]", "").replace("crate::errorln!", "tracing::warn!");
    let text = relocate(&text, "crate::client::");
    if !text.contains("pub mod commands;") {
        return text;
    }
    text.replace(
        "#![forbid(unsafe_code)]",
        r#"#![allow(unused, unreachable_pub, reason = "for the commands")]"#,
    )
    .replace("pub mod commands;", "")
    .replace("pub mod ", "mod ")
    .replace("mod mirror;", "pub mod mirror;")
}

/// Rewrites the paths of a file of the broker.
fn as_module(text: &str, prefix: &str) -> String {
    let text = relocate(text, prefix);
    CRATES
        .iter()
        .fold(text, |text, name| text.replace(&format!("quorate_{name}::"), &format!("crate::{name}::")))
}

fn edited(text: &str, edits: &BTreeMap<usize, Edit>) -> String {
    let mut result = String::new();
    for (at, line) in text.lines().enumerate() {
        let edit = edits.get(&at);
        edit.into_iter().flat_map(|edit| &edit.inserted).for_each(|line| result.extend([line, "\n"]));
        if !edit.is_some_and(|edit| edit.is_removed) {
            result.extend([line, "\n"]);
        }
    }
    result
}

/// The enum of all bugs, and the invariant that each violates.
fn list(bugs: &[Bug<'_>]) -> String {
    let (mut variants, mut table) = (String::new(), String::new());
    for Bug { name, invariant, sentence, .. } in bugs {
        let Some(invariant) = invariant else { continue };
        let _ = write!(variants, "/// {sentence}\n{name},\n");
        let _ = write!(table, "(Bug::{name}, {invariant}),");
    }
    format!(
        "/// A planted bug.\n#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]\npub enum Bug {{\n{variants}}}\n\
         /// Every bug, and the invariant that it violates.\npub const BUGS: &[(Bug, u32)] = &[{table}];\n"
    )
}

/// The broker's `lib.rs`, its modules by path, and the client.
fn root(out: &Path) -> io::Result<String> {
    let core = out.join("core");
    let text = CRATES.iter().fold(fs::read_to_string(core.join("lib.rs"))?, |text, name| {
        text.replace(&format!("pub use quorate_{name} as {name};"), &format!("pub mod {name};"))
    });
    let items = text.lines().filter(|line| !line.starts_with("#!") && !line.starts_with("//"));
    let file_of = |module: &str| match core.join(module).with_extension("rs") {
        file if file.exists() => file,
        _ if CRATES.contains(&module) => out.join(module).join("lib.rs"),
        _ => core.join(module).join("mod.rs"),
    };
    let items =
        items.map(|line| match line.strip_prefix("pub mod ").and_then(|name| name.strip_suffix(';')) {
            Some(module) => format!("#[path = {:?}]\n{line}\n", file_of(module)),
            None => format!("{line}\n"),
        });
    let client = format!("#[path = {:?}]\npub mod client;\n", out.join("client/lib.rs"));
    Ok(items.chain([client]).collect())
}
