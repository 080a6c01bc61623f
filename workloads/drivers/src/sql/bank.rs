//! The transactions of the bank workload.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value as Json;

use super::rows::{Change, Row};
use super::session::{Session, StatementError};
use super::tables::{self, ACCOUNTS};

#[derive(Deserialize)]
pub(super) struct Transfer {
    from: i64,
    to: i64,
    amount: i64,
}

/// Creates the accounts that do not exist.
pub(super) fn open(session: &mut Session, balances: &BTreeMap<i64, i64>) -> Result<(), StatementError> {
    session.transaction(true, |session| {
        for (&account, balance) in balances {
            let row = Row::new(session, ACCOUNTS, account);
            if row.read(session)?.is_none() {
                row.insert(session, &balance.to_string())?;
            }
        }
        Ok(())
    })
}

/// Reads both balances without locks and writes back what it computed, so that only isolation prevents a lost update.
pub(super) fn transfer(session: &mut Session, transfer: &Transfer) -> Result<(), StatementError> {
    session.transaction(true, |session| {
        let mut writes = Vec::new();
        for (account, gain) in [(transfer.from, -transfer.amount), (transfer.to, transfer.amount)] {
            let row = Row::new(session, ACCOUNTS, account);
            match row.read(session)?.and_then(|text| text.parse::<i64>().ok()) {
                None => {
                    return Err(StatementError::NoEffect(format!(
                        "account {account} has no balance"
                    )));
                }
                Some(balance) if balance + gain < 0 => {
                    return Err(StatementError::aborted("insufficient funds"));
                }
                Some(balance) => writes.push((row, Change::Set(balance + gain))),
            }
        }
        writes
            .iter()
            .try_for_each(|(row, change)| row.write(session, *change))
    })
}

/// Reads all balances, in one statement or in one for each account.
pub(super) fn read(session: &mut Session) -> Result<Json, StatementError> {
    session.transaction(false, |session| {
        let one_by_one = session.choose(2) == 0;
        let all = session.query(&format!(
            "SELECT k, v FROM {}",
            tables::name(session, ACCOUNTS, 0)
        ))?;
        let balances = all.rows.into_iter().map(|columns| {
            let mut columns = columns.into_iter();
            let (account, mut balance) = (
                columns.next().flatten().unwrap_or_default(),
                columns.next().flatten(),
            );
            if one_by_one && let Ok(account) = account.parse() {
                balance = Row::new(session, ACCOUNTS, account).read(session)?;
            }
            Ok((account, balance.and_then(|text| text.parse::<i64>().ok())))
        });
        balances.collect()
    })
}
