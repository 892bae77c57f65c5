import t from 'tap';
import type { Engine, EngineBatch } from '../../src/storage/engine.js';
import { MemoryEngine } from '../../src/storage/memory/memory_engine.js';
import type { StagedSnapshot } from '../../src/consensus/host/host.js';
import type { ConfState } from '../../src/raft/message.js';
import { PlacementStateMachine, placementCommandKind } from '../../placement/group/placement_state_machine.js';
import { encodeSnapshotRows, SnapshotRowReader } from '../../placement/group/placement_snapshot.js';
import { encodeCommand } from '../../placement/state/command_codec.js';
import type { PlacementCommand } from '../../placement/state/commands.js';
import { plainStamp } from '../../src/net/wire/entry_codec.js';
import { plainRules } from '../../placement/planning/rules/placement_rules.js';
import { Partitioning } from '../../src/gen/skerry/v1/meta.js';
import { snapshotChunkBytesMax } from '../../src/net/transport/limits.js';
import { assertMatch } from '../support/assertions.js';
import { placementMigration } from '../../src/migration/placement/index.js';

const confState: ConfState = {
  voters: [1, 2, 3],
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
};

async function applyAll(
  machine: PlacementStateMachine,
  engine: Engine,
  index: number,
  commands: readonly PlacementCommand[],
): Promise<readonly unknown[]> {
  const batch: EngineBatch = engine.newBatch();
  const effects: (() => void)[] = [];
  const ctx = {
    batch,
    stamp: plainStamp(0),
    read: () => null,
    after: (effect: () => void) => void effects.push(effect),
  };
  const encoded = commands.map((c) => ({ kind: placementCommandKind, bytes: encodeCommand(c) }) as const);
  const results = machine.apply(index, 6, encoded);
  machine.finishBatch(ctx);
  await engine.write(batch);
  for (const effect of effects) effect();
  return results;
}

function registration(directoryId: string): PlacementCommand {
  return { kind: 'registerStore', storeId: 0, address: directoryId, labels: [], version: '', engine: '', directoryId };
}

async function freshMachine(engine: Engine): Promise<PlacementStateMachine> {
  const machine = await PlacementStateMachine.load(engine, placementMigration);
  machine.begin(5, 5, confState);
  return machine;
}

t.test('the state and the applied position are restored together', async (t) => {
  const engine = new MemoryEngine();
  const machine = await freshMachine(engine);
  const results = await applyAll(machine, engine, 6, [{ kind: 'bootstrap', clusterId: 9 }, registration('a')]);
  t.strictSame(results, [
    { ok: true, value: 9 },
    { ok: true, value: 1 },
  ]);
  await applyAll(machine, engine, 7, []);
  const again = await PlacementStateMachine.load(engine, placementMigration);
  assertMatch(t, again.applied, { index: 7, term: 6, confState });
  t.equal(again.state.clusterId, 9);
  t.equal(again.state.stores.get(1)?.address, 'a');
});

t.test('an entry is applied once', async (t) => {
  const engine = new MemoryEngine();
  const machine = await freshMachine(engine);
  await applyAll(machine, engine, 6, []);
  t.throws(() => machine.apply(6, 6, []), /applied once/);
});

t.test('notifies the listener of the rows that a batch changed, after the batch is written', async (t) => {
  const engine = new MemoryEngine();
  const machine = await freshMachine(engine);
  const received: (readonly number[] | null)[] = [];
  machine.onChange = (changes) => void received.push(changes === null ? null : [...changes.stores]);
  await applyAll(machine, engine, 6, [registration('a'), registration('b')]);
  await applyAll(machine, engine, 7, [registration('b')]);
  t.strictSame(received, [[1, 2], [2]]);
});

t.test("a snapshot contains the whole state and replaces the receiver's state", async (t) => {
  const source = new MemoryEngine();
  const machine = await freshMachine(source);
  const names = Array.from({ length: 5_000 }, (_, i) => `store-${i}`);
  await applyAll(machine, source, 6, [{ kind: 'bootstrap', clusterId: 9 }, ...names.map(registration)]);
  const snapshot = await machine.openSnapshot();
  await applyAll(machine, source, 7, [registration('later')]);
  const chunks: Buffer[] = [];
  for (let chunk = await snapshot.next(); chunk !== null; chunk = await snapshot.next()) chunks.push(chunk);
  await snapshot.close();
  t.ok(chunks.length > 1, 'it comes in chunks');
  t.equal(snapshot.meta.index, 6);

  const target = new MemoryEngine();
  const other = await freshMachine(target);
  await applyAll(other, target, 6, [registration('to-be-gone')]);
  const received: unknown[] = [];
  other.onChange = (changes) => void received.push(changes);
  const staged: StagedSnapshot = {
    path: '',
    async *read() {
      yield* chunks;
    },
  };
  await other.installSnapshot(snapshot.meta, snapshot.descriptor, staged);
  t.strictSame(received, [null], 'everything may have changed');
  for (const found of [other, await PlacementStateMachine.load(target, placementMigration)]) {
    assertMatch(t, found.applied, { index: 6, term: 6 });
    t.equal(found.state.clusterId, 9);
    t.equal([...found.state.stores.all()].length, 5_000);
    t.equal(found.state.stores.get(1)?.address, 'store-0');
  }
});

async function readSnapshot(machine: PlacementStateMachine) {
  const snapshot = await machine.openSnapshot();
  const chunks: Buffer[] = [];
  for (let chunk = await snapshot.next(); chunk !== null; chunk = await snapshot.next()) chunks.push(chunk);
  await snapshot.close();
  return { ...snapshot, chunks };
}

t.test('a snapshot carries a row that is larger than a chunk', async (t) => {
  const source = new MemoryEngine();
  const machine = await freshMachine(source);
  const rules = { ...plainRules(1), spread: 's'.repeat(snapshotChunkBytesMax) };
  const keyspace = { name: 'k', partitioning: Partitioning.RANGE, replicaCount: 1, initialShards: 1, rules };
  await applyAll(machine, source, 6, [{ kind: 'createKeyspace', ...keyspace }, registration('a')]);
  const { meta, descriptor, chunks } = await readSnapshot(machine);
  t.ok(chunks.every(({ length }) => length <= snapshotChunkBytesMax));
  const other = await freshMachine(new MemoryEngine());
  await other.installSnapshot(meta, descriptor, {
    path: '',
    async *read() {
      yield* chunks;
    },
  });
  t.ok(other.state.keyspaces.find(1).rules?.spread === rules.spread);
  t.equal(other.state.stores.get(1)?.address, 'a');
});

t.test('the rows of a snapshot can be cut at any bytes', async (t) => {
  const rows = ['', 'a', 'a longer value', ''].map((text) => ({ key: Buffer.from('key'), value: Buffer.from(text) }));
  const bytes = encodeSnapshotRows(rows);
  for (let size = 1; size <= bytes.length; size++) {
    const reader = new SnapshotRowReader();
    const found = [];
    for (let at = 0; at < bytes.length; at += size) found.push(...reader.push(bytes.subarray(at, at + size)));
    reader.finish();
    t.strictSame(found, rows);
  }
  const truncated = new SnapshotRowReader();
  truncated.push(bytes.subarray(0, -1));
  t.throws(() => truncated.finish(), /ends with a whole row/);
});
