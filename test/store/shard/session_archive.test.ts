import assert from 'node:assert/strict';
import t from 'tap';
import { sessionIdFor, toHashedSession } from '../../../src/access/session_owner.js';
import { must } from '../../../src/base/assert.js';
import { MemoryAccount } from '../../../src/base/memory_account.js';
import { SessionRecord } from '../../../src/gen/skerry/v1/kv.js';
import { sessionArchiveVersion as version } from '../../../src/model/cluster_version.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { SessionQuota } from '../../../store/kv/session_quota.js';
import { sessionKeyWatermarksMax, sessionSequencesMax, shardSessionsMax } from '../../../store/limits.js';
import type { ShardSpan, WriteKeys } from '../../../store/shard/key_watermarks.js';
import { encodeSessionRecord } from '../../../store/shard/replica_records.js';
import { mergeSessions } from '../../../store/shard/session_merge.js';
import { emptyRecord, SessionTable, type SessionWrite } from '../../../store/shard/session_table.js';
import { ShardKeys } from '../../../store/shard/shard_keys.js';
import { ShardWrite } from '../../../store/shard/shard_write.js';
import { testShard } from '../support/machine_driver.js';
import { first, recent, retry, took } from '../support/session_writes.js';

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

function countCopies(table: SessionTable): number {
  return table.archives.reduce((sum, { count }) => sum + count, 0);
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

  apply(command: (table: SessionTable) => void): void {
    const restarted = this.restart();
    for (const table of [restarted, this.table]) command(table);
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
  index = 10;
  expiredUpTo = 0;
  clusterVersion: number = version;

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
    shard.apply((table) => {
      table.record(command, index, isApplied ? { revision: index, findings: [] } : null, this.clusterVersion);
      if (this.clusterVersion < version) return;
      const reason = { sequence, failedChecks: Buffer.of(key + 1), mutation: 0, isOverflow: false, isFence: false };
      if (!isApplied) table.keepRejection(sessionId, reason);
      table.archiveSurplus(spanOf(shard.start, shard.end), index);
    });
  }

  expire(lastIndex: number): void {
    this.expiredUpTo = Math.max(this.expiredUpTo, lastIndex);
    for (const shard of this.shards) shard.apply((table) => table.expire(lastIndex, this.clusterVersion));
  }

  /** Splits at a key, or merges if the key is a boundary. */
  toggleBoundary(key: number, isSourceLeft: boolean): void {
    const at = this.shards.findLastIndex(({ start }) => start < key);
    const left = must(this.shards[at], 'a shard');
    if (left.end !== key) {
      this.shards.splice(at + 1, 0, new Shard(key, left.end, left.table.copyFor(++this.index, this.clusterVersion)));
      left.end = key;
      return;
    }
    const right = must(this.shards.splice(at + 1, 1)[0], 'its neighbour');
    const [target, source] = isSourceLeft ? [right.table, left.table] : [left.table, right.table];
    left.end = right.end;
    const boundary = { key: Buffer.of(key), isSourceLeft, span: spanOf(left.start, left.end) };
    left.replace(mergeSessions(target, source, ++this.index, boundary, this.clusterVersion));
  }

  /** Checks the verdicts on further attempts. With `isExact`, no eviction may have affected the write. */
  check(write: Write, isExact: boolean, table: SessionTable): void {
    const { sessionId, sequence, key, outcome } = write;
    const isRecent = write.sentAt > this.expiredUpTo;
    const attempt = (isRecent ? recent : retry)(sessionId, sequence);
    const verdict = table.deduplicate(attempt, keysOf(key));
    assert.notEqual(verdict, outcome === 'none' ? 'duplicate' : 'apply', 'INV-44');
    if (verdict === 'duplicate') assert.equal(table.toAppliedWrite(attempt).revision, outcome);
    if (!isExact || !isRecent) return;
    if (outcome !== 'none') assert.notEqual(table.deduplicate(first(sessionId, sequence), keysOf(key)), 'apply');
    if (write.isAnswered) return;
    assert.equal(verdict, outcome === 'none' ? 'apply' : outcome === 'refused' ? 'refused' : 'duplicate');
    if (outcome === 'refused') assert.deepEqual([...(table.findRejection(attempt)?.failedChecks ?? [])], [key + 1]);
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
      ? toHashedSession(sessionIdFor(client, 0, 'late'), 'late')
      : sessionIdFor(client, [1, 1_023, 2][client % 3] ?? 0);
  const keysUsed = seed % 2 === 0 ? 4 : keyCount;
  for (let step = 0; step < 160; step++) {
    model.clusterVersion = step < activationStep ? version - 1 : version;
    const choice = draw(20);
    if (choice < 4) model.toggleBoundary(1 + draw(keysUsed - 1), draw(2) === 0);
    else if (choice === 4) model.expire(model.index - 30 - draw(60));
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
    // An eviction puts the lower ids of its tag in doubt.
    const lastEvictable = Math.max(0, ...evictable);
    const exactIds = new Set(Array.from({ length: 100 }, (_, at) => toSessionId(lastEvictable + 1 + at)));
    for (const write of model.writes) model.check(write, exactIds.has(write.sessionId), model.shardOf(write.key).table);
  }
}

t.test(
  'no crowd, split, merge, restart or upgrade repeats a write, or loses the outcome of a recent one',
  async (t) => {
    for (let seed = 1; seed <= 12; seed++) t.doesNotThrow(() => playSeed(seed), `seed ${seed}`);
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
      table.record(first(7, oldest + offset, oldest), 10, took, version);
    return table;
  });
  const merged = windows.reduce((target, source, key) => {
    const boundary = { key: Buffer.of(key), isSourceLeft: false, span: spanOf(0, key + 1) };
    return mergeSessions(target, source, 20, boundary, version);
  });
  for (const key of [0, 1, 2]) {
    const verdicts = [1, 2].map((at) => merged.deduplicate(recent(7, key * sessionSequencesMax + at), keysOf(key)));
    t.strictSame(verdicts, ['apply', 'duplicate']);
  }
});

