import { inRange } from '../../src/model/encoded_key.js';
import { holdTtlMsMax } from '../../src/base/limits.js';
import { Prng } from '../../src/base/prng.js';
import { isTransient, noKey, wholeKeyspace } from '../../src/client/core/history/history_calls.js';
import { KeyspaceClient } from '../../src/client/core/keyspace_client.js';
import { type LoggedChange, type SkerryClient, SkerryError } from '../../src/client/index.js';
import type { MachineEnvironment } from '../../src/testing/machines/machine.js';
import { decodeRow, mayExpire } from '../../src/net/wire/row_codec.js';
import { GroupAdditions } from './group_additions.js';
import type { Plan } from './plan.js';
import { LivenessError, SafetyError } from './verdict.js';
import { SimClient } from './workload.js';

/** Client numbers start above those of the other clients. */
const firstNumber = 7_000;
/** The keys that the writers set together. They are spread over the shards of both kinds of keyspace. */
const markers = ['a-marker', 'key-3-marker', 'key-7-marker', 'odd,marker', 'z-marker'];
/** The key of the last write, for which the feeds wait at the end. */
const lastKey = 'last-write';
const catchUpMs = 120_000;
/** An entry with less time left could expire during the final comparisons. */
const briefMs = 60_000;
const holdId = 'archive';
const everything = { ...wholeKeyspace, prefix: noKey };

/** Rows by encoded key. */
type Rows = Map<string, Buffer>;

type LaneStep = (client: SimClient, skerry: SkerryClient) => Promise<void>;

interface MarkerWrite {
  readonly value: string;
  readonly keys: readonly string[];
  /** The highest revision of a snapshot that was complete before the write began. */
  readonly above: number;
  /** Its revision once it is acknowledged, 0 if it certainly failed, and null while that is unknown. */
  revision: number | null;
}

/** A copy of the keyspace that is kept by a feed. */
interface FeedCopy {
  readonly isOrdered: boolean;
  rows: Rows;
  cursor: string | undefined;
  /** By key, the revisions of the changes that it has received after its initial entries. */
  received: Map<string, number[]>;
  isComplete: boolean;
}

/**
 * Clients that use the history of the keyspace while all other clients write to it.
 *
 * - An archiver reads the whole change log. It must contain exactly the writes that the writers here have
 *   committed, each complete and at its revision, and its replay must equal the final keyspace.
 *   That includes the writes that commit in groups (group_additions.ts).
 * - A snapshot at revision T must equal the replay of the log up to T, and cover every acknowledged write.
 * - Feeds start with a snapshot, and are interrupted and resumed, also during that snapshot. They must miss no
 *   change, and their copies must equal the keyspace. An ordered feed's copy never has half of a write.
 *
 * Entries expire throughout, and may be missing from a snapshot before their deletion is logged. The final
 * comparisons are exact.
 */
export class HistoryReaders {
  readonly #around: MachineEnvironment;
  readonly #plan: Plan;
  readonly #prng: Prng;
  readonly #log: LoggedChange[] = [];
  readonly #writes: MarkerWrite[] = [];
  readonly #additions = new GroupAdditions();
  readonly #snapshots: { readonly revision: number; readonly rows: Rows }[] = [];
  readonly #copies: FeedCopy[] = [];
  /** The markers that an ordered feed's copy had after each batch that was not initial. */
  readonly #copiedMarkers: Rows[] = [];
  readonly #readers: SimClient[] = [];
  readonly #lanes = new Set<SimClient>();
  #archivedUpTo = 0;
  #acknowledged = 0;
  #closed = 0;
  #clients = 0;
  #isStopped = false;
  /**
   * True while the feeds must catch up. Their consumers then stop interrupting them: with small pages, a consumer
   * that pauses after every few batches is slower than the writers were, however fast its feed is.
   */
  #isChecking = false;

  constructor(around: MachineEnvironment, plan: Plan) {
    this.#around = around;
    this.#plan = plan;
    this.#prng = new Prng(plan.historySeed);
  }

