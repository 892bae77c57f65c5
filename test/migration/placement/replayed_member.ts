import { createHash, hash } from 'node:crypto';
import { Readable } from 'node:stream';
import type { PlacementStateMachine } from '../../../placement/group/placement_state_machine.js';
import { rowRange } from '../../../placement/state/rows.js';
import { must } from '../../../src/base/assert.js';
import { plainStamp } from '../../../src/net/wire/entry_codec.js';
import type { Engine } from '../../../src/storage/engine.js';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import type { Digests, LogPart } from './recorded_log.js';

/** Loads the code under test: that of a release for the recorder, and the current one for the test. */
export type LoadMachine = (engine: Engine) => Promise<PlacementStateMachine>;

interface Member {
  readonly engine: Engine;
  readonly machine: PlacementStateMachine;
}

const term = 6;
const confState = { voters: [1], votersOutgoing: [], learners: [], learnersNext: [], autoLeave: false };

/**
 * Returns the digests after each part. One member applies the whole log in small batches. For each part, another
 * one installs the snapshot of its predecessor, restarts, and applies the part in one batch.
 */
export async function replay(load: LoadMachine, parts: readonly LogPart[]): Promise<Digests[]> {
  const current = await createMember(load);
  let restored = await createMember(load);
  const digests: Digests[] = [];
  for (const part of parts) {
    // The many commands of a long part are alike, so their batches can be larger.
    const batchSize = Math.ceil(part.length / 200);
    const outcomes: string[] = [];
    for (let at = 0; at < part.length; at += batchSize)
      outcomes.push(...(await applyBatch(current, part.slice(at, at + batchSize))));
    const restoredOutcomes = await applyBatch(restored, part);
    if (restoredOutcomes.join() !== outcomes.join()) throw new Error('a snapshot has changed the results of commands');
    digests.push({
      state: await digestRows(current),
      restoredState: await digestRows(restored),
      results: hash('sha256', outcomes.join()).slice(0, 16),
    });
    restored = await restartFromSnapshot(load, restored);
  }
  return digests;
}

async function createMember(load: LoadMachine): Promise<Member> {
  const engine = new MemoryEngine();
  const machine = await load(engine);
  machine.begin(0, term, confState);
  return { engine, machine };
}

/** Returns the outcomes without the messages of errors, which may be reworded. */
async function applyBatch({ engine, machine }: Member, commands: LogPart): Promise<string[]> {
  const outcomes = commands.flatMap((bytes) =>
    machine.apply(must(machine.applied, 'a position').index + 1, term, [{ kind: 'admin', bytes }]),
  );
  const batch = engine.newBatch();
  machine.finishBatch({ batch, stamp: plainStamp(0), read: () => null, after: () => undefined });
  await engine.write(batch);
  return outcomes.map((outcome) => JSON.stringify(outcome.ok ? outcome.value : outcome.error.detail));
}

async function restartFromSnapshot(load: LoadMachine, { machine }: Member): Promise<Member> {
  const snapshot = await machine.openSnapshot();
  const chunks: Buffer[] = [];
  for (let chunk = await snapshot.next(); chunk !== null; chunk = await snapshot.next()) chunks.push(chunk);
  await snapshot.close();
  const engine = new MemoryEngine();
  const staged = { path: '', read: () => Readable.from(chunks) };
  await (await load(engine)).installSnapshot(snapshot.meta, snapshot.descriptor, staged);
  return { engine, machine: await load(engine) };
}

async function digestRows({ engine }: Member): Promise<string> {
  const digest = createHash('sha256');
  const { rows } = await engine.scan({ ...rowRange(), limit: 1 << 20, maxBytes: 1 << 28, reverse: false });
  for (const { key, value } of rows) digest.update(`${key.length} ${value.length} `).update(key).update(value);
  return digest.digest('hex').slice(0, 16);
}
