//! The modules of all crates of a tree, and the resolution of paths among them.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};
use syn::{Attribute, Item, Meta, Type, UseTree, Visibility};

use super::{Result, macros::Macro};
use crate::tidy::{FLOORS, crate_folders};

/// Macros that may be expanded within each other; a deeper call is an error.
pub const MACRO_DEPTH_MAX: usize = 16;

/// An index into [`Workspace::modules`].
pub type ModuleId = usize;

#[derive(Default)]
pub struct Workspace {
    /// The folders of the crates.
    pub folders: Vec<PathBuf>,
    /// The root modules of the libraries, by the name that a path begins with.
    pub libraries: BTreeMap<String, ModuleId>,
    pub modules: Vec<Module>,
    /// The latest definition of each `macro_rules!` name, if that macro declares something public.
    macros: BTreeMap<String, Macro>,
    /// The expansions that are in progress.
    macro_depth: usize,
}

#[derive(Default)]
pub struct Module {
    pub package: String,
    /// The source of the module's file without its tests; empty for an inline module.
    pub text: String,
    pub items: Vec<Item>,
    pub bindings: Vec<Binding>,
    root: ModuleId,
    parent: ModuleId,
}

/// A name in a module, or [`GLOB`].
pub struct Binding {
    pub name: String,
    pub is_public: bool,
    pub target: Target,
}

pub const GLOB: &str = "*";

pub enum Target {
    Defined(Definition),
    Imported(Vec<String>),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Definition {
    Module(ModuleId),
    /// A module and an index into its items.
    Item(ModuleId, usize),
}

/// The imports that are being followed, which must not be followed again.
type Trail = Vec<(ModuleId, usize)>;

impl Workspace {
    pub fn read(root: &Path) -> Result<Self> {
        let mut workspace = Self {
            folders: FLOORS.iter().flat_map(|floor| crate_folders(&root.join(floor))).collect(),
            ..Self::default()
        };
        for folder in workspace.folders.clone() {
            let manifest: toml::Table = fs::read_to_string(folder.join("Cargo.toml"))?.parse()?;
            let package = manifest["package"]["name"].as_str().unwrap_or_default();
            let src = folder.join("src");
            for file in [src.join("lib.rs"), src.join("main.rs")].iter().filter(|file| file.exists()) {
                let id = workspace.modules.len();
                workspace.modules.push(Module { package: package.into(), root: id, parent: id, ..Module::default() });
                workspace.add_file(id, file, &src)?;
                if file.ends_with("lib.rs") {
                    workspace.libraries.insert(package.replace('-', "_"), id);
                }
            }
        }
        Ok(workspace)
    }

    /// `folder` has the files of the module's children.
    fn add_file(&mut self, id: ModuleId, file: &Path, folder: &Path) -> Result<()> {
        let in_file = |error: &dyn std::fmt::Display| format!("{}: {error}", file.display());
        let mut text = fs::read_to_string(file).map_err(|error| in_file(&error))?;
        text.truncate(text.find("\n#[cfg(test)]\nmod tests {").unwrap_or(text.len()));
        let tokens = text.parse().map_err(|error| in_file(&error))?;
        let parsed: syn::File = syn::parse2(without_bodies(tokens)).map_err(|error| in_file(&error))?;
        self.modules[id].text = text;
        self.add_items(id, parsed.items, folder)
    }

