use keelstone_machinery::{
    percent,
    status::{ApiResult, ApiStatus},
};

/// The parameters of a URL, decoded, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query(Vec<(String, String)>);

impl Query {
    /// Never fails: what is not percent-encoded properly is taken as it stands.
    pub fn parse(text: &str) -> Self {
        let pairs = text.split('&').filter(|p| !p.is_empty()).map(|pair| {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            (percent::decode_query(key), percent::decode_query(value))
        });
        Self(pairs.collect())
    }

    /// The first value of a parameter; empty if it is not there.
    pub fn get(&self, key: &str) -> &str {
        self.find(key).unwrap_or_default()
    }

    pub fn find(&self, key: &str) -> Option<&str> {
        self.0.iter().find(|(k, _)| k == key).map(|(_, v)| v.as_str())
    }

    pub fn all<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(k, _)| k == key).map(|(_, v)| v.as_str())
    }

    /// As Kubernetes reads booleans in queries: present and neither `false` nor `0`.
    pub fn flag(&self, key: &str) -> bool {
        self.find(key).is_some_and(|v| v != "0" && !v.eq_ignore_ascii_case("false"))
    }

    /// # Errors
    /// 400 if the value is not a number.
    pub fn number(&self, key: &str) -> ApiResult<Option<i64>> {
        match self.find(key) {
            None => Ok(None),
            Some(text) => text
                .parse()
                .map(Some)
                .map_err(|_| ApiStatus::bad_request(format!("strconv.ParseInt: parsing {text:?}: invalid syntax"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_decoded_and_kept_in_order() {
        let query = Query::parse("labelSelector=a%3Db%2Cc+d&watch=1&watch=0&x&bad=%zz");
        assert_eq!(query.get("labelSelector"), "a=b,c d");
        assert!(query.flag("watch"));
        assert!(query.flag("x"));
        assert_eq!(query.get("bad"), "%zz");
        assert_eq!(query.all("watch").collect::<Vec<_>>(), ["1", "0"]);
        assert!(query.number("labelSelector").is_err());
        assert_eq!(query.number("missing").unwrap(), None);
    }
}
