// Keeps a SQLite table in step with the keys under "order/", and applies each change exactly once.
//
//     npm install node-sqlite3-wasm
//     npm exec -- skerry keyspace history set default --retain 24h
//     node examples/sqlite_copy.js
//     npm exec -- skerry kv set order/1 '{"amount":5}'
//
// Kill it at any time. The changes of a batch and its cursor are committed in one SQLite transaction, so a
// restart continues exactly where the table stands. Run only one copy of it for each file.
import { rmSync } from 'node:fs';
import sqlite from 'node-sqlite3-wasm';
import { connect } from 'skerry';

const file = process.env.SQLITE_FILE ?? 'orders.db';
// This driver locks the file with a directory, which a killed process leaves behind.
rmSync(`${file}.lock`, { recursive: true, force: true });
const db = new sqlite.Database(file);
db.exec(`
  PRAGMA locking_mode = EXCLUSIVE;
  PRAGMA journal_mode = WAL;
  CREATE TABLE IF NOT EXISTS orders (sort_key BLOB PRIMARY KEY, key TEXT, value TEXT, expires_at INTEGER);
  CREATE TABLE IF NOT EXISTS progress (cursor TEXT, changes INTEGER);
  INSERT INTO progress SELECT NULL, 0 WHERE NOT EXISTS (SELECT * FROM progress);
`);

function apply(change) {
  if (change.type === 'set') {
    const { value, expiresAt } = change.entry;
    // An entry holds bytes if it was set from a file, for example.
    const text = Buffer.isBuffer(value) ? value.toString() : JSON.stringify(value);
    db.run('INSERT OR REPLACE INTO orders VALUES (?, ?, ?, ?)', [change.sortKey, change.key, text, expiresAt]);
  } else if (change.type === 'delete') {
    db.run('DELETE FROM orders WHERE sort_key = ?', [change.sortKey]);
  } else {
    db.run('DELETE FROM orders WHERE sort_key >= ?1 AND (?2 IS NULL OR sort_key < ?2)', [change.start, change.end]);
  }
}

const kv = await connect({ placement: process.env.SKERRY_PLACEMENT ?? '127.0.0.1:4000' });
const { cursor } = db.get('SELECT cursor FROM progress');

// Without a cursor the feed starts with the existing entries. With `transactions`, the table never shows a
// part of an atomic write, and a cursor repeats no change.
for await (const batch of kv.changes({ prefix: 'order/' }, { after: cursor, snapshot: true, transactions: true })) {
  db.exec('BEGIN');
  for (const change of batch.changes) apply(change);
  db.run('UPDATE progress SET cursor = ?, changes = changes + ?', [batch.cursor, batch.changes.length]);
  db.exec('COMMIT');
  const { changes, orders } = db.get('SELECT changes, (SELECT count(*) FROM orders) AS orders FROM progress');
  console.log(`${changes} changes applied, ${orders} orders`);
}
