//! Imports among the files and subfolders of a folder have one direction.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    imports::{ItemPath, Uses, module_path},
    is_test, tracked,
};

const FOLDERS: [&str; 16] = [
    "consensus-openraft/src/",
    "core/coordinator/src/group/",
    "core/coordinator/src/share/",
    "core/coordinator/src/transaction/",
    "core/metadata/src/apply/",
    "core/src/broker/",
    "core/src/handler/",
    "core/src/handler/fetch/",
    "core/src/handler/fetch_session/",
    "core/src/handler/group/",
    "server/client/src/",
    "server/console/src/",
    "server/console/src/pages/",
    "server/console/src/server/",
    "server/console/src/ui/",
    "server/src/",
];

/// Its wrappers call the modules that export them at their released paths.
const WRAPPERS: &str = "server/client/src/released.rs";

/// Stands for the items that the `mod.rs` or `lib.rs` of the folder defines.
const ROOT: &str = "(root)";

type Imports = BTreeMap<String, BTreeSet<String>>;

/// Returns the imports among the entries of `folder`. Its path and those of its `files` are relative to `src`.
fn imports(folder: &str, files: &[(&str, &str)]) -> Imports {
    let folder = module_path(folder);
    let read = |path, text| Uses::read(path, text).unwrap_or_else(|error| panic!("{path}: {error}"));
    let files: Vec<_> = files.iter().map(|(path, text)| (module_path(path), read(path, text))).collect();
    let entries: BTreeSet<_> = files.iter().filter_map(|(module, _)| module.get(folder.len())).collect();
    let aliases: BTreeMap<_, _> = files.iter().flat_map(|(_, uses)| &uses.aliases).collect();
    let entry_of = |path: &ItemPath| {
        let item: ItemPath = path.iter().take(folder.len() + 1).cloned().collect();
        let target = aliases.get(&item).copied().unwrap_or(&item);
        match target.strip_prefix(folder.as_slice())?.first() {
            Some(name) if name.starts_with("quorate_") => None,
            Some(name) if entries.contains(name) => Some(name.clone()),
            _ => Some(ROOT.to_owned()),
        }
    };
    let mut imports = Imports::new();
    for (module, uses) in &files {
        let own = entry_of(module).expect("a file of the folder");
        let others = uses.paths.iter().filter_map(entry_of).filter(|used| *used != own);
        imports.entry(own.clone()).or_default().extend(others);
    }
    imports
}

/// Removes entries that import nothing or are not imported, until only circles are left.
fn circles(mut imports: Imports) -> Imports {
    loop {
        let before = imports.clone();
        imports.retain(|entry, used| {
            used.retain(|used| before.contains_key(used));
            !used.is_empty() && before.values().any(|used| used.contains(entry))
        });
        if imports == before {
            return imports;
        }
    }
}

#[test]
fn folders_have_no_circular_imports() {
    let all = tracked(&[".rs"]);
    let mut wrong = Vec::new();
    for folder in FOLDERS {
        let src = folder.find("src/").expect("a folder of a crate") + "src/".len();
        let files = all.iter().filter(|(name, _)| name.starts_with(folder) && !is_test(name));
        let files: Vec<_> =
            files.map(|(name, text)| (&name[src..], if name == WRAPPERS { "" } else { text })).collect();
        assert!(!files.is_empty(), "{folder} has no files");
        let found = circles(imports(&folder[src..], &files));
        if !found.is_empty() {
            wrong.push(format!("{folder}: {found:?}"));
        }
    }
    assert!(wrong.is_empty(), "circular imports in\n{}", wrong.join("\n"));
}

#[test]
fn a_re_export_neither_makes_nor_hides_a_circle() {
    let found = |root, a, b| {
        let files = [("f/mod.rs", root), ("f/a.rs", a), ("f/b/c.rs", b)];
        circles(imports("f/", &files)).into_keys().collect::<Vec<_>>()
    };
    assert_eq!(found("pub use a::A; struct R;", "use super::R;", "use crate::f::A;"), [""; 0]);
    assert_eq!(found("pub use a::A; struct R(A);", "use super::R;", ""), [ROOT, "a"]);
    assert_eq!(found("pub use a::A;", "use super::b::c::C;", "use crate::f::A;"), ["a", "b"]);
}
