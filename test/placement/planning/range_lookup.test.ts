import t from 'tap';
import { finish } from '../../../placement/paced_work.js';
import { plainRules } from '../../../placement/planning/rules/placement_rules.js';
import { ResolvedPolicy } from '../../../placement/planning/rules/resolved_policy.js';
import { checkRanges } from '../../../placement/policies/range_checks.js';
import { ClusterState } from '../../../placement/state/cluster_state.js';
import { decodeCommand, encodeCommand } from '../../../placement/state/command_codec.js';
import type { PlacementCommand } from '../../../placement/state/commands.js';
import { type HexSpan, isBeforeEnd } from '../../../placement/state/hex_spans.js';
import type { OperatorRecord } from '../../../placement/state/operator_records.js';
import { OverrideTable } from '../../../placement/state/tables/override_table.js';
import { catalogRows, restoreRow } from '../../../placement/state/rows.js';
import type { OverrideChange } from '../../../placement/state/state_records.js';
import { TypedFailure } from '../../../placement/typed_failure.js';
import type { Prng } from '../../../src/base/prng.js';
import { encodeRanges } from '../../../src/client/keyspace_policy.js';
import { Partitioning } from '../../../src/gen/skerry/v1/meta.js';
import { rangePolicyVersion } from '../../support/old_versions.js';
import { createRandom } from '../../support/random.js';
import { adminMethods, readRanges, writeRanges } from '../../../placement/policies/encoded_ranges.js';
import { AdminService, CreateKeyspaceRequest, SetKeyspacePolicyRequest } from '../../../src/gen/skerry/v1/admin.js';
import { assertThrows } from '../../support/assertions.js';
import { placementMigration } from '../../../src/migration/placement/index.js';

const keys = ['', '01', '0100', '02', '03', '04', '05', '06', 'ff'];
const contains = ({ start, end }: HexSpan, key: string): boolean => start <= key && isBeforeEnd(key, end);

function drawSpan(random: Prng): HexSpan {
  const first = random.int(0, keys.length - 1);
  return { start: keys[first] ?? '', end: keys[random.int(first + 1, keys.length)] ?? '' };
}

t.test('each key gets every field from the narrowest range that names it, and partial overlaps fail', async (t) => {
  const random = createRandom();
  const wrong: string[] = [];
  let accepted = 0;
  for (let round = 0; round < 2_000; round++) {
    const ranges = Array.from({ length: random.int(1, 4) }, (_, at) => ({
      ...drawSpan(random),
      rules: random.chance(0.5) ? { voters: at + 1 } : { spread: `label${at}` },
    })).filter(({ start, end }) => start + end !== '');
    const keysOf = (span: HexSpan): string[] => keys.filter((key) => contains(span, key));
    const conflicts = ranges.some((a, i) =>
      ranges.slice(0, i).some((b) => {
        const shared = keysOf(a).filter((key) => contains(b, key)).length;
        const sizes = [keysOf(a).length, keysOf(b).length];
        return shared > 0 && (shared < Math.min(...sizes) || shared === Math.max(...sizes));
      }),
    );
    const given = ranges.map(({ start, end, rules }) => ({
      start: Buffer.from(start, 'hex'),
      end: Buffer.from(end, 'hex'),
      ...rules,
    }));
    let policy: ResolvedPolicy | null = null;
    try {
      policy = new ResolvedPolicy(
        plainRules(7),
        finish(checkRanges(encodeRanges(given)?.ranges ?? [], Partitioning.RANGE)),
      );
      accepted++;
    } catch (error) {
      if (!(error instanceof TypedFailure)) throw error;
    }
    if (conflicts !== (policy === null)) wrong.push(JSON.stringify(ranges));
    for (const key of keys) {
      const widestFirst = ranges
        .filter((one) => contains(one, key))
        .sort((a, b) => keysOf(b).length - keysOf(a).length);
      const expected = widestFirst.reduce((all, { rules }) => ({ ...all, ...rules }), plainRules(7));
      const found = policy?.segment(policy.locate({ start: key, end: '' })[0]).rules ?? expected;
      if (found.voters !== expected.voters || found.spread !== expected.spread)
        wrong.push(`${key} in ${JSON.stringify(ranges)}`);
    }
  }
  t.strictSame(wrong, []);
  t.ok(accepted > 500);
});

