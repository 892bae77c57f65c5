import { toMapKey } from '../../../model/encoded_key.js';
import { decodeReadStamps, type ReadStamps } from '../../../net/wire/kv_codec.js';
import { decodeRow, type DecodedRow, readExpiresAtMs, readRevision } from '../../../net/wire/row_codec.js';
import type { CallTarget } from '../call.js';
import type { ClientCore } from '../client_core.js';
import { SkerryError } from '../../errors.js';
import { isInCallback } from '../nested_writes.js';
import { type BatchContext, batchGet, type BatchItem, type KeysResponse, toBatchItem } from '../router/batch.js';
import { acceptsOldData, consistencyLinearizable } from '../router/consistency.js';
import { coveringSpan } from '../transactions/commit_plan.js';
import { withSnapshot } from './brief_snapshot.js';

/** Each start of a store adds a stamp source. Above this number they are all forgotten, which costs a second round. */
const knownStampsMax = 4_096;
/** A turn among the writers normally comes within a few of their commits. */
const turnWaitMsMax = 250;

type Entries = (DecodedRow | null)[];
type KnownStamps = ClientCore['knownStamps'];

/** One read of all keys. Its rows are indexed by user key, and are views of the responses. */
interface Round {
  readonly rows: ReadonlyMap<string, Buffer>;
  readonly responses: readonly KeysResponse[];
  readonly isTooLarge: boolean;
}

/**
 * Reads keys at one instant, in any number of shards (INV-77). Each response is a snapshot, and a store counts its
 * writes with stamps. The first of these steps that succeeds gives the result:
 *
 * 1. Read the keys. No key has changed after a stamp that its store had reached before the call, so all had
 *    their values when the call began.
 * 2. Read them again. None has changed, so all had their values between the two rounds.
 * 3. Read them in a transaction, which gets its turn among their writers.
 * 4. Read a snapshot, which involves all shards between the keys.
 *
 * Returns null if the responses exceed `bytesMax`.
 */
export async function readKeysAtInstant(
  target: CallTarget,
  context: BatchContext,
  keys: readonly Buffer[],
  bytesMax: number,
): Promise<Entries | null> {
  const { core } = context;
  const items = toItems(core, keys);
  let previous: Round | null = null;
  for (;;) {
    const known = core.knownStamps;
    const round = await readRound(context, items, bytesMax);
    if (round.isTooLarge) return null;
    if (round.responses.length <= 1 || acceptsOldData(context)) return toEntries(keys, round);
    const stamps = round.responses.map(({ body }) => decodeReadStamps(body));
    core.knownStamps = addStamps(core.knownStamps, stamps);
    if (areUnchanged(stamps, known) || repeats(previous, round, stamps, known)) return toEntries(keys, round);
    if (context.lane === 'queued') context.lane = 'continued';
    if (previous !== null) break;
    previous = round;
  }
  const entries = (await readInTurn(target, context, keys)) ?? (await readSnapshot(context, items, keys));
  return entries.reduce((bytes, row) => bytes + (row?.value.length ?? 0), 0) > bytesMax ? null : entries;
}

/** Returns null if the turn does not come, as when a transaction that has the keys waits for this read. */
async function readInTurn(
  { core, transactions }: CallTarget,
  context: BatchContext,
  keys: readonly Buffer[],
): Promise<Entries | null> {
  if (isInCallback()) return null;
  const deadlineMs = Math.min(context.deadlineMs, core.runtime.nowMs() + turnWaitMsMax);
  try {
    const { value } = await transactions.run({
      body: (transaction) => transaction.getEntries(keys),
      keys: [],
      context: { ...context, deadlineMs, consistency: consistencyLinearizable, call: { isAdmitted: true } },
      isIndependent: true,
    });
    return value;
  } catch (error) {
    const isLate = error instanceof SkerryError && ['DEADLINE_EXCEEDED', 'CLIENT_OVERLOADED'].includes(error.code);
    if (isLate && deadlineMs < context.deadlineMs) return null;
    throw error;
  }
}

function readSnapshot(
  context: BatchContext,
  items: readonly BatchItem<Buffer>[],
  keys: readonly Buffer[],
): Promise<Entries> {
  const span = coveringSpan(items.map(({ encodedKey }) => encodedKey));
  const limits = { time: { timeoutMs: Infinity, endMs: context.deadlineMs }, signal: context.signal };
  return withSnapshot(context.core, span, limits, (snapshot) => snapshot.getEntries(keys, limits));
}

/** Reads each shard at an instant of its own. */
export async function readKeysByShard(context: BatchContext, keys: readonly Buffer[]): Promise<Entries> {
  return toEntries(keys, await readRound(context, toItems(context.core, keys), Infinity));
}

function toItems(core: ClientCore, keys: readonly Buffer[]): BatchItem<Buffer>[] {
  const distinct = new Map(keys.map((key) => [toMapKey(key), key]));
  return Array.from(distinct.values(), (key) => toBatchItem(core, key, key));
}

async function readRound(context: BatchContext, items: readonly BatchItem<Buffer>[], bytesMax: number): Promise<Round> {
  const responses: KeysResponse[] = [];
  let bytes = 0;
  context.onResponse = (response) => {
    bytes += response.body.length;
    if (bytes <= bytesMax) responses.push(response);
    return bytes <= bytesMax;
  };
  const rows = new Map<string, Buffer>();
  for (const { key, row } of await batchGet(context, items)) rows.set(toMapKey(key), row);
  context.onResponse = undefined;
  return { rows, responses, isTooLarge: bytes > bytesMax };
}

function toEntries(keys: readonly Buffer[], { rows }: Round): Entries {
  return keys.map((key) => {
    const row = rows.get(toMapKey(key));
    return row === undefined ? null : decodeRow(Buffer.from(row));
  });
}

function addStamps(known: KnownStamps, stamps: readonly (ReadStamps | null)[]): KnownStamps {
  const all = new Map(known.size < knownStampsMax ? known : []);
  for (const one of stamps) if (one !== null) all.set(one.source, Math.max(one.read, all.get(one.source) ?? 0));
  return all;
}

/** The stamps of a single store are comparable, so the start of its earliest read can be the instant too. */
function areUnchanged(stamps: readonly (ReadStamps | null)[], known: KnownStamps): boolean {
  const isOneSource = stamps.every((one) => one?.source === stamps[0]?.source);
  const earliest = stamps.reduce((lowest, one) => Math.min(lowest, one?.read ?? 0), Infinity);
  return stamps.every(
    (one) => one !== null && one.change > 0 && one.change <= (isOneSource ? earliest : (known.get(one.source) ?? 0)),
  );
}

/** An entry with the same revision was unchanged between two rounds. A missing one may have existed between them. */
function repeats(
  previous: Round | null,
  { rows, responses }: Round,
  stamps: readonly (ReadStamps | null)[],
  known: KnownStamps,
): boolean {
  if (previous?.rows.size !== rows.size) return false;
  for (const [name, row] of rows) {
    const earlier = previous.rows.get(name);
    if (earlier === undefined || !isSameVersion(earlier, row)) return false;
  }
  return responses.every((response, at) => {
    const one = stamps[at] ?? null;
    return (
      response.rows.length === response.keys.length || (one !== null && one.write <= (known.get(one.source) ?? -1))
    );
  });
}

/** A touch changes only the expiry. */
function isSameVersion(one: Buffer, other: Buffer): boolean {
  return readRevision(one) === readRevision(other) && readExpiresAtMs(one) === readExpiresAtMs(other);
}
