//! Finds circles among a crate's files, by reading their text.
//!
//! A name counts for the file that defines it, not for one that re-exports it. A file may import
//! from the modules that contain it, because that is how one type is split over several files.

use std::collections::{BTreeMap, BTreeSet};

/// A module or an item, from the root of its crate.
type ItemPath = Vec<String>;

/// The files of one crate, by their module.
pub struct Modules(BTreeMap<ItemPath, String>);

impl Modules {
    /// `files` has the text of each file, by its path below `src/`. Tests are left out.
    pub fn new(files: impl IntoIterator<Item = (String, String)>) -> Self {
        let mut modules = BTreeMap::<ItemPath, String>::new();
        for (file, text) in files {
            let module: ItemPath = file
                .trim_end_matches(".rs")
                .split('/')
                .filter(|part| !["mod", "lib", "main"].contains(part))
                .map(str::to_owned)
                .collect();
            if !module.iter().any(|part| part == "tests" || part == "fuzz") {
                let code = text.split("mod tests {").next().unwrap_or_default();
                let lines = code.lines().filter(|line| !line.trim().starts_with("//"));
                let code = modules.entry(module).or_default();
                code.extend(lines.flat_map(|line| ["\n", line]));
            }
        }
        Self(modules)
    }

    /// Each import from one module by another, with the names that it takes.
    pub fn all_imports(&self) -> impl Iterator<Item = (String, String, BTreeSet<String>)> {
        self.0.keys().flat_map(|from| {
            let imports = self.imports(from).into_iter();
            imports.map(|(to, names)| (from.join("::"), to.join("::"), names))
        })
    }

    /// Each circle, as the imports that form it. Leaves out each import for which `is_exempt` holds,
    /// given the two modules and the name.
    pub fn circles(&self, is_exempt: impl Fn(&str, &str, &str) -> bool) -> Vec<Vec<String>> {
        let mut imports: BTreeMap<_, _> = self
            .0
            .keys()
            .map(|module| (module, self.imports(module)))
            .collect();
        for (from, targets) in &mut imports {
            targets.retain(|to, names| {
                let is_exempt = |name: &String| is_exempt(&from.join("::"), &to.join("::"), name);
                names.is_empty() || !names.iter().all(is_exempt)
            });
        }
        let reached: BTreeMap<_, _> = self
            .0
            .keys()
            .map(|start| {
                let mut seen = BTreeSet::new();
                let mut next = vec![start];
                while let Some(module) = next.pop() {
                    next.extend(imports[module].keys().filter(|to| seen.insert(*to)));
                }
                (start, seen)
            })
            .collect();
        let mut circles = BTreeMap::<_, Vec<String>>::new();
        for (from, targets) in &imports {
            let first = reached[from].iter().find(|to| reached[*to].contains(from));
            for (to, names) in targets.iter().filter(|(to, _)| reached[to].contains(from)) {
                let from = from.join("::");
                let to = to.join("::");
                let circle = circles.entry(first).or_default();
                circle.push(format!("{from} takes {names:?} from {to}"));
            }
        }
        circles.into_values().collect()
    }

    /// The modules that `module` imports from, with the names that it takes.
    fn imports(&self, module: &ItemPath) -> BTreeMap<ItemPath, BTreeSet<String>> {
        let mut imports = BTreeMap::<_, BTreeSet<_>>::new();
        for path in self.paths(module, &self.0[module]) {
            let (owner, name) = self.definition(&path);
            if !module.starts_with(&owner) {
                imports.entry(owner).or_default().extend(name);
            }
        }
        imports
    }

    /// The paths into this crate that `code` names inside `module`.
    fn paths(&self, module: &ItemPath, code: &str) -> Vec<ItemPath> {
        let mut paths = Vec::new();
        let mut rest = code;
        while let Some(start) = rest.find(is_word) {
            rest = &rest[start..];
            for written in path_tree(&mut rest)
                .into_iter()
                .filter(|path| path.len() > 1)
            {
                let mut path = module.clone();
                for part in &written {
                    match part.as_str() {
                        "crate" => path.clear(),
                        "super" => drop(path.pop()),
                        "self" => {}
                        _ => path.push(part.clone()),
                    }
                }
                let child = [module.as_slice(), &written[..1]].concat();
                let relative = ["crate", "super", "self"].contains(&written[0].as_str());
                if relative || self.0.contains_key(&child) {
                    paths.push(path);
                }
            }
        }
        paths
    }