t.test('overrides match a model by key, are joined where they are equal, and report their changed rows', async (t) => {
  const random = createRandom();
  const table = new OverrideTable();
  const model = new Map(keys.map((key) => [key, { voters: 0, learners: new Set<number>() }]));
  const rows = new Map<number, unknown>();
  let nextId = 1;
  const wrong: number[] = [];
  for (let round = 0; round < 2_000; round++) {
    const storeId = random.int(1, 2);
    const request = [
      { voters: 0 },
      { voters: random.int(4, 5) },
      { addLearnerOn: storeId },
      { removeLearnerOn: storeId },
    ][random.int(0, 3)];
    const change: OverrideChange = { keyspaceId: 1, ...drawSpan(random), ...request };
    for (const id of table.replace(change, table.preview(change), () => nextId++)) rows.set(id, table.get(id));
    for (const [key, wanted] of model) {
      if (!contains(change, key)) continue;
      wanted.voters = change.voters ?? wanted.voters;
      if (change.addLearnerOn !== undefined) wanted.learners.add(storeId);
      if (change.removeLearnerOn !== undefined) wanted.learners.delete(storeId);
    }
    const expected = [...model.values()].map(({ voters, learners }) => `${voters}/${[...learners].sort().join()}`);
    const found = keys.map((key) => table.overlapping(1, { start: key, end: `${key}00` })[0]);
    const runs = expected.filter((text, at) => text !== '0/' && text !== expected[at - 1]).length;
    const isRight =
      found.map((one) => `${one?.voters ?? 0}/${one?.learnerStoreIds.join() ?? ''}`).join(' ') === expected.join(' ') &&
      table.size === runs &&
      [...rows.values()].filter(Boolean).length === runs &&
      table.of(1).every((one) => rows.get(one.overrideId) === one);
    if (!isRight) wrong.push(round);
  }
  t.strictSame(wrong, []);
});

function operator(operatorId: number, shardId: number, ended?: string): OperatorRecord {
  const about = { format: 1, operatorId, shardId, kind: 'add-replica', source: 'admin', planReason: '', steps: [] };
  const times = { createdAtWallMs: 1, endedAtWallMs: ended === undefined ? 0 : 2 };
  return { ...about, ...times, currentStep: 0, state: ended ?? 'running', reason: '' };
}

/** A keyspace of two voters just below rangePolicyVersion. Its shards 1, 4 and 7 begin at '', f and m. */
function createState() {
  const state = new ClusterState(placementMigration);
  const apply = (command: PlacementCommand): void => void t.ok(state.apply(decodeCommand(encodeCommand(command))).ok);
  for (const name of ['a', 'b', 'c', 'd'])
    apply({ kind: 'registerStore', storeId: 0, address: name, labels: [], version: '', engine: '', directoryId: name });
  apply({ kind: 'createKeyspace', name: 'ks', partitioning: Partitioning.RANGE, replicaCount: 2, initialShards: 3 });
  const bounds = ['', 'f', 'm', ''].map((key) => Buffer.from(key));
  const shards = bounds
    .slice(0, 3)
    .map((startKey, at) => ({ startKey, endKey: bounds[at + 1] ?? startKey, storeIds: [1, 2] }));
  apply({ kind: 'addShards', keyspaceId: 1, shards });
  const activate = (version: number): void => {
    apply({ kind: 'requireVersion', version, nextStoreId: 5, membersVersion: 0 });
    apply({ kind: 'activateVersion', version, nextStoreId: 5 });
  };
  activate(rangePolicyVersion - 1);
  const list = (of = state): string[] =>
    of.overrides
      .of(1)
      .map(({ start, end, voters, learnerStoreIds }) => `${start}-${end} ${voters} [${learnerStoreIds.join()}]`);
  return { state, apply, activate, list };
}

