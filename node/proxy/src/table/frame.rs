use super::item::digest;

/// The fixed parts of a table: its sets and maps, and the chains that hooks of the kernel call.
#[derive(Clone, Debug)]
pub struct Frame {
    /// Family and name, as `ip keelstone`.
    pub table: String,
    /// Declarations as they stand in a table, without rules and elements.
    pub declarations: String,
    /// Maps whose elements are [`super::Item::Numbered`] have one of these names, a dash and something more.
    pub numbered: &'static [&'static str],
}

impl Frame {
    /// The name of an empty chain that tells this frame from others.
    pub fn mark(&self) -> String {
        format!("frame-{}", digest(&self.declarations))
    }

    pub(super) fn is_numbered(&self, map: &str) -> bool {
        self.numbered.iter().any(|begin| map.strip_prefix(begin).is_some_and(|rest| rest.starts_with('-')))
    }

    /// Commands that make the table anew. They belong before a transaction, so that no packet sees it empty.
    pub fn fresh(&self) -> String {
        let Self { table, declarations, .. } = self;
        let mark = self.mark();
        format!("add table {table}\ndelete table {table}\ntable {table} {{\n{declarations}chain {mark} {{ }}\n}}\n")
    }
}
