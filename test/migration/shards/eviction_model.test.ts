import assert from 'node:assert/strict';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { SessionRecord } from '../../../src/gen/skerry/v1/kv.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { sessionSequencesMax, shardSessionsMax } from '../../../store/limits.js';
import type { WriteKeys } from '../../../store/shard/key_watermarks.js';
import { encodeSessionRecord } from '../../../store/shard/replica_records.js';
import { emptyRecord } from '../../../store/shard/session_record.js';
import { SessionTable } from '../../../store/shard/session_table.js';
import { judge, rulesOf } from '../../store/support/old_rules.js';
import { first, recent, took } from '../../store/support/session_writes.js';

/** The ids of one user's sessions. */
const id = (number: number): number => number * 1_024;
const limits = { sessions: 3, sequences: 1_000 };
const version = 12;
const rules = rulesOf(version);
const keyCount = 6;
const boundary = { key: Buffer.of(1), isSourceLeft: false };

function keysOf(key: number): WriteKeys {
  return { encodedSpans: () => [{ startKey: Buffer.of(key), endKey: Buffer.of(key, 0) }] };
}

function restart(table: SessionTable): SessionTable {
  const store = (row: SessionRecord): SessionRecord => SessionRecord.decode(encodeSessionRecord(row));
  const rows = [...table.rows()].map(([rowId, row]) => [rowId, store(row)] as const);
  return SessionTable.load(rows, store({ ...emptyRecord, ...table.forgottenIds() }), limits);
}

interface Write {
  readonly sessionId: number;
  readonly sequence: number;
  readonly key: number;
  /** Whether an attempt has reached a shard. */
  hasArrived: boolean;
}

/** Shards with tiny tables, beside a list of writes that forgets nothing. */
class Model {
  readonly writes: Write[] = [];
  readonly #shards = [{ start: 0, table: new SessionTable(limits) }];
  #index = 10;

  tableOf(key: number): SessionTable {
    return must(
      this.#shards.findLast(({ start }) => start <= key),
      'a shard',
    ).table;
  }

  verdictOn({ sessionId, sequence, key }: Write): string {
    return judge(this.tableOf(key), recent(sessionId, sequence), keysOf(key));
  }

  deliver(write: Write, isApplied: boolean, clusterVersion: number): void {
    const table = this.tableOf(write.key);
    const restarted = restart(table);
    this.#index++;
    for (const one of [table, restarted])
      one.record(first(write.sessionId, write.sequence), this.#index, isApplied ? took : null, rulesOf(clusterVersion));
    write.hasArrived = true;
    const describe = (one: SessionTable): unknown => [[...one.rows()], one.forgottenIds()];
    assert.equal(JSON.stringify(describe(restarted)), JSON.stringify(describe(table)), 'a restart changes nothing');
  }

  /** Splits at a key, or merges if the key is a boundary. */
  toggleBoundary(key: number, isSourceLeft: boolean, clusterVersion: number): void {
    const at = this.#shards.findLastIndex(({ start }) => start < key);
    const [left, right] = [must(this.#shards[at], 'a shard'), this.#shards[at + 1]];
    if (right?.start !== key) {
      this.#shards.splice(at + 1, 0, { start: key, table: left.table.copyFor(5, rulesOf(clusterVersion)) });
      return;
    }
    const [target, source] = isSourceLeft ? [right.table, left.table] : [left.table, right.table];
    const place = { key: Buffer.of(key), isSourceLeft };
    left.table = restart(rulesOf(clusterVersion).mergeSessions(target, source, ++this.#index, place));
    this.#shards.splice(at + 1, 1);
  }
}

function playSeed(seed: number): void {
  const runtime = new VirtualRuntime(new VirtualClock(), seed);
  const draw = (count: number): number => Math.floor(runtime.random() * count);
  const model = new Model();
  const isUpgrading = seed % 3 === 0;
  for (let step = 0; step < 100; step++) {
    const clusterVersion = isUpgrading && draw(50) > step ? version - 1 : version;
    const safe = model.writes.filter((write) => model.verdictOn(write) !== 'expired');
    if (draw(4) === 0) {
      const known = safe.filter(({ key, sessionId }) => new Map(model.tableOf(key).rows()).has(sessionId));
      model.toggleBoundary(1 + draw(keyCount - 1), draw(2) === 0, clusterVersion);
      const lost = known.filter((write) => model.verdictOn(write) === 'expired');
      if (clusterVersion === version) assert.deepEqual(lost, [], 'a split or merge takes no safe retry');
    } else {
      const sessionId = id(1 + draw(draw(2) === 0 ? 2 : 12));
      const sequence = 1 + model.writes.filter((write) => write.sessionId === sessionId).length;
      const write = { sessionId, sequence, key: draw(keyCount), hasArrived: false };
      if (!isUpgrading && model.writes.every((other) => other.sequence < sequence))
        assert.equal(model.verdictOn(write), 'apply', 'no eviction affects a sequence that no session has reached');
      model.writes.push(write);
      const delivered = draw(3) > 0 ? write : safe.find(({ hasArrived }) => !hasArrived && draw(4) === 0);
      if (delivered !== undefined) model.deliver(delivered, draw(4) > 0, clusterVersion);
    }
    for (const write of model.writes)
      assert.notEqual(model.verdictOn(write), write.hasArrived ? 'apply' : 'duplicate', 'INV-44');
  }
}

t.test('random splits, merges and evictions repeat no write, and keep the safe retries', async (t) => {
  for (let seed = 1; seed <= 30; seed++) t.doesNotThrow(() => playSeed(seed), `seed ${seed}`);
});

t.test('a busy session is not the first to be evicted after a split or merge', async (t) => {
  const [full, small] = [new SessionTable(), new SessionTable()];
  for (let number = 2; number <= shardSessionsMax; number++) full.record(first(id(number), 1), 10, took, rules);
  small.record(first(id(1), 1), 11, took, rules);
  const tables = [rules.mergeSessions(small, full, 20, boundary), rules.mergeSessions(full, small, 20, boundary)];
  full.record(first(id(1), 1), 11, took, rules);
  for (const table of [...tables, full.copyFor(5, rules)]) {
    for (let number = 1; number <= 100; number++)
      table.record(first(id(shardSessionsMax + number), 1), 21, took, rules);
    t.equal(judge(table, recent(id(1), 1)), 'duplicate');
  }
});

t.test('two full windows of a client survive a merge', async (t) => {
  const [target, source] = [new SessionTable(), new SessionTable()];
  const second = sessionSequencesMax + 1;
  for (let offset = 1; offset < sessionSequencesMax; offset++) {
    target.record(first(id(1), 1 + offset, 1), 10, took, rules);
    source.record(first(id(1), second + offset, second), 10, took, rules);
  }
  const merged = rules.mergeSessions(target, source, 20, boundary);
  merged.record(recent(id(1), second), 21, took, rules);
  t.strictSame(
    [1, 2].map((sequence) => judge(merged, recent(id(1), sequence), keysOf(0))),
    ['apply', 'duplicate'],
  );
});