    fn add_items(&mut self, id: ModuleId, items: Vec<Item>, folder: &Path) -> Result<()> {
        for item in items {
            let (attributes, visibility, name) = match &item {
                Item::Const(item) => (&item.attrs, &item.vis, item.ident.to_string()),
                Item::Enum(item) => (&item.attrs, &item.vis, item.ident.to_string()),
                Item::Fn(item) => (&item.attrs, &item.vis, item.sig.ident.to_string()),
                Item::Mod(item) => (&item.attrs, &item.vis, item.ident.to_string()),
                Item::Static(item) => (&item.attrs, &item.vis, item.ident.to_string()),
                Item::Struct(item) => (&item.attrs, &item.vis, item.ident.to_string()),
                Item::Trait(item) => (&item.attrs, &item.vis, item.ident.to_string()),
                Item::Type(item) => (&item.attrs, &item.vis, item.ident.to_string()),
                Item::Use(item) => (&item.attrs, &item.vis, String::new()),
                Item::Impl(item) => (&item.attrs, &Visibility::Inherited, String::new()),
                Item::Macro(item) if is_compiled(&item.attrs) => {
                    self.add_macro(id, item, folder)?;
                    continue;
                }
                _ => continue,
            };
            // The one module with a `path` attribute borrows a test's file.
            if !is_compiled(attributes) || attributes.iter().any(|attribute| attribute.path().is_ident("path")) {
                continue;
            }
            let is_public = is_public(visibility, attributes);
            let definition = match item {
                Item::Use(item) => {
                    add_imports(&item.tree, Vec::new(), is_public, &mut self.modules[id].bindings);
                    continue;
                }
                Item::Mod(item) => Definition::Module(self.add_child(id, item, &folder.join(&name))?),
                item => {
                    self.modules[id].items.push(item);
                    Definition::Item(id, self.modules[id].items.len() - 1)
                }
            };
            self.modules[id].bindings.push(Binding { name, is_public, target: Target::Defined(definition) });
        }
        Ok(())
    }

    /// Records a macro's definition, or adds the items that a call of it declares.
    fn add_macro(&mut self, id: ModuleId, item: &syn::ItemMacro, folder: &Path) -> Result<()> {
        let package = &self.modules[id].package;
        if let Some(name) = item.ident.as_ref().map(ToString::to_string) {
            match Macro::parse(item.mac.tokens.clone(), &package.replace('-', "_")) {
                Some(definition) => self.macros.insert(name, definition),
                None => self.macros.remove(&name),
            };
            return Ok(());
        }
        let name = item.mac.path.segments.last().map(|segment| segment.ident.to_string()).unwrap_or_default();
        let Some(definition) = self.macros.get(&name) else { return Ok(()) };
        let expanded =
            definition.expand(item.mac.tokens.clone()).and_then(|tokens| syn::parse2::<syn::File>(tokens).ok());
        let expanded = expanded.filter(|_| self.macro_depth < MACRO_DEPTH_MAX);
        let expanded = expanded.ok_or_else(|| format!("{package}: cannot expand `{name}!`; see released/macros.rs"))?;
        self.macro_depth += 1;
        self.add_items(id, expanded.items, folder)?;
        self.macro_depth -= 1;
        Ok(())
    }

    fn add_child(&mut self, parent: ModuleId, module: syn::ItemMod, folder: &Path) -> Result<ModuleId> {
        let id = self.modules.len();
        let (package, root) = (self.modules[parent].package.clone(), self.modules[parent].root);
        self.modules.push(Module { package, root, parent, ..Module::default() });
        match module.content {
            Some((_, items)) => self.add_items(id, items, folder)?,
            None if folder.join("mod.rs").exists() => self.add_file(id, &folder.join("mod.rs"), folder)?,
            None => self.add_file(id, &folder.with_extension("rs"), folder)?,
        }
        Ok(id)
    }

    /// What a binding of `module` stands for: a module and a function may share a name. Empty for what lies outside the
    /// workspace or comes from a macro.
    pub fn definitions(&self, module: ModuleId, binding: &Binding) -> Vec<Definition> {
        self.follow(module, binding, &mut Trail::new())
    }

    /// The struct, enum or trait that a definition stands for, through `type` aliases.
    pub fn unaliased(&self, definition: Definition) -> Option<(ModuleId, usize)> {
        let Definition::Item(module, index) = definition else { return None };
        match &self.modules[module].items[index] {
            Item::Struct(_) | Item::Enum(_) | Item::Trait(_) => Some((module, index)),
            Item::Type(alias) => self.resolve_type(module, &alias.ty),
            _ => None,
        }
    }

    /// The struct or enum that `ty` names in `module`.
    pub fn resolve_type(&self, module: ModuleId, ty: &Type) -> Option<(ModuleId, usize)> {
        let Type::Path(ty) = ty else { return None };
        let path: Vec<String> = ty.path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        self.resolve(module, &path, &mut Trail::new()).into_iter().find_map(|found| self.unaliased(found))
    }

