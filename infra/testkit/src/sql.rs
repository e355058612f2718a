//! Checks of SQL statements and of database state.

use std::{fs, path::Path};

use sqlx::{AssertSqlSafe, Executor as _, PgPool, SqlSafeStr as _};

/// Prepares every statement in the source files below a directory, and returns their number. Statements are the string
/// constants that start with an SQL command, except span names, whose constants end in `SUMMARY`.
pub async fn prepare_all(database: &PgPool, sources: impl AsRef<Path>) -> usize {
    let (mut paths, mut count) = (vec![sources.as_ref().to_owned()], 0);
    while let Some(path) = paths.pop() {
        if let Ok(entries) = fs::read_dir(&path) {
            paths.extend(entries.map(|entry| entry.expect("the directory is readable").path()));
            continue;
        }
        let source = fs::read_to_string(&path).expect("the file is readable");
        for (name, statement) in source.split("const ").filter_map(statement) {
            let prepared = database.prepare(AssertSqlSafe(statement.to_owned()).into_sql_str()).await;
            prepared.unwrap_or_else(|error| panic!("{name} in {}: {error}", path.display()));
            count += 1;
        }
    }
    count
}

/// Returns the name and the statement from the source text after `const`.
fn statement(source: &str) -> Option<(&str, &str)> {
    let (name, rest) = source.split_once(':')?;
    let value = rest.strip_prefix(" &str =")?.trim_start();
    assert!(!value.starts_with("concat!"), "{name} can't be checked; write it as one string literal");
    let (text, _) = value.strip_prefix('"')?.split_once('"')?;
    let is_sql = ["SELECT", "INSERT", "UPDATE", "DELETE", "WITH", "SET"].contains(&text.split_whitespace().next()?);
    (is_sql && !name.ends_with("SUMMARY")).then_some((name, text))
}

/// Returns how many outbox buckets each relay owns, in ascending order, without relays that own none.
pub async fn owned_buckets(database: &PgPool) -> Vec<i64> {
    let counts = "SELECT count(*) FROM pg_locks
         WHERE locktype = 'advisory' AND granted AND classid::bigint = x'504c0001'::bigint
           AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
         GROUP BY pid ORDER BY 1";
    sqlx::query_scalar(counts).fetch_all(database).await.expect("the database is available")
}
