import { MemoryAccount } from '../../../base/memory_account.js';
import { MemoryBudget } from '../data/memory_budget.js';
import { readKeyType } from '../data/keys.js';
import { allDatabaseRows, areaStart, databaseOfRow, databaseRows, keyOfRow, slotOfRow, slots } from '../data/rows.js';
import type { RowSource } from '../data/snapshot_reads.js';
import { swapDatabases } from '../data/swap_databases.js';
import { flushRows } from '../flush.js';
import { Pattern } from '../glob.js';
import type { Frontend, RedisSession, SessionCommand, SessionCommands } from '../frontend.js';
import { keyPageRowsMin, scannedRowsMax } from '../limits.js';
import { isNotified } from '../notifications/event_flags.js';
import { expiryIndexPrefix } from '../notifications/expiry_index.js';
import { ok, RedisError, type Reply, syntaxError } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type Commands, noKeys, none, type RedisCommand, toKeyword } from './command.js';
import { scanOptions, type ScanFilter } from './elements.js';
import { serverInfo } from './info.js';
import { parseDatabase, parseInt64Argument } from './numbers.js';

/** A database, as a client or as a transaction sees it. */
interface DatabaseView {
  readonly frontend: Frontend;
  readonly database: number;
  readonly rows: RowSource;
}

const any: ScanFilter = { pattern: null, type: null };

/**
 * Scans the keys from `start` in slot order, skipping the elements of collections. `key` is null for a key
 * that does not match the filter.
 */
async function* keysFrom(
  { rows, database }: DatabaseView,
  start: Buffer,
  { pattern, type }: ScanFilter,
  expectedKeys: number,
): AsyncGenerator<{ readonly row: Buffer; readonly key: Buffer | null }, void, undefined> {
  const { end } = databaseRows(database);
  const pageSize = Math.min(Math.max(expectedKeys, keyPageRowsMin), scannedRowsMax);
  for (let from: Buffer | null = start; from !== null;) {
    const entries = rows.scan({ start: from, end, keysOnly: type === null, pageSize });
    from = null;
    let skipped = 0;
    for await (const entry of entries) {
      const key = keyOfRow(entry.key);
      if (key !== null) {
        skipped = 0;
        const isWanted = (pattern === null || pattern.matches(key)) && (type === null || readKeyType(entry) === type);
        yield { row: entry.key, key: isWanted ? key : null };
      } else if (++skipped === pageSize) {
        // Seeking to the next slot costs a page, so it pays off only after a page of elements.
        const slot = slotOfRow(entry.key) + 1;
        from = slot === slots ? null : areaStart(slot, 0, database);
        break;
      }
    }
  }
}

async function scan(view: DatabaseView, args: Request): Promise<Reply> {
  const { frontend, database } = view;
  const position = frontend.cursors.findPosition(argument(args, 0));
  if (position === null || position.slot >= slots) throw new RedisError('ERR invalid cursor');
  const { count, ...wanted } = scanOptions(args.slice(1), 'TYPE');
  // The cursor may come from a scan of another database.
  const isKnown = position.row !== null && databaseOfRow(position.row) === database;
  const start = isKnown ? position.row : areaStart(position.slot, 0, database);
  const found: Buffer[] = [];
  let passed = 0;
  for await (const { row, key } of keysFrom(view, start, wanted, count + 1)) {
    if (passed === count) return [frontend.cursors.createCursor({ slot: slotOfRow(row), row }), found];
    passed++;
    if (key !== null) found.push(key);
  }
  return ['0', found];
}

async function listKeys(view: DatabaseView, args: Request): Promise<Reply> {
  const wanted = { pattern: new Pattern(argument(args, 0)), type: null };
  const found: Buffer[] = [];
  const account = new MemoryAccount({}, view.frontend.memory.commands);
  const memory = new MemoryBudget(account);
  try {
    for await (const { key } of keysFrom(view, databaseRows(view.database).start, wanted, Infinity)) {
      if (key !== null) found.push(memory.add(key));
    }
  } finally {
    account.close();
  }
  return found;
}

