import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { sessionIdFor } from '../../../src/access/session_owner.js';
import { toHashedSession, toReservedSession } from '../../../src/migration/access/name_sessions.js';
import { must } from '../../../src/base/assert.js';
import { SessionRecord } from '../../../src/gen/skerry/v1/kv.js';
import { toMapKey } from '../../../src/model/encoded_key.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { SessionQuota } from '../../../store/kv/session_quota.js';
import {
  sessionDiskShare,
  sessionKeyWatermarksMax,
  sessionSequencesMax,
  shardSessionsMax,
} from '../../../store/limits.js';
import { presentRules } from '../../../store/shard/apply_rules.js';
import type { ShardSpan, WriteKeys } from '../../../store/shard/key_watermarks.js';
import { encodeSessionRecord } from '../../../store/shard/replica_records.js';
import type { ArchiveReader, ArchiveWriter } from '../../../store/shard/session_archive.js';
import { mergeSessions } from '../../../store/shard/session_merge.js';
import { emptyRecord } from '../../../store/shard/session_record.js';
import { SessionTable, type SessionWrite } from '../../../store/shard/session_table.js';
import { ShardKeys } from '../../../store/shard/shard_keys.js';
import { ShardWrite } from '../../../store/shard/shard_write.js';
import { testShard } from '../support/machine_driver.js';
import { judge, rulesOf } from '../support/old_rules.js';
import { first, recent, retry, took } from '../support/session_writes.js';

/** The first cluster version with archives. */
const version = 13;
const limits = { sessions: 4, sequences: 1_000 };
const keyCount = sessionKeyWatermarksMax + 8;
const noKey = Buffer.alloc(0);
const allKeys = { startKey: noKey, endKey: noKey };

function keysOf(key: number): WriteKeys {
  return { encodedSpans: () => [{ startKey: Buffer.of(key), endKey: Buffer.of(key, 0) }] };
}

function spanOf(start: number, end: number): ShardSpan {
  return { startKey: start === 0 ? noKey : Buffer.of(start), endKey: end === keyCount ? noKey : Buffer.of(end) };
}

/** The archived sessions in the engine of one store. */
class Copies implements ArchiveReader {
  readonly rows = new Map<string, Buffer>();

  read(key: Buffer): Buffer | null {
    return this.rows.get(toMapKey(key)) ?? null;
  }

  /** Returns a reader that allows only what a table declares for a write. */
  declare(table: SessionTable, { sessionId, sequence }: SessionWrite): ArchiveReader {
    const keys: Buffer[] = [];
    table.addKeysToRead(sessionId, sequence, keys);
    return {
      read: (key) => {
        assert(
          keys.some((one) => one.equals(key)),
          'the key was declared',
        );
        return this.read(key);
      },
    };
  }

  writerAt(index: number, strides: ArchiveWriter['strides'] = []): ArchiveWriter {
    const put = (key: Buffer, value: Buffer): unknown => this.rows.set(toMapKey(key), value);
    return { replicaId: 1, shardId: 1, index, strides, read: (key) => this.read(key), put };
  }

  clone(): Copies {
    const clone = new Copies();
    for (const [key, value] of this.rows) clone.rows.set(key, value);
    return clone;
  }
}

function countBytes(table: SessionTable): number {
  return table.archives.reduce((sum, { summary }) => sum + summary.bytes, 0);
}

/** Two replicas of a shard. One restarts from its stored rows before every command. */
class Shard {
  readonly start: number;
  end: number;
  table = new SessionTable(limits);
  #rows = new Map<number, Buffer>();

  constructor(start: number, end: number, table: SessionTable) {
    this.start = start;
    this.end = end;
    this.replace(table);
  }

  replace(table: SessionTable): void {
    this.#rows = encodeRows(table);
    this.table = table;
    this.table = this.restart();
  }

