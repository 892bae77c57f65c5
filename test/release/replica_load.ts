import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Test } from 'tap';
import type { Kv } from '../../src/client/index.js';
import { succeed } from '../clients/mixed_load.js';
import type { ClientWorker } from '../clients/workers.js';
import { type StepResult, Workers } from '../cluster/scenario/workers.js';

const pauseMs = 200;
const timeoutMs = 60_000;
/** This is longer than a few syncs of the slow disk, so that its store can also serve reads alone. */
const maxStaleness = 1_000;
const pair = ['a/pair', 'z/pair'] as const;

export interface LoadClients {
  /** Increments a counter in each shard. */
  readonly incrementer: ClientWorker;
  /** Read the counters with a staleness bound. */
  readonly readers: readonly Kv[];
  /** Writes the same number to two shards in one transaction. */
  readonly pairWriter: Kv;
  /** Reads that pair from the standby. */
  readonly auditor: Kv;
}

/** Writes to a source keyspace, and checks what its followers and its standby return. No call may fail. */
export class ReplicaLoad {
  readonly #loops = new Workers(pauseMs);
  #writtenPair = 0;
  #mirroredPair = 0;

  constructor({ incrementer, readers, pairWriter, auditor }: LoadClients) {
    for (const key of ['a/count', 'k/count', 'z/count']) {
      const acknowledgedAtMs: number[] = [];
      this.#loops.add(() => increment(incrementer, key, acknowledgedAtMs));
      for (const reader of readers) this.#loops.add(() => readWithinBound(reader, key, acknowledgedAtMs));
    }
    this.#loops.add(() => this.#writePair(pairWriter));
    this.#loops.add(() => this.#auditStandby(auditor));
  }

  /** Waits until every loop has made progress, which includes new writes at the standby. */
  async advance(t: Test, when: string): Promise<void> {
    await this.#loops.advance(3);
    t.strictSame(this.#loops.failures, [], `writes, bounded reads and the standby are correct ${when}`);
  }

  /** The restart of the standby's only store would end a snapshot that is open. */
  whileIdle(restart: () => Promise<void>): Promise<void> {
    return this.#loops.whileIdle(restart);
  }

  stop(): Promise<void> {
    return this.#loops.stop();
  }

  async finish(t: Test): Promise<void> {
    await this.stop();
    t.strictSame(this.#loops.failures, [], `none of ${this.#loops.steps} operations failed`);
  }

  async #writePair(kv: Kv): Promise<StepResult> {
    const value = ++this.#writtenPair;
    assert.ok((await kv.atomic().set(pair[0], value).set(pair[1], value).commit()).ok);
    return 'done';
  }

  async #auditStandby(kv: Kv): Promise<StepResult> {
    await using snapshot = await kv.snapshot();
    const [low = 0, high] = (await snapshot.getMany(pair)).map(({ value }) => Number(value));
    assert.equal(low, high, `the standby has a part of a transaction: ${low} and ${high}`);
    assert.ok(low >= this.#mirroredPair, `the standby went back from ${this.#mirroredPair} to ${low}`);
    // advance() does not pause a loop that has yet to make progress.
    if (low === this.#mirroredPair) return await sleep(pauseMs, 'failed');
    this.#mirroredPair = low;
    return 'done';
  }
}

async function increment(client: ClientWorker, key: string, acknowledgedAtMs: number[]): Promise<StepResult> {
  const { value } = await succeed(client, { op: 'increment', key, timeoutMs });
  assert.equal(value, acknowledgedAtMs.push(performance.now()), `an increment of ${key} was lost or repeated`);
  return 'done';
}

async function readWithinBound(kv: Kv, key: string, acknowledgedAtMs: readonly number[]): Promise<StepResult> {
  const boundMs = performance.now() - maxStaleness;
  const lowest = acknowledgedAtMs.findLastIndex((timeMs) => timeMs < boundMs) + 1;
  const count = Number((await kv.get(key, { maxStaleness })).value);
  const highest = acknowledgedAtMs.length + 1;
  assert.ok(lowest <= count && count <= highest, `${key} is ${count}, and must be from ${lowest} to ${highest}`);
  return 'done';
}