/** A table with the default limits, and its log. */
class BusyShard {
  readonly table = new SessionTable();
  index = 10;

  write(write: SessionWrite): void {
    this.table.record(write, ++this.index, { revision: 1.8e15 + this.index, findings: [] }, version);
    this.table.archiveSurplus(allKeys, this.index);
  }
}

t.test('a short-lived client takes few bytes, and none after its expiry', async (t) => {
  const shard = new BusyShard();
  for (let id = 1; id <= 5 * shardSessionsMax; id++) shard.write(first(sessionIdFor(id, 1), 1, 1));
  const { table } = shard;
  t.ok(table.archives.reduce((sum, { bytes }) => sum + bytes, 0) <= 32 * countCopies(table));
  t.equal(table.deduplicate(recent(sessionIdFor(1, 1), 1)), 'duplicate');
  const merged = mergeSessions(
    table,
    table.copyFor(5, version),
    shard.index,
    { key: Buffer.of(1), isSourceLeft: false },
    version,
  );
  t.equal(countCopies(merged), countCopies(table), 'a split and a merge add no copies');
  table.expire(shard.index, version);
  t.strictSame([[...table.rows()], table.oldestUse], [[], null]);
});

t.test('more busy clients than the table holds leave few copies each', async (t) => {
  const shard = new BusyShard();
  const clients = 2 * shardSessionsMax;
  for (let sequence = 1; sequence <= 10; sequence++)
    for (let id = 1; id <= clients; id++) shard.write(first(sessionIdFor(id, 1), sequence, sequence));
  t.ok(countCopies(shard.table) <= 2 * clients, `${countCopies(shard.table)} copies`);
});

t.test('an old retry stays safe while its session is archived and older sessions expire', async (t) => {
  const shard = new BusyShard();
  const [old, gone] = [sessionIdFor(1, 1), sessionIdFor(2, 1)];
  for (const write of [first(old, 1, 1), first(gone, 1, 1), first(old, 2, 2)]) shard.write(write);
  shard.table.expire(shard.index - 1, version);
  for (let id = 3; id <= shardSessionsMax + 3; id++) shard.write(first(sessionIdFor(id, 1), 1, 1));
  t.strictSame([shard.table.isActive(old), shard.table.deduplicate(retry(old, 3))], [false, 'apply']);
  shard.write(first(old, 4, 3));
  t.equal(shard.table.deduplicate(retry(old, 3)), 'apply');
});

t.test('the expiry of a hashed session affects no user with the same tag', async (t) => {
  const shard = new BusyShard();
  const hashed = toHashedSession(sessionIdFor(1, 0, 'late'), 'late');
  shard.write(first(hashed, 1));
  shard.table.expire(shard.index, version);
  t.strictSame(
    [hashed, 1_024 + (hashed % 1_024)].map((id) => shard.table.deduplicate(retry(id, 1))),
    ['expired', 'apply'],
  );
});

