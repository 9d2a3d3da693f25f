//! Lists the subcommands and flags of all programs, from the types that derive clap's traits.

use syn::{
    Attribute, Expr, ExprLit, Fields, GenericArgument, Item, Lit, Meta, PathArguments, Token, Type,
    punctuated::Punctuated,
};

use super::{
    Result,
    inventory::Inventory,
    workspace::{ModuleId, Workspace},
};

pub fn list(workspace: &Workspace, inventory: &mut Inventory) -> Result<()> {
    let mut lister = Lister { workspace, inventory };
    for (id, module) in workspace.modules.iter().enumerate() {
        for item in &module.items {
            let Item::Struct(item) = item else { continue };
            if Options::of(&item.attrs, "derive")?.has("Parser") {
                let name = Options::of(&item.attrs, "command")?.values("name").next();
                lister.fields(&name.unwrap_or_else(|| module.package.clone()), id, &item.fields)?;
            }
        }
    }
    Ok(())
}

struct Lister<'a> {
    workspace: &'a Workspace,
    inventory: &'a mut Inventory,
}

impl Lister<'_> {
    fn fields(&mut self, command: &str, module: ModuleId, fields: &Fields) -> Result<()> {
        for field in fields {
            let nested = Options::of(&field.attrs, "command")?;
            let Some(name) = field.ident.as_ref().filter(|_| !nested.has("flatten") && !nested.has("subcommand"))
            else {
                self.arguments(command, module, &field.ty)?;
                continue;
            };
            let options = Options::of(&field.attrs, "arg")?;
            if options.has("long") {
                for flag in options.names("long", name.to_string().replace('_', "-")) {
                    self.inventory.insert(command, &format!("--{flag}"), "");
                }
            }
        }
        Ok(())
    }

    /// A struct of flags or an enum of subcommands.
    fn arguments(&mut self, command: &str, module: ModuleId, ty: &Type) -> Result<()> {
        let unknown = || format!("the type of the arguments of `{command}` was not found");
        let (module, index) = self.workspace.resolve_type(module, unwrapped(ty)).ok_or_else(unknown)?;
        match &self.workspace.modules[module].items[index] {
            Item::Struct(item) => self.fields(command, module, &item.fields),
            Item::Enum(item) => item.variants.iter().try_for_each(|variant| {
                let options = Options::of(&variant.attrs, "command")?;
                options.names("name", kebab_case(&variant.ident.to_string())).iter().try_for_each(|name| {
                    self.inventory.insert(command, name, "");
                    self.fields(&format!("{command} {name}"), module, &variant.fields)
                })
            }),
            _ => Err(unknown().into()),
        }
    }
}

/// The arguments of the attributes with one name.
struct Options(Vec<Meta>);

impl Options {
    fn of(attributes: &[Attribute], name: &str) -> Result<Self> {
        let mut options = Vec::new();
        for attribute in attributes.iter().filter(|attribute| attribute.path().is_ident(name)) {
            options.extend(attribute.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated)?);
        }
        Ok(Self(options))
    }

    fn has(&self, key: &str) -> bool {
        self.0.iter().any(|option| option.path().segments.last().is_some_and(|last| last.ident == key))
    }

    /// The texts of `key = "text"`.
    fn values<'a>(&'a self, key: &'a str) -> impl Iterator<Item = String> + 'a {
        let options = self.0.iter().filter(move |option| option.path().is_ident(key));
        options.filter_map(|option| match &option.require_name_value().ok()?.value {
            Expr::Lit(ExprLit { lit: Lit::Str(text), .. }) => Some(text.value()),
            _ => None,
        })
    }

    /// The name that `key` sets, or else `default`, and the aliases.
    fn names(&self, key: &str, default: String) -> Vec<String> {
        let name = self.values(key).next().unwrap_or(default);
        [name].into_iter().chain(self.values("alias")).chain(self.values("visible_alias")).collect()
    }
}

/// `T` of `Box<T>` or `Option<T>`.
fn unwrapped(ty: &Type) -> &Type {
    let Type::Path(path) = ty else { return ty };
    let Some(PathArguments::AngleBracketed(list)) = path.path.segments.last().map(|last| &last.arguments) else {
        return ty;
    };
    match list.args.first() {
        Some(GenericArgument::Type(inner)) => unwrapped(inner),
        _ => ty,
    }
}

fn kebab_case(camel_case: &str) -> String {
    let dashed = |(at, c): (usize, char)| if at > 0 && c.is_uppercase() { format!("-{c}") } else { c.to_string() };
    camel_case.char_indices().map(dashed).collect::<String>().to_lowercase()
}