async function countKeys(view: DatabaseView): Promise<Reply> {
  let count = 0;
  for await (const { key } of keysFrom(view, databaseRows(view.database).start, any, Infinity)) {
    count += key === null ? 0 : 1;
  }
  return count;
}

/** Returns the first key at or after a random slot. This favors keys that follow empty slots. */
async function randomKey(view: DatabaseView): Promise<Reply> {
  for (const slot of [Math.floor(view.frontend.runtime.random() * slots), 0]) {
    for await (const { key } of keysFrom(view, areaStart(slot, 0, view.database), any, 1)) return key;
  }
  return null;
}

function flushCommand(scope: 'database' | 'all'): SessionCommand {
  const run: SessionCommand['run'] = async (session, args) => {
    if (!['', 'SYNC', 'ASYNC'].includes(args.map(toKeyword).join(' '))) throw syntaxError();
    const { client, settings } = session.frontend;
    const database = scope === 'all' ? undefined : session.database;
    await session.auditDeletion(scope === 'all' ? 'FLUSHALL' : 'FLUSHDB', async () => {
      if (isNotified(settings.eventFlags, 'x'))
        await client.deleteRangeByShard({ prefix: expiryIndexPrefix(database) });
      await flushRows(client, database === undefined ? allDatabaseRows : databaseRows(database));
    });
    return ok;
  };
  return { isExclusive: true, access: 'write', arity: -1, run };
}

function swap(session: RedisSession, [first = none, second = none]: Request): Reply | Promise<Reply> {
  session.requireKeyspaceGrant('read');
  parseInt64Argument(first, 'ERR invalid first DB index');
  parseInt64Argument(second, 'ERR invalid second DB index');
  const [one, other] = [parseDatabase(first), parseDatabase(second)];
  if (one === other) return ok;
  return session.onKeys([], (keys) =>
    session.frontend.notifier.withoutEvents(keys, async () => {
      await swapDatabases(keys.inDatabase(one), keys.inDatabase(other));
      return ok;
    }),
  );
}

interface KeyspaceRead {
  readonly arity: number;
  /** True if the reply describes the whole database at one point in time. */
  readonly needsSnapshot?: boolean;
  readonly run: (view: DatabaseView, args: Request) => Promise<Reply>;
}

function defineReads<T>(define: (read: KeyspaceRead) => T): Readonly<Record<string, T>> {
  return {
    SCAN: define({ arity: -2, run: scan }),
    KEYS: define({ arity: 2, needsSnapshot: true, run: listKeys }),
    DBSIZE: define({ arity: 1, needsSnapshot: true, run: countKeys }),
    RANDOMKEY: define({ arity: 1, run: randomKey }),
  };
}

/** The commands on all keys. They require a grant for the whole keyspace. */
export const keyspaceCommands: SessionCommands = {
  ...defineReads<SessionCommand>(({ arity, needsSnapshot = false, run }) => ({
    arity,
    isExclusive: true,
    access: 'read',
    run: ({ frontend, database }, args) => {
      const read = (rows: RowSource): Promise<Reply> => run({ frontend, database, rows }, args);
      return needsSnapshot ? frontend.snapshots.read(database, read) : read(frontend.client);
    },
  })),
  FLUSHDB: flushCommand('database'),
  FLUSHALL: flushCommand('all'),
  SWAPDB: { arity: 3, isExclusive: true, access: 'write', run: swap },
};

/**
 * The variants of the commands on a whole database for transactions and scripts. A scan sees the
 * transaction's own writes. It is not validated, because that would block every writer of the database.
 */
export function keyspaceCommandsWithin(getFrontend: () => Frontend): Commands {
  const keyless = { keys: noKeys, access: 'read' } as const;
  return {
    ...defineReads<RedisCommand>(({ arity, run }) => ({
      ...keyless,
      arity,
      readsAllKeys: true,
      run: ({ database, tx }, args) => run({ frontend: getFrontend(), database, rows: tx }, args),
    })),
    INFO: { ...keyless, arity: -1, run: (_keys, args, caller) => serverInfo(getFrontend(), args, caller) },
    SELECT: {
      ...keyless,
      arity: 2,
      run: (keys, args) => {
        keys.database = parseDatabase(argument(args, 0));
        return ok;
      },
    },
  };
}
