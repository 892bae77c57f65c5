import { createHash } from 'node:crypto';
import { retryHoldMsMax } from '../../../base/limits.js';
import { retainBytes } from '../../../base/retain_bytes.js';
import {
  listAbsences,
  type OpenTransaction,
  type RedisSession,
  type SessionCommands,
  type WatchedKey,
} from '../frontend.js';
import type { Keys } from '../data/keys.js';
import { keyRow } from '../data/rows.js';
import { requestMsMax, timeSliceMs, watchedKeysMax } from '../limits.js';
import { noArray, ok, RedisError, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { extractKeys } from './command.js';

/**
 * MULTI, EXEC and WATCH. A transaction is one task on the slots of all its keys. Unlike in Redis Cluster, the
 * keys may be in any shards. As in Redis, a failing command does not roll back the others.
 */
export const transactionCommands: SessionCommands = {
  MULTI: {
    arity: 1,
    inTransaction: 'now',
    run: (session) => {
      if (session.transaction !== null) throw new RedisError('ERR MULTI calls can not be nested');
      session.transaction = { commands: [], bytes: 0, isBroken: false };
      return ok;
    },
  },
  DISCARD: {
    arity: 1,
    inTransaction: 'now',
    run: (session) => {
      if (session.transaction === null) throw new RedisError('ERR DISCARD without MULTI');
      session.transaction = null;
      session.unwatch();
      return ok;
    },
  },
  EXEC: { arity: 1, isExclusive: true, inTransaction: 'now', run: execute },
  WATCH: { arity: -2, isExclusive: true, run: watch },
  UNWATCH: {
    arity: 1,
    inTransaction: 'queued',
    run: (session) => {
      session.unwatch();
      return ok;
    },
  },
};

async function watch(session: RedisSession, keys: Request): Promise<Reply> {
  // A client that pipelines its transaction sees an error of this command only after EXEC.
  const digest = keys
    .reduce((hash, key) => hash.update(`${key.length} `).update(key), createHash('sha1'))
    .digest('hex');
  const otherFailure = session.failedWatch === digest ? null : session.failedWatch;
  session.failedWatch = otherFailure === null ? digest : 'several';
  session.authorize('watch', { access: 'read' }, keys);
  const { database } = session;
  const watchName = (key: Buffer): string => `${database} ${key.toString('latin1')}`;
  const all = new Set([...session.watched.keys(), ...keys.map(watchName)]);
  if (all.size > watchedKeysMax) throw new RedisError(`ERR a connection can watch at most ${watchedKeysMax} keys`);
  const run = async (keyAccess: Keys): Promise<Reply> => {
    await keyAccess.prepare(keys);
    for (const key of keys) {
      const name = watchName(key);
      if (!session.watched.has(name)) {
        session.watched.set(name, { database, key: retainBytes(key), revision: await keyAccess.revision(key) });
      }
    }
    return ok;
  };
  const reply = await session.onKeys(keys, run, { hasRetryHold: session.hasRetryHold });
  if (reply !== ok) return reply;
  await watchMissingKeys(session);
  session.failedWatch = otherFailure;
  return ok;
}

async function watchMissingKeys(session: RedisSession): Promise<void> {
  const { client } = session.frontend;
  const missing = [...session.watched.values()].filter(({ revision, absence }) => revision === 0 && !absence);
  if (missing.length === 0) return;
  const rows = missing.map(({ key, database }) => keyRow(key, database));
  const absence = await client.watchAbsence(rows, { timeoutMs: requestMsMax });
  for (const one of missing) one.absence = absence;
  if (session.isClosed) absence.close();
}

async function hasChanged(keys: Keys, { database, key, revision, absence }: WatchedKey): Promise<boolean> {
  if ((await keys.inDatabase(database).revision(key)) !== revision) return true;
  return revision === 0 && absence?.hasChanged !== false;
}

async function execute(session: RedisSession): Promise<Reply> {
  const { transaction } = session;
  if (transaction === null) throw new RedisError('ERR EXEC without MULTI');
  const watched = [...session.watched.values()];
  session.transaction = null;
  session.watched.clear();
  try {
    if (session.failedWatch !== null) throw new RedisError('EXECABORT Transaction discarded because its WATCH failed.');
    return await commit(session, transaction, watched);
  } finally {
    session.failedWatch = null;
    for (const absence of listAbsences(watched)) absence.close();
  }
}

async function commit(
  session: RedisSession,
  transaction: OpenTransaction,
  watched: readonly WatchedKey[],
): Promise<Reply> {
  if (transaction.isBroken) {
    throw new RedisError('EXECABORT Transaction discarded because of previous errors.');
  }
  const keys = transaction.commands.flatMap(({ command, args }) => extractKeys(command, args));
  const all = [...watched.map(({ key }) => key), ...keys];
  if (transaction.commands.length === 0 && all.length === 0) return [];
  let changed: number[] = [];
  const run = async (keyAccess: Keys): Promise<Reply> => {
    changed = [];
    await keyAccess.prepare(watched.filter(({ database }) => database === keyAccess.database).map(({ key }) => key));
    for (const [at, one] of watched.entries()) {
      if (!(await hasChanged(keyAccess, one))) continue;
      changed = [at];
      return noArray;
    }
    for (const absence of listAbsences(watched)) keyAccess.tx.requireAbsence(absence);
    const replies = await runAll(keyAccess, transaction, session);
    keyAccess.tx.afterCommit(() => (session.database = keyAccess.database));
    return replies;
  };
  const checks = watched.map(({ database, key, revision }) => ({ key: keyRow(key, database), revision }));
  const { runtime, client } = session.frontend;
  const holdable = new Set(
    watched.flatMap(({ key }, at) => (session.caller.mayHold(client.keyspaceId, key) ? [checks[at]?.key] : [])),
  );
  const caller = { mayHold: (row: Buffer): boolean => holdable.has(row) };
  const writerId = (session.writerId ||= Math.ceil(runtime.random() * Number.MAX_SAFE_INTEGER));
  const onHeld = (): void => void (session.heldUntilMs = runtime.nowMs() + retryHoldMsMax);
  const checked = checks.length === 0 ? undefined : { writerId, checks, caller, onHeld, listFailed: () => changed };
  const hasRetryHold = checked !== undefined && session.hasRetryHold;
  session.heldUntilMs = null;
  const { database } = session;
  const held = { argumentBytes: transaction.bytes, argumentAccount: session.frontend.memory.incoming };
  const executed = session.onKeys(all, run, { checked, hasRetryHold, ...held });
  // Blocked clients are served by tasks that follow this one in the queues, unless it has skipped them.
  if (hasRetryHold) await executed;
  for (const { command, args } of transaction.commands) {
    if (command.adds !== undefined) session.frontend.waiters.serve(command.adds(args), database);
  }
  return executed;
}

async function runAll(keys: Keys, { commands }: OpenTransaction, session: RedisSession): Promise<Reply> {
  const { runtime } = session.frontend;
  const replies: Reply[] = [];
  let sinceMs = runtime.nowMs();
  for (const { name, command, args } of commands) {
    if (runtime.nowMs() - sinceMs > timeSliceMs) {
      await new Promise<void>((resolve) => runtime.nextTurn(resolve));
      sinceMs = runtime.nowMs();
    }
    const reply = await keys.tx.runAtomically(() => {
      // The permissions may have changed since the command was queued.
      session.authorize(name, command, extractKeys(command, args));
      return command.run(keys, args, session);
    });
    replies.push(reply);
    keys.tx.releaseSavepoints();
  }
  return replies;
}
