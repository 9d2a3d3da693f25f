//! Lists the public Rust items of the libraries, by the paths at which other crates reach them.

use std::collections::{BTreeMap, BTreeSet};

use syn::{Attribute, Field, Fields, ImplItem, Item, TraitItem, Type, Visibility};

use super::{
    inventory::{EXHAUSTIVE, Inventory},
    signature,
    workspace::{Definition, GLOB, ModuleId, Target, Workspace, is_compiled, is_public},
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
        if let Item::Type(alias) = item
            && let Type::Path(source) = &*alias.ty
        {
            let source = source.path.segments.last().map(|segment| segment.ident.to_string());
            self.inventory.aliases.extend(source.map(|source| (name.to_owned(), source)));
        }
        if let Some(ty) = self.workspace.unaliased(definition)
            && (self.listed.insert(ty) || self.members == Members::AtEveryPath)
        {
            self.declared_members(&path, ty);
            self.implemented_members(&path, ty);
        }
    }

    fn declared_members(&mut self, path: &str, (module, index): TypeId) {
        match &self.workspace.modules[module].items[index] {
            Item::Struct(item) => self.struct_members(path, item),
            Item::Enum(item) => self.enum_members(path, item),
            Item::Trait(item) => self.trait_members(path, item),
            _ => {}
        }
    }

    fn struct_members(&mut self, path: &str, item: &syn::ItemStruct) {
        for (name, field) in named(&item.fields).filter(|(_, field)| is_public(&field.vis, &field.attrs)) {
            self.inventory.insert(path, &name, &signature::of_type(&field.ty));
        }
        // A literal must also name the fields that the documentation hides.
        let has_literals = named(&item.fields).all(|(_, field)| matches!(field.vis, Visibility::Public(_)));
        if has_literals && is_exhaustive(&item.attrs) {
            self.exhaustive(path, named(&item.fields).map(|(name, _)| name).collect());
        }
    }

    fn enum_members(&mut self, path: &str, item: &syn::ItemEnum) {
        let mut names = Vec::new();
        for variant in item.variants.iter().filter(|variant| is_compiled(&variant.attrs)) {
            let name = variant.ident.to_string();
            if is_exhaustive(&variant.attrs) {
                self.inventory.insert(path, &name, &signature::of_variant(&variant.fields));
            } else {
                self.inventory.insert(path, &name, "{..}");
                for (field_name, field) in named(&variant.fields) {
                    self.inventory.insert(&format!("{path}::{name}"), &field_name, &signature::of_type(&field.ty));
                }
            }
            names.push(name);
        }
        if is_exhaustive(&item.attrs) {
            self.exhaustive(path, names);
        }
    }

    fn trait_members(&mut self, path: &str, item: &syn::ItemTrait) {
        let mut required = Vec::new();
        for member in &item.items {
            let (name, signature, has_default) = match member {
                TraitItem::Fn(f) => (format!("{}()", f.sig.ident), signature::of_function(&f.sig), f.default.is_some()),
                TraitItem::Type(ty) => (ty.ident.to_string(), String::new(), ty.default.is_some()),
                TraitItem::Const(c) => (c.ident.to_string(), signature::of_type(&c.ty), c.default.is_some()),
                _ => continue,
            };
            self.inventory.insert(path, &name, &signature);
            required.extend((!has_default).then_some(name));
        }
        self.exhaustive(path, required);
    }

    fn exhaustive(&mut self, path: &str, mut members: Vec<String>) {
        members.sort();
        self.inventory.insert(path, EXHAUSTIVE, &members.join(","));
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

/// The fields with their names; those of a tuple are numbers.
fn named(fields: &Fields) -> impl Iterator<Item = (String, &Field)> {
    let compiled = fields.iter().filter(|field| is_compiled(&field.attrs));
    compiled.enumerate().map(|(at, field)| (field.ident.as_ref().map_or(at.to_string(), ToString::to_string), field))
}

fn is_exhaustive(attributes: &[Attribute]) -> bool {
    !attributes.iter().any(|attribute| attribute.path().is_ident("non_exhaustive"))
}
