import { type ClientMutation, type OperationOptions, SkerryError } from '../../client/index.js';
import type { Enqueue } from '../../gen/skerry/deno/v1/kv_connect.js';
import { conflictsMax } from '../limits.js';
import { changed, type DenoMutation, type DenoRow } from './mutations.js';
import { enqueued, nowhere } from './queue_rows.js';
import { meet, type Source } from './snapshot_read.js';
import { DenoKvError, numberOf } from './values.js';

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
 * mutation per key. Mutations that depend on the current value therefore use optimistic concurrency: the
 * entries are read first, the write checks that they are unchanged, and a conflict causes a retry. The common
 * case, a single KvU64 sum, is an atomic operation on the store, so concurrent sums do not conflict.
 * @throws DenoKvError, SkerryError
 */
export async function atomicWrite(
  source: Source,
  { checks, mutations, messages }: DenoWrite,
  options?: OperationOptions,
): Promise<DenoWriteResult> {
  const { client } = source;
  const hopeless = placesOf(checks, ({ revision }) => revision < 0);
  if (hopeless.length > 0) return { ok: false, failedChecks: hopeless };
  const changes = changesOf(mutations);
  const others: ClientMutation[] = messages.flatMap(enqueued);
  // An empty write still needs a versionstamp of its own.
  if (changes.length + others.length + checks.length === 0) others.push({ type: 'delete', key: nowhere });
  let mayAdd = true;
  for (let conflicts = 0; conflicts < conflictsMax; conflicts++) {
    const looks = changes.filter((change) => looksAtEntry(change) && !(mayAdd && addendOf(change) !== null));
    const keys = looks.map(({ key }) => key);
    const found = keys.length === 0 ? [] : await client.getEntries(keys, options);
    const seen = new Map(looks.map(({ name }, at) => [name, found[at] ?? null]));
    const stale = placesOf(checks, ({ key, revision }) => {
      const entry = seen.get(nameOf(key));
      return entry !== undefined && (entry?.revision ?? 0) !== revision;
    });
    if (stale.length > 0) return { ok: false, failedChecks: stale };
    const own = looks.map(({ key }, at) => ({ key, revision: found[at]?.revision ?? 0 }));
    const planned = planOf(changes, seen);
    // Checks take precedence: an invalid mutation is reported only if all checks pass.
    if (planned instanceof DenoKvError && checks.length === 0) throw planned;
    const all = planned instanceof DenoKvError ? [] : [...planned, ...others];
    try {
      const answer = await client.write({ checks: [...checks, ...own], mutations: all, after: source.latest }, options);
      if (answer.ok && planned instanceof DenoKvError) throw planned;
      if (answer.ok) {
        meet(source, [[answer]]);
        return { ok: true, revision: answer.revision };
      }
      const names = new Set(answer.conflicts.map(nameOf));
      const failedChecks = placesOf(checks, ({ key }) => names.has(nameOf(key)));
      if (failedChecks.length > 0) return { ok: false, failedChecks };
    } catch (error) {
      // The store could not add, because the value is not a counter or the sum overflows a signed integer.
      if (!mayAdd || !(error instanceof SkerryError) || error.code !== 'FAILED_PRECONDITION') throw error;
      mayAdd = false;
    }
  }
  throw new SkerryError('SERVER_BUSY', 'too many conflicts with concurrent writes to these entries', {
    retryable: true,
  });
}

function changesOf(mutations: readonly DenoMutation[]): Change[] {
  const changes = new Map<string, Change>();
  for (const mutation of mutations) {
    const name = nameOf(mutation.key);
    const change = changes.get(name);
    if (change === undefined) changes.set(name, { name, key: mutation.key, mutations: [mutation] });
    else change.mutations.push(mutation);
  }
  return [...changes.values()];
}

/** Returns whether the result depends on the current value. */
function looksAtEntry({ mutations: [first] }: Change): boolean {
  return first?.type !== 'set' && first?.type !== 'delete';
}

/** Returns the operand if the store can perform the change as an atomic sum, and otherwise null. */
function addendOf({ mutations: [first, ...more] }: Change): bigint | null {
  return first?.type === 'sum' && first.bounds === null && more.length === 0 ? numberOf(first.value) : null;
}

/** Returns the store mutations for all changes, or the error of an invalid change. */
function planOf(changes: readonly Change[], seen: ReadonlyMap<string, DenoRow | null>): ClientMutation[] | DenoKvError {
  try {
    return changes.map((change) => mutationOf(change, seen.get(change.name)));
  } catch (error) {
    if (error instanceof DenoKvError) return error;
    throw error;
  }
}

/** `seen` is the current entry, or undefined if it was not read. */
function mutationOf(change: Change, seen: DenoRow | null | undefined): ClientMutation {
  const { key, mutations } = change;
  const operand = seen === undefined ? addendOf(change) : null;
  if (operand !== null) return { type: 'fold', by: 'sum', key, operand: BigInt.asIntN(64, operand) };
  const row = mutations.reduce<DenoRow | null>(changed, seen ?? null);
  if (row === null) return { type: 'delete', key };
  const { tag, value, expiresAtMs } = row;
  return { type: 'set', key, tag, value, expiresAtMs };
}

function placesOf<T>(items: readonly T[], test: (item: T) => boolean): number[] {
  return items.flatMap((item, at) => (test(item) ? [at] : []));
}

function nameOf(key: Buffer): string {
  return key.toString('latin1');
}
