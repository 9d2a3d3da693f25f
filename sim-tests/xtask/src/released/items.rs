//! Lists the public Rust items of the libraries, by the paths at which other crates reach them.

use std::collections::{BTreeMap, BTreeSet};

use syn::{ImplItem, Item, TraitItem, Type};

use super::{
    inventory::Inventory,
    signature,
    workspace::{is_public, Definition, ModuleId, Target, Workspace, GLOB},
};

/// Where the fields, variants and methods of a type with several paths are listed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Members {
    /// Keeps the list of a release short.
    AtFirstPath,
    AtEveryPath,
}

/// A struct, enum or trait: a module and an index into its items.
type TypeId = (ModuleId, usize);

struct Lister<'a> {
    workspace: &'a Workspace,
    inventory: &'a mut Inventory,
    members: Members,
    /// The contents of each type's inherent `impl` blocks.
    impls: BTreeMap<TypeId, Vec<&'a ImplItem>>,
    listed: BTreeSet<TypeId>,
    /// The modules that are being listed; a re-export may lead back to one.
    open: Vec<ModuleId>,
}

pub fn list(workspace: &Workspace, members: Members, inventory: &mut Inventory) {
    let mut impls: BTreeMap<TypeId, Vec<&ImplItem>> = BTreeMap::new();
    for (id, module) in workspace.modules.iter().enumerate() {
        for item in &module.items {
            let Item::Impl(block @ syn::ItemImpl { trait_: None, .. }) = item else { continue };
            if let Some(ty) = workspace.resolve_type(id, &block.self_ty) {
                impls.entry(ty).or_default().extend(&block.items);
            }
        }
    }
    let mut lister = Lister { workspace, inventory, members, impls, listed: BTreeSet::new(), open: Vec::new() };
    for (name, root) in &workspace.libraries {
        lister.module(name, *root);
    }
}

impl Lister<'_> {
    fn module(&mut self, path: &str, id: ModuleId) {
        if self.open.contains(&id) {
            return;
        }
        self.open.push(id);
        let workspace = self.workspace;
        for binding in workspace.modules[id].bindings.iter().filter(|binding| binding.is_public) {
            let definitions = workspace.definitions(id, binding);
            let name = binding.name.as_str();
            if name == GLOB {
                definitions.iter().filter_map(Definition::module).for_each(|source| self.module(path, source));
                continue;
            }
            if let Target::Imported(source) = &binding.target {
                self.inventory.aliases.extend(source.last().map(|source| (name.to_owned(), source.clone())));
            }
            if definitions.is_empty() {
                self.inventory.insert(path, name, "");
            }
            definitions.into_iter().for_each(|definition| self.definition(path, name, definition));
        }
        self.open.pop();
    }

    fn definition(&mut self, parent: &str, name: &str, definition: Definition) {
        let path = format!("{parent}::{name}");
        let item = match definition {
            Definition::Item(module, index) => &self.workspace.modules[module].items[index],
            Definition::Module(id) => {
                self.inventory.insert(parent, name, "");
                return self.module(&path, id);
            }
        };
        match item {
            Item::Fn(item) => self.function(parent, name, &item.sig),
            Item::Const(syn::ItemConst { ty, .. }) | Item::Static(syn::ItemStatic { ty, .. }) => {
                self.inventory.insert(parent, name, &signature::of_type(ty));
            }
            _ => self.inventory.insert(parent, name, ""),
        }
        if let Item::Type(alias) = item {
            if let Type::Path(source) = &*alias.ty {
                let source = source.path.segments.last().map(|segment| segment.ident.to_string());
                self.inventory.aliases.extend(source.map(|source| (name.to_owned(), source)));
            }
        }
        if let Some(ty) = self.workspace.unaliased(definition) {
            if self.listed.insert(ty) || self.members == Members::AtEveryPath {
                self.declared_members(&path, ty);
                self.implemented_members(&path, ty);
            }
        }
    }

    fn declared_members(&mut self, path: &str, (module, index): TypeId) {
        match &self.workspace.modules[module].items[index] {
            Item::Struct(item) => {
                for (at, field) in item.fields.iter().enumerate().filter(|(_, f)| is_public(&f.vis, &f.attrs)) {
                    let name = field.ident.as_ref().map_or(at.to_string(), ToString::to_string);
                    self.inventory.insert(path, &name, &signature::of_type(&field.ty));
                }
            }
            Item::Enum(item) => {
                for variant in &item.variants {
                    self.inventory.insert(path, &variant.ident.to_string(), &signature::of_variant(&variant.fields));
                }
            }
            Item::Trait(item) => {
                for member in &item.items {
                    match member {
                        TraitItem::Fn(member) => self.function(path, &member.sig.ident.to_string(), &member.sig),
                        TraitItem::Type(member) => self.inventory.insert(path, &member.ident.to_string(), ""),
                        TraitItem::Const(member) => {
                            self.inventory.insert(path, &member.ident.to_string(), &signature::of_type(&member.ty));
                        }
                        _ => {}
                    }
                }
            }
            _ => {}
        }
    }

    fn implemented_members(&mut self, path: &str, ty: TypeId) {
        for member in self.impls.get(&ty).cloned().unwrap_or_default() {
            match member {
                ImplItem::Fn(member) if is_public(&member.vis, &member.attrs) => {
                    self.function(path, &member.sig.ident.to_string(), &member.sig);
                }
                ImplItem::Const(member) if is_public(&member.vis, &member.attrs) => {
                    self.inventory.insert(path, &member.ident.to_string(), &signature::of_type(&member.ty));
                }
                _ => {}
            }
        }
    }

    /// The parentheses tell a function from a field or a module of the same name.
    fn function(&mut self, parent: &str, name: &str, function: &syn::Signature) {
        self.inventory.insert(parent, &format!("{name}()"), &signature::of_function(function));
    }
}
