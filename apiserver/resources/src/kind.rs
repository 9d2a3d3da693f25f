use keelstone_machinery::{ResourceInfo, field::Causes, validation};
use keelstone_registry::{Column, Resource, WriteContext, newly_wrong};
use serde_json::{Value, json};

use crate::equal;
use crate::json::{at, set};
use crate::strategy;

/// A kind as data: a few flags, the fields that never change, and functions for its own rules. A kind whose requests need more
/// implements [`Resource`] itself.
pub struct Kind {
    pub info: &'static ResourceInfo,
    pub columns: &'static [Column],
    /// The cells of one row, as many as `columns`; the time is in seconds since 1970.
    pub row: fn(&Value, i64) -> Vec<Value>,
    /// The status belongs to controllers: a new object has an empty one, and only the subresource `status` changes it.
    pub has_status: bool,
    /// The field whose changes raise metadata.generation; `None`: the kind has no generation.
    pub revised: Option<&'static str>,
    /// Fields that an update may not change.
    pub fixed: &'static [&'static str],
    /// All fields that `check` looks at are fixed, so an update is refused for the change alone.
    pub checked_once: bool,
    /// An update without a resourceVersion replaces whatever is there.
    pub unconditional_update: bool,
    /// An update of an object that does not exist creates it.
    pub create_on_update: bool,
    /// The dependents of a deleted object stay when the client does not say what becomes of them.
    pub orphans_dependents: bool,
    /// The warning for such a client.
    pub orphan_warning: Option<&'static str>,
    pub name: fn(&str) -> Vec<String>,
    pub default: fn(&mut Value),
    /// Sets what the server decides on creation.
    pub prepare: fn(&WriteContext, &mut Value),
    /// Sets what the server decides on an update, by the old object.
    pub prepare_update: fn(&WriteContext, &mut Value, &Value),
    pub check: fn(&Value, &mut Causes),
    /// The errors of a change from the second object to the first.
    pub check_update: fn(&Value, &Value, &mut Causes),
    /// As `check_update`, for what depends on the subresource or the time.
    pub check_update_of: fn(&WriteContext, &Value, &Value, &mut Causes),
    /// The fields by which objects can be selected, beside name and namespace.
    pub fields: &'static [&'static str],
    /// The value of one of `fields`.
    pub field: fn(&Value, &str) -> String,
    /// True if the object asks to be the default one of its kind.
    pub is_default: fn(&Value) -> bool,
    /// The warnings for clients about the first object; the second object is the old state.
    pub warn: fn(&Value, Option<&Value>) -> Vec<String>,
}

impl Kind {
    /// A kind without rules, status and generation.
    pub const fn new(
        info: &'static ResourceInfo,
        columns: &'static [Column],
        row: fn(&Value, i64) -> Vec<Value>,
    ) -> Self {
        Self {
            info,
            columns,
            row,
            has_status: false,
            revised: None,
            fixed: &[],
            checked_once: false,
            unconditional_update: true,
            create_on_update: false,
            orphans_dependents: false,
            orphan_warning: None,
            name: validation::dns1123_subdomain,
            default: |_| {},
            prepare: |_, _| {},
            prepare_update: |_, _, _| {},
            check: |_, _| {},
            check_update: |_, _, _| {},
            check_update_of: |_, _, _, _| {},
            fields: &[],
            field: |object, path| match at(object, path) {
                Value::String(text) => text.clone(),
                Value::Null => String::new(),
                other => other.to_string(),
            },
            is_default: |_| false,
            warn: |_, _| Vec::new(),
        }
    }
}

impl Resource for Kind {
    fn info(&self) -> &'static ResourceInfo {
        self.info
    }

    fn default(&self, object: &mut Value) {
        (self.default)(object);
    }

    fn prepare_for_create(&self, context: &WriteContext, object: &mut Value) {
        if self.has_status {
            set(object, "status", json!({}));
        }
        (self.prepare)(context, object);
    }

    fn prepare_for_update(&self, context: &WriteContext, new: &mut Value, old: &Value) {
        if self.has_status {
            strategy::separate_status(context, new, old);
        }
        (self.prepare_update)(context, new, old);
    }

    fn validate(&self, object: &Value, causes: &mut Causes) {
        (self.check)(object, causes);
    }

    fn validate_again(&self, _: &WriteContext, new: &Value, old: &Value, causes: &mut Causes) {
        if !self.checked_once {
            newly_wrong(self, new, old, causes);
        }
    }

    fn validate_update(&self, new: &Value, old: &Value, causes: &mut Causes) {
        for path in self.fixed {
            equal::immutable(causes, self.info, path, new, old);
        }
        (self.check_update)(new, old, causes);
    }

    fn validate_update_of(&self, context: &WriteContext, new: &Value, old: &Value, causes: &mut Causes) {
        self.validate_update(new, old, causes);
        (self.check_update_of)(context, new, old, causes);
    }

    fn warnings(&self, new: &Value, old: Option<&Value>) -> Vec<String> {
        (self.warn)(new, old)
    }

    fn has_generation(&self) -> bool {
        self.revised.is_some()
    }

    fn generation_changes(&self, new: &Value, old: &Value) -> bool {
        self.revised.is_some_and(|field| equal::changed(self.info, field, new, old))
    }

    fn allows_unconditional_update(&self) -> bool {
        self.unconditional_update
    }

    fn allows_create_on_update(&self) -> bool {
        self.create_on_update
    }

    fn orphans_dependents(&self) -> bool {
        self.orphans_dependents
    }

    fn orphan_warning(&self) -> Option<&'static str> {
        self.orphan_warning
    }

    fn validate_name(&self, name: &str) -> Vec<String> {
        (self.name)(name)
    }

    fn field(&self, object: &Value, path: &str) -> Option<String> {
        self.fields.contains(&path).then(|| (self.field)(object, path))
    }

    fn fields(&self) -> &'static [&'static str] {
        self.fields
    }

    fn is_default(&self, object: &Value) -> bool {
        (self.is_default)(object)
    }

    fn columns(&self) -> &'static [Column] {
        self.columns
    }

    fn row(&self, object: &Value, now_unix_s: i64) -> Vec<Value> {
        (self.row)(object, now_unix_s)
    }
}
