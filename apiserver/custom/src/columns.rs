//! The columns of a version in the Table form.

use keelstone_machinery::meta;
use serde_json::{Value, json};

use crate::json_path::JsonPath;

/// The columns that a version adds to the object's name.
#[derive(Debug)]
pub struct Columns {
    definitions: Vec<Value>,
    /// The type of the cells and where they come from.
    cells: Vec<(String, Option<JsonPath>)>,
}

impl Columns {
    /// Reads `additionalPrinterColumns`; without any, the age is shown.
    pub fn read(version: &Value) -> Self {
        let text = "The object's name, which is unique within its namespace.";
        let mut definitions =
            vec![json!({"name": "Name", "type": "string", "format": "name", "description": text, "priority": 0})];
        let age = [json!({
            "name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp",
            "description": "When the object was made.",
        })];
        let given = version["additionalPrinterColumns"].as_array().filter(|columns| !columns.is_empty());
        let columns = given.map_or(&age[..], Vec::as_slice);
        let text = |column: &Value, name: &str| column[name].as_str().unwrap_or_default().to_owned();
        let mut cells = Vec::new();
        for column in columns {
            let (kind, path) = (text(column, "type"), text(column, "jsonPath"));
            let description = match text(column, "description") {
                none if none.is_empty() => {
                    format!("Custom resource definition column (in JSONPath format): {path}")
                }
                given => given,
            };
            definitions.push(json!({
                "name": column["name"], "type": kind, "format": text(column, "format"), "description": description,
                "priority": column["priority"].as_i64().unwrap_or(0),
            }));
            cells.push((kind, JsonPath::read(&path)));
        }
        Self { definitions, cells }
    }

    pub fn definitions(&self) -> &[Value] {
        &self.definitions
    }

    /// The cells of one row. `since` writes the time that has passed since a moment.
    pub fn row(&self, object: &Value, since: &dyn Fn(&str) -> String) -> Vec<Value> {
        let cell = |(kind, path): &(String, Option<JsonPath>)| {
            let found = path.as_ref().and_then(|path| path.find(object).first().copied());
            found.map_or(Value::Null, |value| cell(kind, value, since))
        };
        std::iter::once(object["metadata"]["name"].clone()).chain(self.cells.iter().map(cell)).collect()
    }
}

fn cell(kind: &str, value: &Value, since: &dyn Fn(&str) -> String) -> Value {
    match (kind, value) {
        (_, Value::Null) => Value::Null,
        ("string", Value::String(_)) => value.clone(),
        ("string", value) => value.to_string().into(),
        ("date", Value::String(time)) if !time.is_empty() && meta::parse_rfc3339(time).is_none() => "<invalid>".into(),
        ("date", Value::String(time)) => since(time).into(),
        ("integer", Value::Number(number)) if number.is_f64() => (number.as_f64().unwrap_or_default() as i64).into(),
        ("integer" | "number", Value::Number(_)) | ("boolean", Value::Bool(_)) => value.clone(),
        _ => Value::Null,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_have_the_type_of_their_column() {
        let columns = Columns::read(&json!({"additionalPrinterColumns": [
            {"name": "Size", "type": "integer", "jsonPath": ".spec.size", "description": "How large."},
            {"name": "Text", "type": "string", "jsonPath": ".spec.size", "priority": 1},
            {"name": "Wrong", "type": "boolean", "jsonPath": ".spec.size"},
            {"name": "Made", "type": "date", "jsonPath": ".metadata.creationTimestamp"},
            {"name": "None", "type": "string", "jsonPath": ".spec.none"}]}));
        let object =
            json!({"metadata": {"name": "a", "creationTimestamp": "2002-02-02T00:00:00Z"}, "spec": {"size": 3.0}});
        let row = columns.row(&object, &|time| format!("since {time:.4}"));
        assert_eq!(row, [json!("a"), json!(3), json!("3.0"), json!(null), json!("since 2002"), json!(null)]);
        assert_eq!(cell("date", &json!("x"), &str::to_owned), "<invalid>");
        assert_eq!(columns.definitions()[2]["priority"], 1);
        assert_eq!(columns.definitions().len(), 6);
        assert_eq!(Columns::read(&json!({})).definitions()[1]["name"], "Age");
    }
}