t.test('at the quota, only the new sessions of the user above its share are rejected', async (t) => {
  const shard = new BusyShard();
  const account = new MemoryAccount({ bytesMax: 64 * 1024 });
  let nowMs = 0;
  const quota = new SessionQuota({
    runtime: { nowMs: () => (nowMs += 1) },
    account,
    replicas: { machines: () => [{ state: { sessions: shard.table } }] },
    access: { sessionEras: [{ firstId: 1, stride: 2, usersBefore: 0 }] },
  });
  const isAdmitted = (write: SessionWrite): boolean =>
    quota.check(shard.table, new ShardWrite({ ...write, mutations: [] }, new ShardKeys(testShard()))) === null;
  // The two users share a tag.
  const [modest, greedy] = [
    (id: number): number => sessionIdFor(2 * id, 1),
    (id: number): number => sessionIdFor(2 * id + 1, 1_023),
  ];
  shard.write(first(modest(1), 1));
  let id = 2;
  for (; isAdmitted(first(greedy(id), 1)) && id < 10 * shardSessionsMax; id++) shard.write(first(greedy(id), 1));
  t.ok(account.bytes >= account.bytesMax && account.bytes < 2 * account.bytesMax, 'one user can fill the account');
  account.bytesMax = account.bytes;
  const writes = [first(modest(id), 1), first(greedy(id - 1), 2), recent(greedy(id), 1), first(greedy(id), 1)];
  t.strictSame(writes.map(isAdmitted), [true, true, true, false]);
  account.bytesMax /= 2;
  t.strictSame([recent(greedy(2), 1), recent(greedy(id), 1)].map(isAdmitted), [true, false], 'retries are bounded too');
  shard.table.expire(shard.index, version);
  quota.recount();
  t.strictSame([account.bytes, isAdmitted(first(greedy(id), 1))], [0, true]);
});

/** The quota of a store that has these tables. Its account is full at the bytes that it has counted first. */
function fillQuota(tables: SessionTable[]): {
  readonly account: MemoryAccount;
  readonly quota: SessionQuota;
  readonly isAdmitted: (table: SessionTable, sessionId: number) => boolean;
} {
  const account = new MemoryAccount({ bytesMax: 1 });
  const replicas = { machines: () => tables.map((sessions) => ({ state: { sessions } })) };
  const quota = new SessionQuota({ runtime: { nowMs: () => 0 }, account, replicas, access: { sessionEras: [] } });
  quota.recount();
  account.bytesMax = account.bytes;
  quota.recount();
  const isAdmitted = (table: SessionTable, sessionId: number): boolean =>
    quota.check(table, new ShardWrite({ ...first(sessionId, 1), mutations: [] }, new ShardKeys(testShard()))) === null;
  return { account, quota, isAdmitted };
}

t.test('many users with few sessions do not get a modest user rejected beside a greedy one', async (t) => {
  const shard = new BusyShard();
  const [greedy, modest] = [1, 2];
  for (let user = 3; user < 500; user++) shard.write(first(sessionIdFor(1, user), 1));
  for (let id = 1; id <= 100; id++) shard.write(first(sessionIdFor(id, modest), 1));
  for (let id = 1; id <= 3 * shardSessionsMax; id++) shard.write(first(sessionIdFor(id, greedy), 1));
  const { isAdmitted } = fillQuota([shard.table]);
  t.strictSame(
    [greedy, modest].map((user) => isAdmitted(shard.table, sessionIdFor(1e6, user))),
    [false, true],
  );
});

t.test('at the quota, a shard with few sessions accepts new ones, but archives no more', async (t) => {
  const [busy, quiet] = [new BusyShard(), new BusyShard()];
  for (let id = 1; id <= 2 * shardSessionsMax; id++) busy.write(first(sessionIdFor(id, 0), 1));
  const { isAdmitted } = fillQuota([busy.table, quiet.table]);
  const counts = [busy, quiet].map((shard) => {
    let count = 0;
    while (count < 2 * shardSessionsMax && isAdmitted(shard.table, sessionIdFor(1e6 + count, 0)))
      shard.write(first(sessionIdFor(1e6 + count++, 0), 1));
    return count;
  });
  t.strictSame([counts, quiet.table.archives], [[0, 0.75 * shardSessionsMax], []]);
});

t.test('the parts of a split share their archives after a restart too', async (t) => {
  const shard = new BusyShard();
  for (let id = 1; id <= 2 * shardSessionsMax; id++) shard.write(first(sessionIdFor(id, 1), 1));
  const tables = [shard.table, shard.table.copyFor(5, version), shard.table.copyFor(5, version)];
  const { account, quota } = fillQuota(tables);
  const rows = tables.map(encodeRows);
  for (const [at, table] of tables.entries()) {
    const stored = [...encodeRows(table)].map(([rowId, row]) => [rowId, SessionRecord.decode(row)] as const);
    tables[at] = SessionTable.load(stored, table.forgottenIds());
  }
  quota.recount();
  t.equal(account.bytes, account.bytesMax);
  const buffers = new Set(tables.flatMap(({ archives }) => archives.map(({ packed }) => packed.records)));
  t.equal(buffers.size, shard.table.archives.length);
  t.doesNotThrow(() => assert.deepEqual(tables.map(encodeRows), rows));
  for (const table of tables)
    t.strictSame([table.takeChanges(), table.deduplicate(recent(sessionIdFor(1, 1), 1))], [[], 'duplicate']);
});
