//! Opens a redb database with its default settings, and commits each write: `redb-client FILE`.

use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition, TableError};
use serde_json::{Value, json};

const TABLE: TableDefinition<&str, &str> = TableDefinition::new("kv");

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let db = Database::create(std::env::args().nth(1).ok_or("usage: redb-client FILE")?)?;
    for line in std::io::stdin().lines() {
        let request: Value = serde_json::from_str(&line?)?;
        let (key, mut value) = (request["key"].as_str().unwrap_or_default(), Value::Null);
        match request["f"].as_str() {
            Some("get") => match db.begin_read()?.open_table(TABLE) {
                Err(TableError::TableDoesNotExist(_)) => {}
                table => {
                    if let Some(text) = table?.get(key)? {
                        value = serde_json::from_str(text.value())?;
                    }
                }
            },
            Some(f @ ("set" | "delete")) => {
                let transaction = db.begin_write()?;
                let mut table = transaction.open_table(TABLE)?;
                match f {
                    "set" => table.insert(key, request["value"].to_string().as_str())?,
                    _ => table.remove(key)?,
                };
                drop(table);
                transaction.commit()?;
            }
            _ => {}
        }
        println!("{}", json!({"id": request["id"], "type": "ok", "value": value}));
    }
    Ok(())
}