  restart(): SessionTable {
    const rows = [...this.#rows].map(([rowId, row]) => [rowId, SessionRecord.decode(row)] as const);
    const header = SessionRecord.decode(encodeSessionRecord({ ...emptyRecord, ...this.table.forgottenIds() }));
    return SessionTable.load(rows.reverse(), header, limits);
  }

  apply(copies: Copies, command: (table: SessionTable, copies: Copies) => void): void {
    const restarted = this.restart();
    command(restarted, copies.clone());
    command(this.table, copies);
    for (const [rowId, row] of this.table.takeChanges()) {
      if (row === null) this.#rows.delete(rowId);
      else this.#rows.set(rowId, encodeSessionRecord(row));
    }
    assert.deepEqual(this.#rows, encodeRows(restarted), 'both replicas store the same rows');
  }
}

function encodeRows(table: SessionTable): Map<number, Buffer> {
  return new Map([...table.rows()].map(([rowId, row]) => [rowId, encodeSessionRecord(row)]));
}

interface Write {
  readonly sessionId: number;
  readonly sequence: number;
  readonly key: number;
  /** The log index at which it was first sent. */
  readonly sentAt: number;
  outcome: 'none' | 'refused' | number;
  isAnswered: boolean;
}

/** Shards with tiny tables, beside a list of writes that forgets nothing. All shards count one log index. */
class Model {
  readonly writes: Write[] = [];
  readonly shards = [new Shard(0, keyCount, new SessionTable(limits))];
  readonly copies = new Copies();
  readonly digestsSeenAt = new Map<string, number>();
  index = 10;
  expiredUpTo = 0;
  rules = presentRules;

  shardOf(key: number): Shard {
    return must(
      this.shards.findLast(({ start }) => start <= key),
      'a shard',
    );
  }

  deliver(write: Write, isApplied: boolean): void {
    const { sessionId, sequence, key } = write;
    const shard = this.shardOf(key);
    const open = this.writes.filter(
      (one) => one.sessionId === sessionId && !one.isAnswered && this.shardOf(one.key) === shard,
    );
    const command = first(sessionId, sequence, Math.min(...open.map((one) => one.sequence)));
    const index = ++this.index;
    write.outcome = isApplied ? index : 'refused';
    shard.apply(this.copies, (table, copies) => {
      const outcome = isApplied ? { revision: index, findings: [] } : null;
      table.record(command, index, outcome, this.rules, copies.declare(table, command));
      if (this.rules.evictSession !== null) return;
      const reason = { sequence, failedChecks: Buffer.of(key + 1), mutation: 0, isOverflow: false, isFence: false };
      if (!isApplied) table.keepRejection(sessionId, reason);
      table.archive(table.listSurplus(), spanOf(shard.start, shard.end), copies.writerAt(index));
    });
  }

  expire(lastIndex: number): void {
    this.expiredUpTo = Math.max(this.expiredUpTo, lastIndex);
    for (const shard of this.shards) shard.apply(this.copies, (table) => table.expire(lastIndex, this.rules));
  }

  /** Expires the archives that have existed in any shard since an index, as far as `isNamed` picks them. */
  expireDigests(lastIndex: number, isNamed: () => boolean): void {
    this.expiredUpTo = Math.max(this.expiredUpTo, lastIndex);
    const old = [...this.digestsSeenAt].filter(([, index]) => index <= lastIndex && isNamed());
    const digests = old.map(([hex]) => Buffer.from(hex, 'hex'));
    for (const shard of this.shards) shard.apply(this.copies, (table) => table.expire(0, this.rules, digests));
  }

  noteDigests(): void {
    for (const { digestName } of this.shards.flatMap(({ table }) => table.archives))
      if (!this.digestsSeenAt.has(digestName)) this.digestsSeenAt.set(digestName, this.index);
  }

  /** Splits at a key, or merges if the key is a boundary. */
  toggleBoundary(key: number, isSourceLeft: boolean): void {
    const at = this.shards.findLastIndex(({ start }) => start < key);
    const left = must(this.shards[at], 'a shard');
    if (left.end !== key) {
      this.shards.splice(at + 1, 0, new Shard(key, left.end, left.table.copyFor(++this.index, this.rules)));
      left.end = key;
      // The split has closed the open archive.
      left.replace(left.table);
      return;
    }
    const right = must(this.shards.splice(at + 1, 1)[0], 'its neighbour');
    const [target, source] = isSourceLeft ? [right.table, left.table] : [left.table, right.table];
    left.end = right.end;
    const boundary = { key: Buffer.of(key), isSourceLeft, span: spanOf(left.start, left.end) };
    const writer = this.copies.writerAt(++this.index, null);
    left.replace(this.rules.mergeSessions(target, source, this.index, boundary, writer));
  }

  /** Checks the verdicts on further attempts. With `isExact`, no eviction may have affected the write. */
  check(write: Write, isExact: boolean, table: SessionTable): void {
    const { sessionId, sequence, key, outcome } = write;
    const isRecent = write.sentAt > this.expiredUpTo;
    const attempt = (isRecent ? recent : retry)(sessionId, sequence);
    const stored = this.copies.declare(table, attempt);
    const verdict = judge(table, attempt, keysOf(key), stored);
    assert.notEqual(verdict, outcome === 'none' ? 'duplicate' : 'apply', 'INV-44');
    if (verdict === 'duplicate') assert.equal(table.toAppliedWrite(attempt, stored).revision, outcome);
    if (!isExact || !isRecent) return;
    if (outcome !== 'none') assert.notEqual(judge(table, first(sessionId, sequence), keysOf(key), stored), 'apply');
    if (write.isAnswered) return;
    assert.equal(verdict, outcome === 'none' ? 'apply' : outcome === 'refused' ? 'refused' : 'duplicate');
    if (outcome === 'refused')
      assert.deepEqual([...(table.findRejection(attempt, stored)?.failedChecks ?? [])], [key + 1]);
  }
}

function playSeed(seed: number): void {
  const runtime = new VirtualRuntime(new VirtualClock(), seed);
  const draw = (count: number): number => Math.floor(runtime.random() * count);
  const model = new Model();
  const activationStep = seed % 3 === 0 ? 40 : 0;
  const evictable = new Set<number>();
  // Users 1 and 1,023 share a tag.
  const toSessionId = (client: number): number =>
    client % 5 === 0
      ? toHashedSession(toReservedSession(client, 'late'), 'late')
      : sessionIdFor(client, [1, 1_023, 2][client % 3] ?? 0);
  const keysUsed = seed % 2 === 0 ? 4 : keyCount;
  for (let step = 0; step < 160; step++) {
    model.rules = rulesOf(step < activationStep ? version - 1 : version);
    const choice = draw(20);
    if (choice < 4) model.toggleBoundary(1 + draw(keysUsed - 1), draw(2) === 0);
    else if (choice === 4) model.expire(model.index - 30 - draw(60));
    else if (choice === 5 && seed > 12) model.expireDigests(model.index - 5 - draw(30), () => draw(2) === 0);
    else {
      const client = 1 + (draw(2) === 0 ? draw(6) : Math.floor(step / 2) + draw(4));
      const sessionId = toSessionId(client);
      const sequence = 1 + model.writes.filter((write) => write.sessionId === sessionId).length;
      const write: Write = {
        sessionId,
        sequence,
        key: draw(keysUsed),
        sentAt: model.index,
        outcome: 'none',
        isAnswered: false,
      };
      model.writes.push(write);
      if (step < activationStep) evictable.add(client);
      const delivered = draw(4) > 0 ? write : model.writes.find((one) => one.outcome === 'none' && draw(3) === 0);
      if (delivered !== undefined) model.deliver(delivered, draw(4) > 0);
      for (const one of model.writes) one.isAnswered ||= one.outcome !== 'none' && draw(8) === 0;
    }
    model.noteDigests();
    // An eviction puts the lower ids of its tag in doubt.
    const lastEvictable = Math.max(0, ...evictable);
    const exactIds = new Set(Array.from({ length: 100 }, (_, at) => toSessionId(lastEvictable + 1 + at)));
    for (const write of model.writes) model.check(write, exactIds.has(write.sessionId), model.shardOf(write.key).table);
  }
}

t.test(
  'no crowd, split, merge, restart or upgrade repeats a write, or loses the outcome of a recent one',
  async (t) => {
    for (let seed = 1; seed <= 16; seed++) t.doesNotThrow(() => playSeed(seed), `seed ${seed}`);
  },
);

t.test('any number of merges in a row keeps the watermark of each former shard', async (t) => {
  for (const isFromLeft of [true, false]) {
    const model = new Model();
    const keys = Array.from({ length: keyCount }, (_, key) => key);
    for (const key of keys.slice(1)) model.toggleBoundary(key, false);
    for (const key of [...keys, ...keys]) {
      const sequence = model.writes.length + 1;
      const write: Write = { sessionId: 7, sequence, key, sentAt: 1, outcome: 'none', isAnswered: false };
      model.writes.push(write);
      model.deliver(write, true);
      write.isAnswered = sequence <= keyCount;
    }
    for (const key of isFromLeft ? keys.slice(1) : keys.slice(1).reverse()) model.toggleBoundary(key, isFromLeft);
    t.equal(model.shards.length, 1);
    t.doesNotThrow(() => model.writes.forEach((write) => model.check(write, true, model.shardOf(0).table)));
  }
});

t.test('the full windows of three shards survive their merges', async (t) => {
  const windows = [0, 1, 2].map((key) => {
    const table = new SessionTable();
    const oldest = 1 + key * sessionSequencesMax;
    for (let offset = 1; offset < sessionSequencesMax; offset++)
      table.record(first(7, oldest + offset, oldest), 10, took);
    return table;
  });
  const copies = new Copies();
  const merged = windows.reduce((target, source, key) => {
    const boundary = { key: Buffer.of(key), isSourceLeft: false, span: spanOf(0, key + 1) };
    return mergeSessions(target, source, 20, boundary, copies.writerAt(20, null));
  });
  for (const key of [0, 1, 2]) {
    const verdicts = [1, 2].map((at) =>
      merged.deduplicate(recent(7, key * sessionSequencesMax + at), keysOf(key), copies),
    );
    t.strictSame(verdicts, ['apply', 'duplicate']);
  }
});

/** Users 1 and 1,023 share a tag, and take turns in it. */
const strides = [{ firstId: 1, stride: 2 }];

/** A table with the default limits, and its log. */
class BusyShard {
  readonly table = new SessionTable();
  readonly copies = new Copies();
  readonly #strides: typeof strides;
  index = 10;

  constructor(own: typeof strides = []) {
    this.#strides = own;
  }

  write(write: SessionWrite): void {
    const { table, copies } = this;
    table.record(write, ++this.index, { revision: 1.8e15 + this.index, findings: [] }, presentRules, copies);
    table.archive(table.listSurplus(), allKeys, copies.writerAt(this.index, this.#strides));
  }

  judge(write: SessionWrite): string {
    return this.table.deduplicate(write, undefined, this.copies);
  }
}

t.test('a short-lived client takes few bytes, and none after its expiry', async (t) => {
  const shard = new BusyShard();
  for (let id = 1; id <= 5 * shardSessionsMax; id++) shard.write(first(sessionIdFor(id, 1), 1, 1));
  const { table } = shard;
  t.ok(countBytes(table) <= 60 * shard.copies.rows.size);
  t.equal(shard.judge(recent(sessionIdFor(1, 1), 1)), 'duplicate');
  const merged = mergeSessions(table, table.copyFor(5), shard.index, { key: Buffer.of(1), isSourceLeft: false });
  t.equal(countBytes(merged), countBytes(table), 'a split and a merge add no copies');
  table.expire(shard.index);
  t.strictSame([[...table.rows()], table.oldestUse], [[], null]);
});

t.test('more busy clients than the table holds leave one copy each, and are charged for that', async (t) => {
  const shard = new BusyShard();
  const clients = 2 * shardSessionsMax;
  for (let sequence = 1; sequence <= 10; sequence++)
    for (let id = 1; id <= clients; id++) shard.write(first(sessionIdFor(id, 1), sequence, sequence));
  const { rows } = shard.copies;
  const bytes = [...rows].reduce((sum, [key, value]) => sum + key.length + value.length, 0);
  t.strictSame([rows.size, countBytes(shard.table)], [clients, bytes]);
});

t.test('an archive that keeps growing is closed by age, and then expires', async (t) => {
  const shard = new BusyShard();
  let id = 1;
  const counts = [1, 2, 3, 4].map(() => {
    const { index } = shard;
    for (const end = id + 2 * shardSessionsMax; id < end; id++) shard.write(first(sessionIdFor(id, 1), 1, 1));
    shard.table.expire(index);
    return shard.table.archives.length;
  });
  t.ok(Math.max(...counts) <= 2, counts.join());
  t.equal(shard.judge(retry(sessionIdFor(1, 1), 1)), 'expired');
});

t.test('the entries of a leader with an older cluster version lose no session beside archives', async (t) => {
  const shard = new BusyShard();
  const { table, copies } = shard;
  for (let id = 1; id <= 2 * shardSessionsMax; id++) shard.write(first(sessionIdFor(id, 1), 1, 1));
  for (let id = 1; id <= shardSessionsMax; id++)
    table.record(first(sessionIdFor(1e6 + id, 1), 1), ++shard.index, took, rulesOf(10));
  t.strictSame(table.forgottenIds().droppedUpTo, []);
  const target = new SessionTable();
  target.record(first(sessionIdFor(1, 1), 2), 10, took, rulesOf(10));
  const merged = rulesOf(10).mergeSessions(target, table, 20, { key: Buffer.of(1), isSourceLeft: false });
  merged.expire(10);
  const verdicts = [1, 2].map((sequence) =>
    merged.deduplicate(recent(sessionIdFor(1, 1), sequence), undefined, copies),
  );
  t.strictSame(verdicts, ['duplicate', 'duplicate']);
});

t.test('a summary counts a bounded number of users, and finds a greedy one among many', async (t) => {
  const shard = new BusyShard();
  for (let id = 1; id <= 3 * shardSessionsMax; id++) {
    const name = id > shardSessionsMax && id % 2 === 0 ? 'greedy' : `user-${id}`;
    shard.write(first(toHashedSession(toReservedSession(id, name), name), 1, 1));
  }
  const { owners, bytes } = must(shard.table.archives[0], 'an archive').summary;
  t.ok(owners.length <= 1_024 && (owners[0]?.bytes ?? 0) > bytes / 5);
});

t.test('an old retry stays safe while its session is archived and older sessions expire', async (t) => {
  const shard = new BusyShard();
  const [old, gone] = [sessionIdFor(1, 1), sessionIdFor(2, 1)];
  for (const write of [first(old, 1, 1), first(gone, 1, 1), first(old, 2, 2)]) shard.write(write);
  shard.table.expire(shard.index - 1);
  for (let id = 3; id <= shardSessionsMax + 3; id++) shard.write(first(sessionIdFor(id, 1), 1, 1));
  t.strictSame([shard.table.isActive(old), shard.judge(retry(old, 3))], [false, 'apply']);
  shard.write(first(old, 4, 3));
  t.equal(shard.judge(retry(old, 3)), 'apply');
});

t.test('the expiry of a hashed session affects no user with the same tag', async (t) => {
  const shard = new BusyShard();
  const hashed = toHashedSession(toReservedSession(1, 'late'), 'late');
  shard.write(first(hashed, 1));
  shard.table.expire(shard.index);
  t.strictSame(
    [hashed, 1_024 + (hashed % 1_024)].map((id) => shard.table.deduplicate(retry(id, 1))),
    ['expired', 'apply'],
  );
});

/** The quota of a store that has these tables. Its disk is so small that they use it up exactly. */
class FullQuota {
  readonly quota: SessionQuota;
  bytesMax = 1;

  constructor(tables: readonly SessionTable[], copies = new Copies(), sessionEras: typeof strides = []) {
    this.quota = new SessionQuota({
      runtime: { nowMs: () => 0 },
      diskBytes: () => this.bytesMax / sessionDiskShare,
      replicas: {
        engine: { getMany: (keys) => Promise.resolve(keys.map((key) => copies.read(key))) },
        machines: () => tables.map((sessions) => ({ state: { sessions } })),
      },
      access: { sessionEras },
      fatal: assert.ifError,
    });
    this.bytesMax = this.quota.recount();
    this.quota.recount();
  }

  /** Returns the kind of the error, if there is one. */
  check(table: SessionTable, write: SessionWrite): string {
    const error = this.quota.check(table, new ShardWrite({ ...write, mutations: [] }, new ShardKeys(testShard())));
    return error?.detail?.$case ?? 'admitted';
  }

  isAdmitted(table: SessionTable, sessionId: number): boolean {
    return this.check(table, first(sessionId, 1)) === 'admitted';
  }
}

t.test('at the quota, only the new sessions of the user above its share are rejected', async (t) => {
  const shard = new BusyShard(strides);
  const [modest, greedy] = [
    (id: number): number => sessionIdFor(2 * id, 1),
    (id: number): number => sessionIdFor(2 * id + 1, 1_023),
  ];
  const id = 2 * shardSessionsMax;
  shard.write(first(modest(1), 1));
  for (let at = 2; at < id; at++) shard.write(first(greedy(at), 1));
  const full = new FullQuota([shard.table], shard.copies, strides);
  const check = (write: SessionWrite): string => full.check(shard.table, write);
  const writes = [first(modest(id), 1), first(greedy(id - 1), 2), recent(greedy(id), 1), first(greedy(id), 1)];
  t.strictSame(writes.map(check), ['admitted', 'admitted', 'admitted', 'failedPrecondition']);
  full.bytesMax++;
  t.equal(check(first(greedy(id), 1)), 'admitted', 'one user can use up the quota');
  full.bytesMax /= 2;
  const retries = [recent(greedy(2), 1), recent(greedy(2), 2), recent(greedy(id), 1)];
  t.strictSame(retries.map(check), ['serverIsBusy', 'serverIsBusy', 'failedPrecondition']);
  await setImmediate();
  t.strictSame(retries.map(check), ['admitted', 'failedPrecondition', 'failedPrecondition'], 'retries are bounded too');
  shard.table.expire(shard.index);
  t.strictSame([full.quota.recount(), check(first(greedy(id), 1))], [0, 'admitted']);
});

t.test('many users with few sessions do not get a modest user rejected beside a greedy one', async (t) => {
  const shard = new BusyShard();
  const [greedy, modest] = [1, 2];
  for (let user = 3; user < 500; user++) shard.write(first(sessionIdFor(1, user), 1));
  for (let id = 1; id <= 100; id++) shard.write(first(sessionIdFor(id, modest), 1));
  for (let id = 1; id <= 3 * shardSessionsMax; id++) shard.write(first(sessionIdFor(id, greedy), 1));
  const full = new FullQuota([shard.table]);
  t.strictSame(
    [greedy, modest].map((user) => full.isAdmitted(shard.table, sessionIdFor(1e6, user))),
    [false, true],
  );
});

t.test('at the quota, a shard with few sessions accepts new ones, but archives no more', async (t) => {
  const [busy, quiet] = [new BusyShard(), new BusyShard()];
  for (let id = 1; id <= 2 * shardSessionsMax; id++) busy.write(first(sessionIdFor(id, 0), 1));
  const full = new FullQuota([busy.table, quiet.table]);
  const counts = [busy, quiet].map((shard) => {
    let count = 0;
    while (count < 2 * shardSessionsMax && full.isAdmitted(shard.table, sessionIdFor(1e6 + count, 0)))
      shard.write(first(sessionIdFor(1e6 + count++, 0), 1));
    return count;
  });
  t.strictSame([counts, quiet.table.archives], [[0, 0.75 * shardSessionsMax], []]);
});

t.test('the parts of a split share their archives after a restart too', async (t) => {
  const shard = new BusyShard();
  for (let id = 1; id <= 2 * shardSessionsMax; id++) shard.write(first(sessionIdFor(id, 1), 1));
  const tables = [shard.table, shard.table.copyFor(5), shard.table.copyFor(5)];
  const full = new FullQuota(tables);
  for (const [at, table] of tables.entries()) {
    const stored = [...encodeRows(table)].map(([rowId, row]) => [rowId, SessionRecord.decode(row)] as const);
    tables[at] = SessionTable.load(stored, table.forgottenIds());
  }
  t.strictSame([full.bytesMax, full.quota.recount()], [countBytes(shard.table), countBytes(shard.table)]);
  for (const table of tables)
    t.strictSame(
      [table.takeChanges(), table.deduplicate(recent(sessionIdFor(1, 1), 1), undefined, shard.copies)],
      [[], 'duplicate'],
    );
});
