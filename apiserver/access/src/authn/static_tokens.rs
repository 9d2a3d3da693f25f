use std::collections::BTreeMap;

use sha2::{Digest, Sha256};

use crate::{User, user::ALL_AUTHENTICATED};

/// Tokens of a file with lines `token,user,uid[,"group1,group2"]` (API document "Authenticating"). Kept by
/// their hash, so that looking one up takes the same time whatever was guessed.
#[derive(Clone, Debug, Default)]
pub struct StaticTokens {
    users: BTreeMap<[u8; 32], User>,
    doubts: Vec<String>,
}

impl StaticTokens {
    /// # Errors
    /// A text that names the first line with fewer than three columns or an empty token.
    pub fn parse(csv: &str) -> Result<Self, String> {
        let (mut users, mut doubts) = (BTreeMap::new(), Vec::new());
        for (number, line) in csv.lines().enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let columns = split_line(line);
            if columns.len() < 3 || columns[0].is_empty() {
                return Err(format!("token file line {}: expected token,user,uid[,groups], with commas", number + 1));
            }
            let mut doubt = |what: &str| doubts.push(format!("token file line {}: {what}", number + 1));
            if columns[0].eq_ignore_ascii_case("token") {
                doubt("it looks like a header, and is ignored");
                continue;
            }
            if columns.iter().any(|column| column.starts_with('\'')) {
                doubt("single quotes count as part of a value: use double quotes");
            } else if columns.iter().skip(4).any(|column| !column.is_empty()) {
                doubt("columns after the fourth are ignored: put several groups in double quotes");
            }
            let groups = columns.get(3).map_or("", String::as_str);
            let groups: Vec<&str> = groups.split(',').map(str::trim).filter(|g| !g.is_empty()).collect();
            let mut user = User::new(&columns[1], &groups);
            user.uid = columns[2].clone();
            user.add_group(ALL_AUTHENTICATED);
            users.insert(Sha256::digest(&columns[0]).into(), user);
        }
        Ok(Self { users, doubts })
    }

    /// The lines that probably do not mean what their author intended.
    pub fn doubts(&self) -> &[String] {
        &self.doubts
    }

    pub fn find(&self, token: &str) -> Option<&User> {
        let key: [u8; 32] = Sha256::digest(token).into();
        self.users.get(&key)
    }
}

/// Columns separated by commas; a column in double quotes may hold commas.
fn split_line(line: &str) -> Vec<String> {
    let mut columns = vec![String::new()];
    let mut quoted = false;
    for c in line.chars() {
        match c {
            '"' => quoted = !quoted,
            ',' if !quoted => columns.push(String::new()),
            c => columns.last_mut().expect("never empty").push(c),
        }
    }
    columns.iter().map(|c| c.trim().to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_is_no_credential_and_lost_groups_are_reported() {
        let tokens = StaticTokens::parse("Token,user,uid\na,ann,1,\"x,y\",\nb,bob,2,x,y\nc,cy,3,'x,y'").unwrap();
        assert!(tokens.find("Token").is_none() && tokens.find("a").unwrap().in_group("y"));
        let begins = ["line 1: it looks like a header", "line 3: columns after the fourth", "line 4: single quotes"];
        assert_eq!(tokens.doubts().len(), begins.len());
        assert!(tokens.doubts().iter().zip(begins).all(|(doubt, begin)| doubt.contains(begin)), "{tokens:?}");
    }
}