    fn follow(&self, module: ModuleId, binding: &Binding, trail: &mut Trail) -> Vec<Definition> {
        match &binding.target {
            Target::Defined(definition) => vec![*definition],
            Target::Imported(path) => self.resolve(module, path, trail),
        }
    }

    fn resolve(&self, module: ModuleId, path: &[String], trail: &mut Trail) -> Vec<Definition> {
        let mut found = vec![Definition::Module(module)];
        for segment in path {
            let Some(scope) = found.iter().find_map(Definition::module) else { return Vec::new() };
            found = match (segment.as_str(), self.libraries.get(segment)) {
                (_, Some(library)) => vec![Definition::Module(*library)],
                ("crate", _) => vec![Definition::Module(self.modules[scope].root)],
                ("super", _) => vec![Definition::Module(self.modules[scope].parent)],
                ("self", _) => vec![Definition::Module(scope)],
                (name, _) => self.look_up(scope, name, trail),
            };
        }
        found
    }

    fn look_up(&self, module: ModuleId, name: &str, trail: &mut Trail) -> Vec<Definition> {
        let bindings = &self.modules[module].bindings;
        let wanted = if bindings.iter().any(|binding| binding.name == name) { name } else { GLOB };
        let mut found = Vec::new();
        for (index, binding) in bindings.iter().enumerate().filter(|(_, binding)| binding.name == wanted) {
            if trail.contains(&(module, index)) {
                continue;
            }
            trail.push((module, index));
            for definition in self.follow(module, binding, trail) {
                match (wanted, definition) {
                    (GLOB, Definition::Module(source)) => found.extend(self.look_up(source, name, trail)),
                    (GLOB, _) => {}
                    _ => found.push(definition),
                }
            }
            trail.pop();
        }
        found
    }
}

impl Definition {
    pub fn module(&self) -> Option<ModuleId> {
        match self {
            Self::Module(id) => Some(*id),
            Self::Item(..) => None,
        }
    }
}

/// Whether another crate may rely on an item.
pub fn is_public(visibility: &Visibility, attributes: &[Attribute]) -> bool {
    matches!(visibility, Visibility::Public(_)) && is_compiled(attributes) && !has(attributes, "doc", "hidden")
}

pub fn is_compiled(attributes: &[Attribute]) -> bool {
    !has(attributes, "cfg", "test") && !has(attributes, "cfg", "madsim")
}

/// Whether one of the attributes is `#[name(argument)]`.
fn has(attributes: &[Attribute], name: &str, argument: &str) -> bool {
    attributes.iter().any(
        |attribute| matches!(&attribute.meta, Meta::List(list) if list.path.is_ident(name) && list.tokens.to_string() == argument),
    )
}

fn add_imports(tree: &UseTree, mut path: Vec<String>, is_public: bool, bindings: &mut Vec<Binding>) {
    let name = match tree {
        UseTree::Path(tree) => {
            path.push(tree.ident.to_string());
            return add_imports(&tree.tree, path, is_public, bindings);
        }
        UseTree::Group(group) => {
            return group.items.iter().for_each(|tree| add_imports(tree, path.clone(), is_public, bindings));
        }
        UseTree::Glob(_) => GLOB.to_owned(),
        UseTree::Name(tree) => {
            path.extend((tree.ident != "self").then(|| tree.ident.to_string()));
            path.last().cloned().unwrap_or_default()
        }
        UseTree::Rename(tree) => {
            path.push(tree.ident.to_string());
            tree.rename.to_string()
        }
    };
    bindings.push(Binding { name, is_public, target: Target::Imported(path) });
}

/// Empties the bodies of functions, which are most of the work of parsing.
fn without_bodies(tokens: TokenStream) -> TokenStream {
    let mut in_function = false;
    let strip = |token| match token {
        TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => {
            let inner = if in_function { TokenStream::new() } else { without_bodies(group.stream()) };
            in_function = false;
            Group::new(Delimiter::Brace, inner).into()
        }
        token => {
            match &token {
                TokenTree::Ident(word) if word == "fn" => in_function = true,
                TokenTree::Punct(mark) if mark.as_char() == ';' => in_function = false,
                _ => {}
            }
            token
        }
    };
    tokens.into_iter().map(strip).collect()
}