t.test('the activation of the version converts targets, also those of operators in progress', async (t) => {
  const { state, apply, activate, list } = createState();
  const start = (operatorId: number, shardId: number, voters: number, learnerStoreIds: number[]): void =>
    apply({ kind: 'startOperator', operator: operator(operatorId, shardId), target: { voters, learnerStoreIds } });
  start(100, 1, 3, []);
  start(101, 7, 2, [4]);
  t.strictSame([state.targets.size, list()], [2, []]);
  activate(rangePolicyVersion);
  t.strictSame([state.targets.size, list()], [0, ['-66 3 []', '6d- 0 [4]']], 'a learner fixes no number of voters');
  start(102, 4, 3, []);
  t.strictSame(list(), ['-6d 3 []', '6d- 0 [4]'], 'a command that was proposed before the activation');
  apply({ kind: 'recordOperators', operators: [operator(100, 1, 'timeout')] });
  t.strictSame(list(), ['66-6d 3 []', '6d- 0 [4]']);
  const copy = new ClusterState(placementMigration);
  for (const { key, value } of catalogRows(state)) if (value !== null) restoreRow(copy, key, value);
  t.strictSame(list(copy), list(), 'the catalog has them');
  apply({ kind: 'removeStore', storeId: 4 });
  t.strictSame(list(), ['66-6d 3 []']);
  apply({ kind: 'dropKeyspace', keyspaceId: 1 });
  t.equal(state.overrides.size, 0);
});

t.test('a failed operator restores the overrides, except those that were removed meanwhile', async (t) => {
  const { apply, activate, list } = createState();
  activate(rangePolicyVersion);
  const span = { keyspaceId: 1, start: '66', end: '6d' };
  const start = (operatorId: number, voters: number): void =>
    apply({ kind: 'startOperator', operator: operator(operatorId, 4), target: null, override: { ...span, voters } });
  const end = (operatorId: number, outcome?: string): void =>
    apply({ kind: 'recordOperators', operators: [operator(operatorId, 4, outcome)] });
  start(100, 3);
  end(100, 'success');
  start(101, 4);
  end(101);
  t.strictSame(list(), ['66-6d 4 []']);
  end(101, 'canceled');
  t.strictSame(list(), ['66-6d 3 []']);
  start(102, 4);
  apply({ kind: 'removeOverrides', ...span });
  end(102, 'timeout');
  t.strictSame(list(), []);
});

t.test('a long list of ranges passes through a member undecoded, in the wire format of the service', async (t) => {
  const ranges = encodeRanges(Array.from({ length: 2_000 }, (_, at) => ({ prefix: ['tenant', at], voters: 5 })));
  const set = SetKeyspacePolicyRequest.fromPartial({ keyspace: 'ks', plan: true, ranges });
  const create = CreateKeyspaceRequest.fromPartial({ name: 'ks', ranges });
  const setBytes = AdminService.setKeyspacePolicy.requestSerialize(set);
  const createBytes = AdminService.createKeyspace.requestSerialize(create);
  const { setKeyspacePolicy, createKeyspace, getKeyspacePolicy } = adminMethods;
  const received = setKeyspacePolicy.requestDeserialize(setBytes);
  const created = createKeyspace.requestDeserialize(createBytes);
  t.strictSame(
    [received, created].map((request) => Object.keys(request.ranges ?? {})),
    [['encoded'], ['encoded']],
  );
  t.ok(setKeyspacePolicy.requestSerialize(received).equals(setBytes));
  t.ok(createKeyspace.requestSerialize(created).equals(createBytes));
  const reply = { error: undefined, policy: undefined, ranges: finish(writeRanges(readRanges(received.ranges))) };
  t.ok(
    getKeyspacePolicy
      .responseSerialize(reply)
      .equals(AdminService.getKeyspacePolicy.responseSerialize({ ...reply, ranges })),
  );
  const damaged = setKeyspacePolicy.requestDeserialize(setBytes.fill(0xff, 1_000, 2_000));
  assertThrows(t, () => [...readRanges(damaged.ranges)], { name: 'TypedFailure', message: /cannot be decoded/ });
});