  get running(): number {
    return this.#lanes.size;
  }

  /** Turns history on. Nothing may have been written yet. */
  async begin(): Promise<void> {
    if (this.#plan.retainMs === 0) return;
    const { clock } = this.#around;
    const client = this.#newClient();
    const skerry = await clock.resolve(client.connect());
    await clock.resolve(skerry.history.setRetention(this.#plan.retainMs));
    this.#archivedUpTo = await clock.resolve(skerry.history.hold({ id: holdId, ttlMs: holdTtlMsMax }));
    this.#readers.push(client);
    this.#guard(this.#archive(skerry));
    this.#guard(this.#advanceHold(client, skerry));
  }

  start(): void {
    if (this.#plan.retainMs === 0) return;
    for (let writers = 0; writers < 2; writers++) this.#startLane((client, skerry) => this.#write(client, skerry));
    this.#startLane((client, skerry) => this.#takeSnapshot(client, skerry));
    this.#startLane((client, skerry) => this.#addInBurst(client, skerry));
    for (const isOrdered of [false, true]) {
      const client = this.#newClient();
      const copy: FeedCopy = { isOrdered, rows: new Map(), cursor: undefined, received: new Map(), isComplete: false };
      this.#readers.push(client);
      this.#copies.push(copy);
      this.#guard(this.#follow(client, copy));
    }
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** All writes must have stopped. */
  async check(): Promise<void> {
    if (this.#plan.retainMs === 0) return;
    const { clock } = this.#around;
    const client = this.#newClient();
    const skerry = await clock.resolve(client.connect());
    this.#isChecking = true;
    const { after, stored } = await this.#readFinalState(client, skerry);
    const untilMs = clock.nowMs + catchUpMs;
    await clock.resolve(skerry.write({ mutations: [{ type: 'set', key: lastKey, value: '' }], after }));
    const matches = (copy: FeedCopy): boolean => copy.isComplete && findDifference(copy.rows, stored) === null;
    while ((this.#archivedUpTo < after || !this.#copies.every(matches)) && clock.nowMs < untilMs)
      await clock.advance(100);
    // An unordered feed may have the final state of a key before it has caught up with another shard.
    const maps = this.#copies.map(({ rows }) => rows);
    await clock.advance(2_000);
    // With a short retention, a feed may have started again from a snapshot meanwhile, and must catch up.
    const isReloading = (copy: FeedCopy): boolean => !maps.includes(copy.rows) && !matches(copy);
    while (this.#copies.some(isReloading) && clock.nowMs < untilMs) await clock.advance(100);
    for (const one of [client, ...this.#readers]) one.kill();
    if (this.#archivedUpTo < after) throw new LivenessError('the archiver does not catch up');
    this.#checkLog();
    this.#additions.checkLog(this.#log);
    expectSame(this.#replay(after), stored, 'the replay of the change log and the keyspace');
    for (const { revision, rows } of this.#snapshots) {
      const replayed = this.#replay(revision);
      for (const [name, row] of replayed) if (mayExpire(row) && !rows.has(name)) replayed.delete(name);
      expectSame(replayed, rows, `the replay up to ${revision} and the snapshot at it`);
    }
    for (const rows of this.#copiedMarkers) this.#checkWhole(rows);
    for (const copy of this.#copies) {
      if (!copy.isComplete) throw new LivenessError('a feed does not catch up');
      expectSame(copy.rows, stored, 'the copy from a feed and the keyspace');
      this.#checkReceived(copy, after);
    }
  }

  /** Waits until no entry is about to expire, and until the stores have had time to log the last expiry. */
  async #readFinalState(client: SimClient, skerry: SkerryClient): Promise<{ after: number; stored: Rows }> {
    const { clock } = this.#around;
    const reader = await clock.resolve(client.open((options) => KeyspaceClient.connect(options)));
    const untilMs = clock.nowMs + catchUpMs;
    for (;;) {
      const after = await clock.resolve(skerry.history.closeRevision({ timeoutMs: catchUpMs }));
      const stored = await clock.resolve(readAll(reader));
      while (this.#archivedUpTo < after && clock.nowMs < untilMs) await clock.advance(100);
      const isBrief = (row: Buffer): boolean => mayExpire(row) && decodeRow(row).expiresAtMs < after / 1000 + briefMs;
      if (clock.nowMs >= untilMs || !this.#replay(after).values().some(isBrief)) return { after, stored };
      await clock.advance(1_000);
    }
  }

  #checkLog(): void {
    const logged = new Map<string, number[]>();
    for (const change of this.#log) {
      if (change.type !== 'set' || !change.key.includes('marker')) continue;
      const value = decodeRow(change.row).value.toString();
      logged.set(value, [...(logged.get(value) ?? []), change.revision]);
    }
    for (const { value, keys, above, revision } of this.#writes) {
      const revisions = logged.get(value) ?? [];
      const expected = revision ?? revisions[0] ?? 0;
      const count = expected === 0 ? 0 : keys.length;
      if (revisions.length !== count || revisions.some((one) => one !== expected)) {
        throw new SafetyError(`${value} set ${count} keys at ${expected}, but the log has [${revisions.join()}]`);
      }
      if (count > 0 && expected <= above) throw new SafetyError(`${value} got ${expected} after ${above} was closed`);
    }
  }

  /** A copy that has one key of a write must not have an older value of another. */
  #checkWhole(markerRows: Rows): void {
    const newest = Math.max(0, ...[...markerRows.values()].map((row) => decodeRow(row).revision));
    for (const { key, revision } of this.#log) {
      const row = markerRows.get(key.toString('latin1'));
      if (row === undefined || revision > newest || revision <= decodeRow(row).revision) continue;
      throw new SafetyError(`a feed's copy has revision ${newest}, but not that of ${key.toString()} at ${revision}`);
    }
  }

  /** From the first change of a key on, a feed must have received all of them. */
  #checkReceived({ received, isOrdered }: FeedCopy, upTo: number): void {
    for (const change of this.#log) {
      const revisions = received.get(change.key.toString('latin1')) ?? [];
      const [first = Infinity] = revisions;
      if (change.type === 'deleteRange' || change.revision < first || change.revision > upTo) continue;
      const count = revisions.filter((revision) => revision === change.revision).length;
      if (count === 0 || (isOrdered && count > 1)) {
        throw new SafetyError(
          `a feed received the change of ${change.key.toString()} at ${change.revision} ${count} times`,
        );
      }
    }
  }

  #replay(upTo: number): Rows {
    const rows: Rows = new Map();
    for (const change of this.#log) if (change.revision <= upTo) applyChange(rows, change);
    return rows;
  }

  async #archive(skerry: SkerryClient): Promise<void> {
    for await (const { changes, resolved } of skerry.history.changes({ after: this.#archivedUpTo })) {
      for (const change of changes) {
        const previous = Math.max(this.#archivedUpTo + 1, this.#log.at(-1)?.revision ?? 0);
        if (change.revision < previous) throw new SafetyError(`the log has ${change.revision} after ${previous}`);
        this.#log.push(change);
      }
      this.#archivedUpTo = resolved;
    }
  }

  /** With a short retention, this lets the stores trim the log during the run. */
  async #advanceHold(client: SimClient, skerry: SkerryClient): Promise<void> {
    for (;;) {
      await client.pause(2_000);
      await this.#attempt(
        client,
        skerry.history.hold({ id: holdId, ttlMs: holdTtlMsMax, keepAfter: this.#archivedUpTo }),
      );
    }
  }

  async #write(client: SimClient, skerry: SkerryClient): Promise<void> {
    const { prng } = client;
    await client.pause(prng.random() * 200);
    const keys = markers.filter(() => prng.chance(0.6));
    if (keys.length === 0) return;
    if (prng.chance(0.3)) await writeExpiring(skerry, prng);
    const write: MarkerWrite = { value: `write ${this.#writes.length}`, keys, above: this.#closed, revision: null };
    this.#writes.push(write);
    if (prng.chance(0.06)) this.#killSoon(client, (next, raw) => this.#write(next, raw));
    try {
      const mutations = keys.map((key) => ({ type: 'set', key, value: write.value }) as const);
      const result = await skerry.write({ mutations }, { timeoutMs: 10_000 });
      write.revision = result.ok ? result.revision : 0;
      this.#acknowledged = Math.max(this.#acknowledged, write.revision);
    } catch (error) {
      if (!(error instanceof SkerryError)) throw error;
      if (error.code !== 'UNDETERMINED') write.revision = 0;
    }
  }

  async #addInBurst(client: SimClient, skerry: SkerryClient): Promise<void> {
    await client.pause(client.prng.random() * 800);
    if (client.prng.chance(0.06)) this.#killSoon(client, (next, raw) => this.#addInBurst(next, raw));
    await this.#additions.addInBurst(skerry, client.prng);
  }

  /** Kills a coordinator between any two steps of its transaction, and starts a replacement. */
  #killSoon(client: SimClient, step: LaneStep): void {
    this.#around.clock.addTimer(client.prng.random() * 20, () => {
      if (!this.#lanes.delete(client)) return;
      this.#around.log(`${client.name} dies`);
      client.kill();
      if (!this.#isStopped) this.#startLane(step);
    });
  }

  async #takeSnapshot(client: SimClient, skerry: SkerryClient): Promise<void> {
    await client.pause(client.prng.random() * 500);
    const acknowledged = this.#acknowledged;
    const snapshot = await this.#attempt(client, skerry.history.openSnapshot(wholeKeyspace, {}));
    if (snapshot === null) return;
    const { revision } = snapshot;
    if (revision < acknowledged) throw new SafetyError(`a snapshot at ${revision} misses the write at ${acknowledged}`);
    this.#closed = Math.max(this.#closed, revision);
    const read = async (): Promise<void> => {
      const rows: Rows = new Map();
      const scan = { ...everything, limit: Infinity, pageSize: client.prng.int(2, 30), keysOnly: false };
      for await (const page of snapshot.pages(scan, {
        time: { timeoutMs: 5_000, endMs: Infinity },
        signal: undefined,
      })) {
        for (const { key, row } of page) rows.set(Buffer.from(key).toString('latin1'), Buffer.from(row));
        await client.pause(client.prng.random() * 50);
      }
      this.#snapshots.push({ revision, rows });
      this.#around.log(`${client.name} read ${rows.size} rows at ${revision}`);
    };
    await this.#attempt(client, read());
    void snapshot.close();
  }

  async #follow(client: SimClient, copy: FeedCopy): Promise<void> {
    const skerry = await client.connect();
    await client.pause(client.prng.random() * 5_000);
    for (;;) {
      const { signal } = new AbortController();
      const request = { selection: everything, after: copy.cursor, withSnapshot: true, timeoutMs: Infinity, signal };
      try {
        for await (const batch of skerry.history.openFeed({ ...request, isOrdered: copy.isOrdered }).batches()) {
          for (const change of batch.changes) {
            const name = change.key.toString('latin1');
            copy.isComplete ||= name.endsWith(lastKey);
            if (name.endsWith(lastKey)) continue;
            applyChange(copy.rows, change);
            if (batch.isInitial || change.type === 'deleteRange') continue;
            copy.received.set(name, [...(copy.received.get(name) ?? []), change.revision]);
          }
          copy.cursor = batch.cursor;
          if (copy.isOrdered && !batch.isInitial) {
            this.#copiedMarkers.push(new Map([...copy.rows].filter(([name]) => name.includes('marker'))));
          }
          if (!this.#isChecking && client.prng.chance(batch.isInitial ? 0.5 : 0.05)) break;
        }
      } catch (error) {
        const mayExpire = this.#plan.retainMs < catchUpMs;
        if (!(error instanceof SkerryError) || error.details['reason'] !== 'CURSOR_EXPIRED' || !mayExpire) throw error;
        this.#around.log(`${client.name} starts again from a snapshot`);
        Object.assign(copy, { rows: new Map(), received: new Map(), cursor: undefined });
      }
      await client.pause(client.prng.random() * 1_000);
    }
  }

  /** Returns null if the work fails in a way that the faults explain. */
  async #attempt<T>(client: SimClient, work: Promise<T>): Promise<T | null> {
    try {
      return await work;
    } catch (error) {
      if (!(error instanceof SkerryError) || !(isTransient(error) || error.details['reason'] === 'SNAPSHOT_LOST'))
        throw error;
      this.#around.log(`${client.name} ${error.code}`);
      return null;
    }
  }

  #startLane(step: LaneStep): void {
    const client = this.#newClient();
    this.#lanes.add(client);
    const run = async (): Promise<void> => {
      const skerry = await client.connect();
      while (!this.#isStopped) await step(client, skerry);
      await skerry.settled();
      skerry.close();
      this.#lanes.delete(client);
    };
    this.#guard(run());
  }

  #newClient(): SimClient {
    const number = firstNumber + ++this.#clients;
    return new SimClient(`historian-${number}`, number, this.#around, this.#prng.nextU32());
  }

  #guard(work: Promise<void>): void {
    work.catch((error: unknown) => this.#around.unexpected(error as Error));
  }
}

/** Sets or renews an entry that expires soon, so that some writes race with its removal. */
async function writeExpiring(skerry: SkerryClient, prng: Prng): Promise<void> {
  const entry = { key: `${prng.chance(0.5) ? 'a' : 'z'}-expiring-${prng.int(0, 5)}`, expireInMs: prng.int(50, 3_000) };
  const mutation = prng.chance(0.7) ? ({ type: 'set', value: 'v' } as const) : ({ type: 'touch' } as const);
  await skerry.write({ mutations: [{ ...entry, ...mutation }] }).catch((error: unknown) => {
    // The comparisons with the keyspace hold for either outcome.
    if (!(error instanceof SkerryError)) throw error;
  });
}

/** Reads the keyspace with shard copies, which involve neither the log nor read snapshots. */
async function readAll(skerry: KeyspaceClient): Promise<Rows> {
  const rows: Rows = new Map();
  let startKey = noKey;
  do {
    const page = await skerry.copyPage({ startKey, endKey: noKey, view: 0, sha256: noKey }, { timeoutMs: 60_000 });
    const content = page.content ?? noKey;
    for (let at = 0; at < content.length;) {
      const rowAt = at + 9 + content.readUInt32BE(at + 1);
      const end = rowAt + content.readUInt32BE(at + 5);
      rows.set(content.toString('latin1', at + 9, rowAt), content.subarray(rowAt, end));
      at = end;
    }
    startKey = page.nextKey;
  } while (startKey.length > 0);
  return rows;
}

function applyChange(rows: Rows, change: LoggedChange): void {
  const name = change.key.toString('latin1');
  if (change.type === 'set') rows.set(name, change.row);
  else if (change.type === 'delete') rows.delete(name);
  else
    for (const key of rows.keys()) if (inRange(Buffer.from(key, 'latin1'), change.key, change.endKey)) rows.delete(key);
}

function findDifference(one: Rows, other: Rows): string | null {
  const describe = (row?: Buffer): string => (row === undefined ? 'nothing' : `revision ${decodeRow(row).revision}`);
  for (const key of new Set([...one.keys(), ...other.keys()])) {
    const [ours, theirs] = [one.get(key), other.get(key)];
    if (ours === undefined || theirs?.equals(ours) !== true)
      return `${JSON.stringify(key)} has ${describe(ours)} and ${describe(theirs)}`;
  }
  return null;
}

function expectSame(one: Rows, other: Rows, what: string): void {
  const difference = findDifference(one, other);
  if (difference !== null) throw new SafetyError(`${what} differ: ${difference}`);
}