    /// The module that defines the item at `path`, and the item's name.
    fn definition(&self, path: &[String]) -> (ItemPath, Option<String>) {
        let modules = (1..=path.len()).take_while(|depth| self.0.contains_key(&path[..*depth]));
        let (module, rest) = path.split_at(modules.count());
        let module = module.to_vec();
        let Some(name) = rest.first() else {
            return (module, None);
        };
        let uses = self.0[&module]
            .split(';')
            .filter_map(|statement| Some(statement.rsplit_once("use ")?.1));
        for mut used in uses.flat_map(|used| self.paths(&module, used)) {
            let Some(last) = used.pop() else { continue };
            let defines = |code: &String| {
                let kinds = ["struct", "enum", "trait", "type", "const", "fn"];
                code.split(|c| !is_word(c))
                    .zip(code.split(|c| !is_word(c)).skip(1))
                    .any(|(kind, defined)| defined == name && kinds.contains(&kind))
            };
            let found = last == *name || last == "*" && self.0.get(&used).is_some_and(defines);
            if found && used != module {
                return self.definition(&[&used, rest].concat());
            }
        }
        (module, Some(name.clone()))
    }
}

/// Whether `code` has `use super::*`, also within a group or as `super::super::*`.
pub fn has_glob_of_super(code: &str) -> bool {
    code.split("use ")
        .skip(1)
        .flat_map(|mut used| path_tree(&mut used))
        .any(|path| match path.as_slice() {
            [.., parent, last] => parent == "super" && last == "*",
            _ => false,
        })
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Takes `a::{b, c::d}` from the start of `text`, and returns `a::b` and `a::c::d`.
fn path_tree(text: &mut &str) -> Vec<ItemPath> {
    if let Some(rest) = text.strip_prefix('{') {
        *text = rest;
        let mut paths = Vec::new();
        loop {
            *text = text.trim_start();
            paths.extend(path_tree(text));
            // Skips `as Name`.
            let (skipped, rest) = text.split_at(text.find([',', '}']).map_or(0, |at| at + 1));
            *text = rest;
            if !skipped.ends_with(',') {
                return paths;
            }
        }
    }
    let length = if text.starts_with('*') {
        1
    } else {
        text.find(|c| !is_word(c)).unwrap_or(text.len())
    };
    let (word, rest) = text.split_at(length);
    *text = rest;
    let tails = match text.strip_prefix("::") {
        _ if word.is_empty() => Vec::new(),
        Some(rest) => {
            *text = rest;
            // The path ends before a turbofish.
            Some(path_tree(text))
                .filter(|tails| !tails.is_empty())
                .unwrap_or(vec![Vec::new()])
        }
        None => vec![Vec::new()],
    };
    let whole = |tail: ItemPath| [vec![word.to_owned()], tail].concat();
    tails.into_iter().map(whole).collect()
}

#[test]
fn a_circle_is_found_through_groups_and_re_exports() {
    let circles = |in_b: &str| {
        let files = [
            ("lib.rs", "mod a; mod b; pub use a::inner::*;"),
            (
                "a/mod.rs",
                "pub mod inner; use inner::A; pub struct Parent;",
            ),
            (
                "a/inner.rs",
                "use super::Parent; use crate::{b::{B as C, D}}; pub struct A;",
            ),
            ("b.rs", in_b),
        ];
        Modules::new(files.map(|(file, text)| (file.to_owned(), text.to_owned())))
            .circles(|_, _, _| false)
    };
    assert_eq!(circles("// crate::A").len(), 0);
    let expected = [
        r#"a::inner takes {"B", "D"} from b"#,
        r#"b takes {"A"} from a::inner"#,
    ];
    assert_eq!(circles("fn f() { crate::A::new() }"), [expected]);
}

#[test]
fn a_glob_of_super_is_found_in_each_spelling() {
    assert!(has_glob_of_super("use super::*;"));
    assert!(has_glob_of_super("pub use super::super::*;"));
    assert!(has_glob_of_super("use super::{a::A, *};"));
    assert!(!has_glob_of_super("use super::{A, Kind::*};"));
}
