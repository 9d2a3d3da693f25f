use std::{fmt, str::FromStr};

use crate::bucket::is_plain;

/// `s3://bucket/prefix`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct S3Url {
    pub bucket: String,
    /// Empty, or with a `/` at its end.
    pub prefix: String,
}

impl FromStr for S3Url {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let rest = text.strip_prefix("s3://").ok_or("not a URL like s3://bucket/prefix")?;
        let mut names = rest.trim_end_matches('/').split('/');
        if !names.clone().all(|name| name.chars().all(is_plain) && !["", ".", ".."].contains(&name)) {
            return Err("in s3://bucket/prefix, names have only letters, digits, '-', '_' and '.'".into());
        }
        let bucket = names.next().unwrap_or_default().to_owned();
        Ok(Self { bucket, prefix: names.flat_map(|name| [name, "/"]).collect() })
    }
}

impl fmt::Display for S3Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(format!("s3://{}/{}", self.bucket, self.prefix).trim_end_matches('/'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_a_bucket_and_plain_names() {
        for (text, prefix) in [("s3://b", ""), ("s3://b/", ""), ("s3://b/x", "x/"), ("s3://b/x/y.z/", "x/y.z/")] {
            let url: S3Url = text.parse().unwrap();
            assert_eq!((url.bucket.as_str(), url.prefix.as_str()), ("b", prefix));
            assert_eq!(url.to_string(), text.trim_end_matches('/'));
        }
        for wrong in
            ["", "b/x", "https://b/x", "s3://", "s3:///x", "s3://b//x", "s3://b/../x", "s3://b/x y", "s3://b:1"]
        {
            assert!(wrong.parse::<S3Url>().is_err(), "{wrong}");
        }
    }
}
