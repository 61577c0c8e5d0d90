//! Finds the modules that a file imports, in `use` items, paths and macros.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use syn::{
    Attribute, Ident, ImplItemFn, Item, ItemMod, ItemUse, Macro, UseTree, Visibility,
    visit::{self, Visit},
};

/// The segments of a path from the root of a crate. A path into another crate of the workspace begins with that crate.
pub(crate) type ItemPath = Vec<String>;

/// The items that a file refers to, without its tests.
#[derive(Default)]
pub(crate) struct Uses {
    /// The module that is being read.
    module: ItemPath,
    /// A name that is not an item of the workspace, such as `std`, counts as one of the file's own module.
    pub(crate) paths: BTreeSet<ItemPath>,
    /// The names that `use` items add to the module, with their targets.
    pub(crate) aliases: BTreeMap<ItemPath, ItemPath>,
    /// The targets of `pub use`, on which the code of the file need not depend.
    exports: BTreeSet<ItemPath>,
}

impl Uses {
    /// `path` is the file's path below `src`.
    pub(crate) fn read(path: &str, source: &str) -> Result<Self, syn::Error> {
        let mut uses = Self { module: module_path(path), ..Self::default() };
        uses.visit_file(&syn::parse_file(source)?);
        Ok(uses)
    }

    /// Returns the first segment of each path in `source`.
    pub(crate) fn of(path: &str, source: &str) -> Result<BTreeSet<String>, syn::Error> {
        let uses = Self::read(path, source)?;
        Ok(uses.paths.union(&uses.exports).filter_map(|path| path.first().cloned()).collect())
    }

    fn absolute(&self, path: &[String]) -> ItemPath {
        let mut at = self.module.clone();
        for segment in path {
            match segment.as_str() {
                "crate" | "$crate" => at.clear(),
                "super" => drop(at.pop()),
                "self" => {}
                name if name.starts_with("quorate_") => at = vec![segment.clone()],
                _ => at.push(segment.clone()),
            }
        }
        at
    }

    fn add(&mut self, path: &[String]) {
        self.paths.insert(self.absolute(path));
    }

    fn add_tree(&mut self, prefix: &[String], tree: &UseTree, is_export: bool) {
        let with = |name: &Ident| [prefix, &[name.to_string()]].concat();
        let (name, alias) = match tree {
            UseTree::Path(path) => return self.add_tree(&with(&path.ident), &path.tree, is_export),
            UseTree::Group(group) => {
                return group.items.iter().for_each(|tree| self.add_tree(prefix, tree, is_export));
            }
            UseTree::Glob(_) => return self.add(prefix),
            UseTree::Name(name) => (&name.ident, &name.ident),
            UseTree::Rename(rename) => (&rename.ident, &rename.rename),
        };
        let target = self.absolute(&with(name));
        if alias != "self" {
            self.aliases.insert(self.absolute(&[alias.to_string()]), target.clone());
        }
        if is_export { &mut self.exports } else { &mut self.paths }.insert(target);
    }
}

impl<'ast> Visit<'ast> for Uses {
    fn visit_item(&mut self, item: &'ast Item) {
        if !attributes(item).iter().any(is_test) {
            visit::visit_item(self, item);
        }
    }

    fn visit_impl_item_fn(&mut self, function: &'ast ImplItemFn) {
        if !function.attrs.iter().any(is_test) {
            visit::visit_impl_item_fn(self, function);
        }
    }

    fn visit_item_mod(&mut self, module: &'ast ItemMod) {
        self.module.push(module.ident.to_string());
        visit::visit_item_mod(self, module);
        self.module.pop();
    }

    fn visit_item_use(&mut self, item: &'ast ItemUse) {
        self.add_tree(&[], &item.tree, !matches!(item.vis, Visibility::Inherited));
    }

    /// `pub(super)` imports nothing.
    fn visit_visibility(&mut self, _: &'ast Visibility) {}

    fn visit_path(&mut self, path: &'ast syn::Path) {
        let segments: Vec<String> = path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        // A single name in lower case is usually a variable.
        if segments.len() > 1 || segments.iter().any(|name| name.starts_with(char::is_uppercase)) {
            self.add(&segments);
        }
        visit::visit_path(self, path);
    }

    /// The arguments of a macro are tokens: text that looks like a path counts as one.
    fn visit_macro(&mut self, invocation: &'ast Macro) {
        let tokens = invocation.tokens.to_string().replace(' ', "");
        for start in ["crate::", "super::", "quorate_"] {
            for (at, _) in tokens.match_indices(start) {
                let path = tokens.get(at..).unwrap_or_default();
                let end = path
                    .find(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | ':'))
                    .unwrap_or(path.len());
                let path: Vec<String> = path[..end].split("::").map(str::to_owned).collect();
                self.add(&path);
            }
        }
        visit::visit_macro(self, invocation);
    }
}

/// `a/b/mod.rs` and `a/b.rs` hold `a::b`, `lib.rs` holds the root.
pub(crate) fn module_path(path: &str) -> ItemPath {
    let path = Path::new(path).with_extension("");
    let names = path.iter().map(|name| name.to_string_lossy().into_owned());
    names.filter(|name| !matches!(name.as_str(), "mod" | "lib" | "main")).collect()
}

fn attributes(item: &Item) -> &[Attribute] {
    match item {
        Item::Const(item) => &item.attrs,
        Item::Enum(item) => &item.attrs,
        Item::Fn(item) => &item.attrs,
        Item::Impl(item) => &item.attrs,
        Item::Mod(item) => &item.attrs,
        Item::Static(item) => &item.attrs,
        Item::Struct(item) => &item.attrs,
        Item::Use(item) => &item.attrs,
        _ => &[],
    }
}

fn is_test(attribute: &Attribute) -> bool {
    let is_cfg = attribute.path().is_ident("cfg");
    is_cfg && attribute.meta.require_list().is_ok_and(|list| list.tokens.to_string() == "test")
}

#[test]
fn every_form_of_an_import_is_seen() {
    let forms = [
        "use crate::broker::Broker;",
        "use crate::{\n    ids::Offset,\n    broker::{Broker, Peer},\n};",
        "pub(crate) use crate::broker::*;",
        "use crate::broker as other;",
        "use super::super::broker::Broker;",
        "use super::{super::{broker}};",
        "fn f() { crate::broker::run(); }",
        "fn f() { use crate::broker::run; run(); }",
        "fn f(_: &crate::broker::Broker) {}",
        "struct S(Vec<crate::broker::Broker>);",
        "mod inner { use super::super::super::broker::Broker; }",
        "fn f() { assert!(crate::broker::is_up()); }",
        "impl crate::broker::Port for S {}",
        "#[derive(Debug)] enum E { #[error(transparent)] A(#[from] super::super::broker::Error) }",
    ];
    for form in forms {
        let used = Uses::of("log/segment.rs", form).unwrap_or_else(|error| panic!("{form}: {error}"));
        assert!(used.contains("broker"), "{form}: {used:?}");
    }
    let tests = "#[cfg(test)] mod tests { use crate::broker::Broker; } #[cfg(test)] use crate::broker::Peer;";
    assert!(!Uses::of("log/segment.rs", tests).expect("valid Rust").contains("broker"));
}
