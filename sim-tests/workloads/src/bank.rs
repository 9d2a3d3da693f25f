//! Accounts with a constant sum, and transfers between them by guarded transactions.

use std::collections::BTreeMap;

use keelstone_etcd_api::{mvccpb::KeyValue, pb};

use crate::requests::{created_at, guarded, op, put, text, txn};

pub const PREFIX: &str = "bank/";
pub const ACCOUNTS: u64 = 5;
/// The largest transfer.
pub const AMOUNT_MAX: i64 = 20;
/// The opening balance of each account.
const BALANCE: i64 = 100;

pub fn account(number: u64) -> String {
    format!("{PREFIX}{number}")
}

/// All accounts as they begin.
pub fn accounts() -> BTreeMap<String, i64> {
    (0..ACCOUNTS).map(|number| (account(number), BALANCE)).collect()
}

/// Makes all accounts, unless they are there.
pub fn open() -> pb::TxnRequest {
    let puts = accounts().into_iter().map(|(name, balance)| op::put(put(&name, balance.to_string()))).collect();
    txn(vec![created_at(&account(0), 0)], puts)
}

/// A transfer between two accounts as they were read; `None` if it cannot be, because there is too little or only one account.
pub fn transfer(from: &KeyValue, to: &KeyValue, amount: i64) -> Option<pb::TxnRequest> {
    let (from_has, to_has) = (balance(from)?, balance(to)?);
    if from.key == to.key || from_has < amount {
        return None;
    }
    let (from_name, to_name) = (text(&from.key), text(&to.key));
    let puts = [put(&from_name, (from_has - amount).to_string()), put(&to_name, (to_has + amount).to_string())];
    Some(guarded([(&from_name, from.mod_revision), (&to_name, to.mod_revision)], puts))
}

/// The balances of the accounts. A value that is no number counts as empty: the sum is then wrong.
pub fn balances(accounts: &[KeyValue]) -> BTreeMap<String, i64> {
    accounts.iter().map(|account| (text(&account.key), balance(account).unwrap_or(0))).collect()
}

fn balance(account: &KeyValue) -> Option<i64> {
    text(&account.value).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_keeps_the_sum_and_takes_no_more_than_there_is() {
        let account = |number, balance: &str| KeyValue {
            key: account(number).into(),
            value: balance.to_owned().into(),
            mod_revision: 7,
            ..Default::default()
        };
        let (a, b) = (account(1, "20"), account(2, "100"));
        let request = transfer(&a, &b, 20).unwrap();
        assert_eq!(request, guarded([("bank/1", 7), ("bank/2", 7)], [put("bank/1", "0"), put("bank/2", "120")]));
        assert_eq!([transfer(&a, &b, 21), transfer(&b, &b, 1)], [None, None]);
        assert_eq!(balances(&[a, account(3, "?")]), BTreeMap::from([("bank/1".into(), 20), ("bank/3".into(), 0)]));
    }
}
