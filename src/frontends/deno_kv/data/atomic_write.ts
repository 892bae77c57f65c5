import { toMapKey } from '../../../model/encoded_key.js';
import type { WriteCaller } from '../../../client/core/write_caller.js';
import { type ClientMutation, type RawTransaction, SkerryError } from '../../../client/index.js';
import type { Enqueue } from '../../../gen/skerry/deno/v1/kv_connect.js';
import { applyMutation, type DenoMutation, type DenoRow } from './mutations.js';
import { enqueueMutations, unusedKey } from './queue_rows.js';
import { observeRevisions, type Source } from './snapshot_read.js';
import { DenoKvError, decodeU64 } from './values.js';

/** An atomic write: either all of it is applied or none of it. */
export interface DenoWrite {
  /** The expected revisions. 0 requires that the entry does not exist, and -1 never matches. */
  readonly checks: readonly { readonly key: Buffer; readonly revision: number }[];
  /** Applied in order. A key may have several mutations. */
  readonly mutations: readonly DenoMutation[];
  readonly messages: readonly Enqueue[];
}

export type DenoWriteResult =
  | { readonly ok: true; readonly revision: number }
  /** The indexes of the checks that failed. */
  | { readonly ok: false; readonly failedChecks: readonly number[] };

/** All mutations of one key. */
interface Change {
  readonly name: string;
  readonly key: Buffer;
  readonly mutations: DenoMutation[];
}

/**
 * Executes an atomic write. A store has no unsigned integers or sums of V8 values, and accepts only one
 * mutation per key. Mutations that depend on the current value therefore run in a transaction that reads the
 * entries first. The common case, a single KvU64 sum, is an atomic operation on the store, so concurrent sums
 * do not conflict.
 * @throws DenoKvError, SkerryError
 */
export async function atomicWrite(
  source: Source,
  { checks, mutations, messages }: DenoWrite,
  caller: WriteCaller,
): Promise<DenoWriteResult> {
  const cannotSucceed = indexesWhere(checks, ({ revision }) => revision < 0);
  if (cannotSucceed.length > 0) return { ok: false, failedChecks: cannotSucceed };
  const changes = groupByKey(mutations);
  const others: ClientMutation[] = messages.flatMap(enqueueMutations);
  // An empty write still needs a versionstamp of its own.
  if (changes.length + others.length + checks.length === 0) others.push({ type: 'delete', key: unusedKey });
  const write = { checks, changes, others, caller };
  const needsRead = changes.some((change) => readsEntry(change) && atomicAddend(change) === null);
  const result = (needsRead ? null : await writeWithoutRead(source, write)) ?? (await readAndWrite(source, write));
  if (result.ok) observeRevisions(source, [[result]]);
  return result;
}

interface PlannedWrite {
  readonly checks: DenoWrite['checks'];
  readonly changes: readonly Change[];
  readonly others: readonly ClientMutation[];
  readonly caller: WriteCaller;
}

/** Returns null if the entries must be read, because the store cannot apply a change by itself. */
async function writeWithoutRead(
  { client, latest }: Source,
  { checks, changes, others, caller }: PlannedWrite,
): Promise<DenoWriteResult | null> {
  try {
    const mutations = [...changes.map((change) => toClientMutation(change, undefined)), ...others];
    const response = await client.writeForFrontend({ checks, mutations, after: latest, caller }, {});
    if (response.ok) return { ok: true, revision: response.revision };
    const names = new Set(response.conflicts.map(toMapKey));
    return { ok: false, failedChecks: indexesWhere(checks, ({ key }) => names.has(toMapKey(key))) };
  } catch (error) {
    // The value is not a counter, or the sum overflows a signed integer. An invalid change is reported by the
    // transaction too, because failed checks take precedence over it.
    const cannotAdd = error instanceof SkerryError && error.code === 'FAILED_PRECONDITION';
    if (cannotAdd || error instanceof DenoKvError) return null;
    throw error;
  }
}

async function readAndWrite(
  source: Source,
  { checks, changes, others, caller }: PlannedWrite,
): Promise<DenoWriteResult> {
  const keys = changes.filter(readsEntry).map(({ key }) => key);
  const body = async (tx: RawTransaction): Promise<number[]> => {
    const read = [...checks.map(({ key }) => key), ...keys];
    const found = await tx.getEntries(read);
    observeRevisions(source, [found.filter((entry) => entry !== null)]);
    const failedChecks = checks.flatMap(({ revision }, at) => ((found[at]?.revision ?? 0) === revision ? [] : [at]));
    if (failedChecks.length > 0) return failedChecks;
    const current = new Map(read.map((key, at) => [toMapKey(key), found[at] ?? null]));
    for (const mutation of [
      ...changes.map((change) => toClientMutation(change, current.get(change.name))),
      ...others,
    ]) {
      tx.add(mutation);
    }
    return [];
  };
  const { value: failedChecks, revision } = await source.client.transaction(body, {
    keys,
    after: source.latest,
    checked: { checks, caller, listFailed: (failed) => failed },
  });
  return failedChecks.length > 0 ? { ok: false, failedChecks } : { ok: true, revision };
}

function groupByKey(mutations: readonly DenoMutation[]): Change[] {
  const changes = new Map<string, Change>();
  for (const mutation of mutations) {
    const name = toMapKey(mutation.key);
    const change = changes.get(name);
    if (change === undefined) changes.set(name, { name, key: mutation.key, mutations: [mutation] });
    else change.mutations.push(mutation);
  }
  return [...changes.values()];
}

/** Returns whether the result depends on the current value. */
function readsEntry({ mutations: [first] }: Change): boolean {
  return first?.type !== 'set' && first?.type !== 'delete';
}

/** Returns the operand if the store can perform the change as an atomic sum, and otherwise null. */
function atomicAddend({ mutations: [first, ...more] }: Change): bigint | null {
  return first?.type === 'sum' && first.bounds === null && more.length === 0 ? decodeU64(first.value) : null;
}

/** `current` is the current entry, or undefined if it was not read. */
function toClientMutation(change: Change, current: DenoRow | null | undefined): ClientMutation {
  const { key, mutations } = change;
  const operand = current === undefined ? atomicAddend(change) : null;
  if (operand !== null) return { type: 'fold', by: 'sum', key, operand: BigInt.asIntN(64, operand) };
  const row = mutations.reduce<DenoRow | null>(applyMutation, current ?? null);
  if (row === null) return { type: 'delete', key };
  const { tag, value, expiresAtMs } = row;
  return { type: 'set', key, tag, value, expiresAtMs };
}

function indexesWhere<T>(items: readonly T[], test: (item: T) => boolean): number[] {
  return items.flatMap((item, at) => (test(item) ? [at] : []));
}
