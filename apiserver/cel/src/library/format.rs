//! Formats of strings that have names.

use keelstone_machinery::validation;

use super::{Function, text, urls::Url};
use crate::{
    formats::has,
    value::{Error, Value},
};

#[derive(Debug)]
pub struct Format {
    /// The name of its function, after `format.`.
    pub(crate) name: &'static str,
    /// How long a regular expression for it would be; costs are counted so.
    pub(crate) regex_chars: u64,
    /// Lists the faults of a text.
    check: fn(&str) -> Vec<String>,
}

static FORMATS: [Format; 13] = [
    Format { name: "dns1123Label", regex_chars: 30, check: validation::dns1123_label },
    Format { name: "dns1123Subdomain", regex_chars: 60, check: validation::dns1123_subdomain },
    Format { name: "dns1035Label", regex_chars: 30, check: validation::dns1035_label },
    Format { name: "qualifiedName", regex_chars: 60, check: validation::qualified_name },
    Format { name: "dns1123LabelPrefix", regex_chars: 30, check: |text| validation::dns1123_label(&prefix(text)) },
    Format {
        name: "dns1123SubdomainPrefix",
        regex_chars: 60,
        check: |text| validation::dns1123_subdomain(&prefix(text)),
    },
    Format { name: "dns1035LabelPrefix", regex_chars: 30, check: |text| validation::dns1035_label(&prefix(text)) },
    Format { name: "labelValue", regex_chars: 40, check: validation::label_value },
    Format { name: "uri", regex_chars: 1103, check: |text| Url::parse(text).err().into_iter().collect() },
    Format { name: "uuid", regex_chars: 70, check: |text| unless(has("uuid", text), "does not match the UUID format") },
    Format { name: "byte", regex_chars: 84, check: |text| unless(has("byte", text), "invalid base64") },
    Format { name: "date", regex_chars: 71, check: |text| unless(has("date", text), "invalid date") },
    Format { name: "datetime", regex_chars: 71, check: |text| unless(has("datetime", text), "invalid datetime") },
];

pub(super) fn find(name: &str) -> Option<Function> {
    /// One function for each format: a function has no data of its own.
    macro_rules! formats {
        ($($index:literal)*) => {
            [$(|_| Ok(Value::Format(&FORMATS[$index]))),*]
        };
    }
    const FUNCTIONS: [Function; FORMATS_COUNT] = formats!(0 1 2 3 4 5 6 7 8 9 10 11 12);
    match name {
        "format.named" => Some(|args| {
            let name = text(args)?;
            Ok(Value::Optional(
                FORMATS.iter().find(|format| format.name == name).map(|format| Value::Format(format).into()),
            ))
        }),
        "validate" => Some(|args| match args {
            [Value::Format(format), Value::Text(text)] => {
                let errors = (format.check)(text);
                let errors: Vec<Value> = errors.into_iter().map(Value::from).collect();
                Ok(Value::Optional((!errors.is_empty()).then(|| Value::from(errors).into())))
            }
            _ => Err(Error::no_overload()),
        }),
        _ => {
            let name = name.strip_prefix("format.")?;
            FORMATS.iter().position(|format| format.name == name).map(|index| FUNCTIONS[index])
        }
    }
}

const FORMATS_COUNT: usize = 13;

fn unless(fine: bool, error: &str) -> Vec<String> {
    if fine { Vec::new() } else { vec![error.to_owned()] }
}

/// A prefix of a name may end with a dash, as something follows it.
fn prefix(text: &str) -> String {
    match text.strip_suffix('-') {
        Some(rest) if !rest.is_empty() => format!("{rest}a"),
        _ => text.to_owned(),
    }
}
