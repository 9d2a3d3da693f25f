//! The paths below `/history`.

use keelstone_history::{CHANGES_PATH, PATH};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route<'a> {
    Reach,
    Changes,
    /// A path of the Kubernetes API at a revision.
    View {
        revision: i64,
        path: &'a str,
    },
}

impl<'a> Route<'a> {
    /// `None` for a request about the present.
    pub fn of(path: &'a str) -> Option<Self> {
        match path.strip_prefix(PATH)? {
            "" => Some(Self::Reach),
            _ if path == CHANGES_PATH => Some(Self::Changes),
            rest => {
                let rest = rest.strip_prefix('/')?;
                let (revision, path) = rest.split_at(rest.find('/')?);
                Some(Self::View { revision: revision.parse().ok().filter(|revision| *revision > 0)?, path })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_view_has_a_revision_and_a_path() {
        assert_eq!(Route::of("/history/12/api/v1"), Some(Route::View { revision: 12, path: "/api/v1" }));
        assert_eq!([Route::of("/history"), Route::of("/history/changes")], [Some(Route::Reach), Some(Route::Changes)]);
        for other in ["/api/v1", "/history/", "/history12/api", "/history/12", "/history/0/api", "//history/12/api"] {
            assert_eq!(Route::of(other), None, "{other}");
        }
    }
}
