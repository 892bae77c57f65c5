import { toMapKey } from '../../model/encoded_key.js';
import { confirmReads, type UnconfirmedRead } from '../../net/rpc/own_store.js';
import { type ReadStamps, decodeReadStamps } from '../../net/wire/kv_codec.js';
import { decodeRow, type DecodedRow } from '../../net/wire/row_codec.js';
import { orderedReadBytesMax } from '../limits.js';
import type { BatchContext } from './router/batch.js';
import { batchGetOperation } from './router/repeatable_operations.js';
import { isUnwritten } from './transactions/read_set.js';

/** One read of a key. The reads with the same `response` are a snapshot. */
interface Reading {
  readonly row: DecodedRow | null;
  readonly response: { readonly stamps: ReadStamps | undefined };
}

/** The size of the rows that the call may still retain. */
interface Budget {
  bytes: number;
}

/** A distinct key. A reading is missing if its request has failed or its value did not fit. */
interface KeyReads {
  readonly key: Buffer;
  readonly shardId: number;
  before: Reading | undefined;
  /** The row in the store of this process, between the two rounds. */
  local: DecodedRow | null | undefined;
  after: Reading | undefined;
}

/**
 * Reads keys concurrently, with results that reading them one after the other could have had.
 *
 *     read the remote keys ─▶ read the local keys at one instant ─▶ read the remote keys again
 *
 * A key that is unchanged in the second round had its value at that instant. The leading keys of one response
 * may be older, and the trailing keys of one response may be newer, so these need only one round. No key is
 * locked.
 *
 * The result may cover only the first keys, or none. It ends after a key that has changed, and before one
 * that could not be read. A plain read of that key reports the cause.
 */
export async function readInOrder(context: BatchContext, keys: readonly Buffer[]): Promise<(DecodedRow | null)[]> {
  const budget = { bytes: orderedReadBytesMax };
  const rows: (DecodedRow | null)[] = [];
  const unconfirmed: UnconfirmedRead[] = [];
  for (const key of keys) {
    const row = readLocal(context, key, budget, unconfirmed);
    if (row === undefined) break;
    rows.push(row);
  }
  const confirming = confirmReads(unconfirmed);
  const isDone = rows.length === keys.length || budget.bytes < 0;
  const rest = isDone ? [] : await readInRounds(context, keys.slice(rows.length), budget);
  return (await confirming) ? rows.concat(rest) : [];
}

function readLocal(
  { core }: BatchContext,
  key: Buffer,
  budget: Budget,
  unconfirmed: UnconfirmedRead[],
): DecodedRow | null | undefined {
  const row = core.getNow(key, unconfirmed);
  if (row === undefined || row === null) return row;
  return (budget.bytes -= row.length) < 0 ? undefined : decodeRow(Buffer.from(row));
}

async function readInRounds(
  context: BatchContext,
  keys: readonly Buffer[],
  budget: Budget,
): Promise<(DecodedRow | null)[]> {
  const { core } = context;
  const distinct = new Map<string, KeyReads>();
  const all = keys.map((key) => {
    const name = toMapKey(key);
    const shardId = core.findShard(key)?.shardId ?? 0;
    const reads = distinct.get(name) ?? { key, shardId, before: undefined, local: undefined, after: undefined };
    distinct.set(name, reads);
    return reads;
  });
  const remote = new Set([...distinct.values()].filter(({ key }) => core.getNow(key, []) === undefined));
  const differsFrom = (edge: KeyReads | undefined) => (one: KeyReads) =>
    !remote.has(one) || one.shardId !== edge?.shardId;
  const leading = Math.max(0, all.findIndex(differsFrom(all[0])));
  const trailingFrom = all.findLastIndex(differsFrom(all.at(-1))) + 1;
  const readRemote = (round: 'before' | 'after', part: readonly KeyReads[]): Promise<unknown> => {
    const shards = new Map<number, Set<KeyReads>>();
    for (const one of part)
      if (remote.has(one)) shards.set(one.shardId, (shards.get(one.shardId) ?? new Set()).add(one));
    return Promise.allSettled(Array.from(shards.values(), (group) => readShard(context, [...group], round, budget)));
  };

  await readRemote('before', all.slice(0, trailingFrom));
  const unconfirmed: UnconfirmedRead[] = [];
  for (const one of distinct.values())
    if (!remote.has(one)) one.local = readLocal(context, one.key, budget, unconfirmed);
  const unread = all.findIndex((one, at) => at < trailingFrom && one.before === undefined && one.local === undefined);
  const readable = unread === -1 ? all : all.slice(0, unread);
  const [isConfirmed] = await Promise.all([confirmReads(unconfirmed), readRemote('after', readable.slice(leading))]);
  return isConfirmed ? takeOrderedRows(readable, leading) : [];
}

function takeOrderedRows(all: readonly KeyReads[], leading: number): (DecodedRow | null)[] {
  const rows: (DecodedRow | null)[] = [];
  let newer: Reading['response'] | null = null;
  for (const { before, local, after } of all) {
    if (newer !== null && after?.response !== newer) break;
    if (rows.length < leading && before !== undefined) rows.push(before.row);
    else if (local !== undefined) rows.push(local);
    else if (after === undefined) break;
    else {
      rows.push(after.row);
      if (before === undefined || !isUnchanged(before, after)) newer = after.response;
    }
  }
  return rows;
}

/** A key that is missing in both readings may have existed between them. */
function isUnchanged(before: Reading, after: Reading): boolean {
  if (before.row?.revision !== after.row?.revision) return false;
  return before.row !== null || isUnwritten(before.response.stamps, after.response.stamps);
}

/** Reads keys in one response. It fails if a split has separated them. */
function readShard(
  { core, consistency, deadlineMs, signal, onSilentShard, lane }: BatchContext,
  group: readonly KeyReads[],
  round: 'before' | 'after',
  budget: Budget,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const keys = group.map(({ key }) => key);
    const [key = Buffer.alloc(0), ...moreKeys] = keys.map((one) => core.encodedKey(one));
    const init = { key, consistency, deadlineMs, bytes: keys.reduce((sum, { length }) => sum + length, 0), reject };
    const operation = batchGetOperation(init, keys, (rows, keysRead, body) => {
      const response = { stamps: (rows.length < keysRead ? decodeReadStamps(body) : null) ?? undefined };
      let next = 0;
      for (const one of group.slice(0, keysRead)) {
        const row = rows[next]?.key.equals(one.key) === true ? rows[next++]?.row : undefined;
        if ((budget.bytes -= row?.length ?? 0) < 0) break;
        one[round] = { row: row === undefined ? null : decodeRow(Buffer.from(row)), response };
      }
      resolve();
    });
    operation.moreKeys = moreKeys;
    core.submit(operation, { signal, onSilentShard, lane });
  });
}
