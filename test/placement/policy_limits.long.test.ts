import t from 'tap';
import { redactRequest } from '../../placement/audit_log.js';
import { quotedTextMax, recordedResponseBytesMax, rulesValuesMax } from '../../placement/limits.js';
import { plainRules } from '../../placement/planning/rules/placement_rules.js';
import type { PlacementCommand } from '../../placement/state/commands.js';
import { must } from '../../src/base/assert.js';
import { AdminService, type LabelRule, RangePolicy } from '../../src/gen/skerry/v1/admin.js';
import { PlacementService } from '../../src/gen/skerry/v1/placement.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import { requestIdKey } from '../../src/net/rpc/member_rotation.js';
import { reasonOf, ScriptedCluster, withoutBalance } from './support/scripted_cluster.js';

const keyspace = 'app';
const cluster = await ScriptedCluster.start(1, withoutBalance);
const { group } = cluster;
const { state } = group.memberOf(group.leader);
await cluster.call(AdminService.createKeyspace, { name: keyspace, replicaCount: 1, wait: true });

function excludeHosts(count: number, bytes: number, filler = 'h'): LabelRule[] {
  const values = Array.from({ length: count }, (_, at) => `${at}`.padEnd(bytes, filler));
  return [{ key: 'host', values: [], excluded: { values } }];
}

async function setRules(votersOn: LabelRule[], plan = false): Promise<string> {
  const request = { keyspace, plan, policy: { ...plainRules(1), votersOn }, ranges: { ranges: [] } };
  return reasonOf((await cluster.call(AdminService.setKeyspacePolicy, request)).error);
}

async function setRange(prefix: string, on: LabelRule[]): Promise<string> {
  const range = RangePolicy.fromPartial({ prefix: Buffer.from(prefix), votersOn: { on } });
  return reasonOf((await cluster.call(AdminService.setKeyspaceRange, { keyspace, range })).error);
}

async function setAgain(): Promise<string> {
  const { policy, ranges } = await cluster.call(AdminService.getKeyspacePolicy, { keyspace });
  return reasonOf((await cluster.call(AdminService.setKeyspacePolicy, { keyspace, policy, ranges })).error);
}

/** Stores what an earlier release would have accepted. */
function storeUnchecked(command: PlacementCommand): void {
  t.ok(state.apply(command).ok);
}

t.test('the rules of a keyspace and of a range are limited in size, values and characters', async (t) => {
  for (const set of [setRules, (on: LabelRule[]) => setRules(on, true), (on: LabelRule[]) => setRange('a', on)]) {
    t.equal(await set(excludeHosts(4_200, 256, '"')), 'invalidArgument RULES_TOO_LARGE', 'the stored form counts');
    t.equal(await set(excludeHosts(rulesValuesMax + 1, 1)), 'invalidArgument RULES_TOO_LARGE');
    t.equal(await set(excludeHosts(1, 2, '\n')), 'invalidArgument LABEL_INVALID');
    t.equal(await set(excludeHosts(1_000, 40, 'é')), 'none');
  }
});

t.test('ranges that were added one by one can be set again together', async (t) => {
  t.equal(await setRange('a', excludeHosts(500, 40)), 'none');
  t.equal(await setAgain(), 'none', 'a long range');
  for (const prefix of 'bcd') t.equal(await setRange(prefix, excludeHosts(6_000, 80, '語')), 'none');
  t.equal(await setAgain(), 'none', 'characters of three bytes');
});

t.test('rules and labels of an earlier release can be set again, but cannot grow', async (t) => {
  const { keyspaceId } = state.keyspaces.findNamed(keyspace);
  const rules = { ...plainRules(1), votersOn: excludeHosts(1_500, 256, '\u0001') };
  storeUnchecked({ kind: 'setKeyspaceRules', keyspaceId, rules, ranges: null });
  t.equal(await setAgain(), 'none');
  t.equal(await setRange('a', []), 'none', 'they do not prevent other edits');
  t.equal(await setRules(excludeHosts(1_501, 256, '\u0001')), 'invalidArgument RULES_TOO_LARGE');

  const store = (name: string, value: string) => ({
    ...{ storeId: 0, address: `${name}:1`, directoryId: name, version: '', engine: '', supportedVersions },
    labels: [{ key: 'zone', value }],
  });
  const register = async (request: ReturnType<typeof store>): Promise<string> =>
    reasonOf((await cluster.call(PlacementService.registerStore, request)).error);
  storeUnchecked({ kind: 'registerStore', ...store('old', 'a\n') });
  t.equal(await register(store('old', 'a\n')), 'none');
  t.equal(await setRules([{ key: 'zone', values: ['a\n'] }]), 'none', 'a policy can name the label of a store');
  t.equal(await register(store('new', 'b\n')), 'invalidArgument LABEL_INVALID');
  t.equal(await register({ ...store('new', 'b'), version: 'v'.repeat(257) }), 'invalidArgument TEXT_INVALID');
  t.equal(await setRules([]), 'none');
});

t.test('an error and an audit entry quote a bounded part of the input', async (t) => {
  const name = 'n'.repeat(100_000);
  const error = must((await cluster.call(AdminService.getKeyspacePolicy, { keyspace: name })).error, 'an error');
  t.ok(JSON.stringify(error).length < 3 * quotedTextMax);
  t.match(error.message, /^no keyspace "n+\.\.\.n+$/);
  t.ok(JSON.stringify(redactRequest({ policy: { spread: name } })).length < 2 * quotedTextMax);
});

t.test('the record of a long response is shortened', async (t) => {
  const method = AdminService.setKeyspacePolicy;
  const ranges = Array.from({ length: 100 }, (_, at) =>
    RangePolicy.fromPartial({ prefix: Buffer.from(`${at}/`.padEnd(1_000, 'p')) }),
  );
  await cluster.call(AdminService.setSettings, { values: { 'pause.splits': 'true' } });
  const { requestId } = await cluster.call(AdminService.newRequestId, {});
  const request = { clusterId: 0, keyspace, plan: false, policy: plainRules(1), ranges: { ranges } };
  const options = { timeoutMs: 5_000, headers: { [requestIdKey]: requestId } };
  const send = () => group.clock.resolve(cluster.channel().unary(method, request, options));
  const first = await send();
  const retry = await send();
  t.equal(first.update?.differences.length, ranges.length);
  t.ok(method.responseSerialize(retry).length <= recordedResponseBytesMax);
  t.equal(retry.update?.revision, first.update?.revision);
  t.match(retry.update?.differences.at(-1), /^and \d+ more$/);
});
