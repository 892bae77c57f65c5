import type { MethodDefinition, ServiceDefinition } from '@grpc/grpc-js';
import t, { type Test } from 'tap';
import * as limits from '../../placement/limits.js';
import { plainRules } from '../../placement/planning/rules/placement_rules.js';
import { adminMethods } from '../../placement/policies/encoded_ranges.js';
import type { UnaryReply } from '../../placement/calls/unary.js';
import { rowsWithoutOperators } from '../../placement/state/rows.js';
import { must } from '../../src/base/assert.js';
import { keyBytesMax, keyspaceNameBytesMax } from '../../src/base/limits.js';
import { Prng } from '../../src/base/prng.js';
import { AccessService, Permission } from '../../src/gen/skerry/v1/access.js';
import { AdminService, RangePolicy } from '../../src/gen/skerry/v1/admin.js';
import { MembersService } from '../../src/gen/skerry/v1/members.js';
import { MetadataService } from '../../src/gen/skerry/v1/metadata.js';
import { PlacementService } from '../../src/gen/skerry/v1/placement.js';
import { RecoverService } from '../../src/gen/skerry/v1/recover.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import { RpcError } from '../../src/net/rpc/channel.js';
import { requestIdKey } from '../../src/net/rpc/member_rotation.js';
import { snapshotChunkBytesMax, usualRequestBounds } from '../../src/net/transport/limits.js';
import { UndecodableRequest } from '../../src/net/transport/port/deferred_request.js';
import { decodeRequest } from '../../src/net/transport/port/request_decoder.js';
import { type Fields, sweepFields, type SweepValues } from '../fuzz/field_sweep.js';
import { listFields } from '../fuzz/message_maker.js';
import { firstSeed, isSeedChosen } from '../support/seeds.js';
import { parseLabels } from './support/labels.js';
import { ScriptedCluster, withoutBalance } from './support/scripted_cluster.js';

/*
 * Sends every administrative call with each of its fields at and beyond the limits. SEED chooses the characters of
 * the texts. A member that exits on a fatal error fails the test.
 */

type Method = MethodDefinition<object, UnaryReply>;

const { list, add, remove } = MembersService;
const services: readonly ServiceDefinition[] = [
  adminMethods,
  AccessService,
  MetadataService,
  RecoverService,
  { list, add, remove },
  // The labels of stores arrive through this call.
  { registerStore: PlacementService.registerStore },
];

interface Call {
  readonly method: Method;
  /** A restore has higher limits, because a backup can have any policy that reached the stores. */
  readonly isRestore?: boolean;
}

const calls: readonly Call[] = services
  .flatMap((service) => Object.values<Method>(service))
  .flatMap((method) => [{ method }, ...(method.path.endsWith('/CreateKeyspace') ? [{ method, isRestore: true }] : [])]);

const policyCalls = /(Create|Set|Remove)Keyspace(Policy|Range)?$/;
const keyspace = 'app';
const beyond = (...maxima: number[]): number[] => maxima.flatMap((maximum) => [maximum, maximum + 1]);
const { labelBytesMax, addressBytesMax, metadataValueBytesMax, eagerRangeBytesMax, rulesBytesMax } = limits;
const textBytes = beyond(keyspaceNameBytesMax, labelBytesMax, addressBytesMax, keyBytesMax, metadataValueBytesMax);
/** Characters that grow in JSON or in UTF-8, that end a line, or that a decoder drops. */
const oddCharacters = ['"', '\\', '\u0001', '\n', '\u2028', '\ufeff', 'é', '語', '😀'];
const hugeText = 'h'.repeat(snapshotChunkBytesMax);

function chooseValues(cluster: ScriptedCluster, shardIds: readonly number[], call: Call): SweepValues {
  const { path } = call.method;
  const prng = new Prng(firstSeed + path.length);
  // Policies have hundreds of fields, so each gets only some of the largest values, unless SEED is set.
  const share = isSeedChosen || !policyCalls.test(path) ? 1 : 0.04;
  const sample = <T>(make: () => T): T[] => (prng.chance(share) ? [make()] : []);
  const fill = (bytes: number, character = 'a'): string =>
    character.repeat(Math.floor(bytes / Buffer.byteLength(character)));
  const odd = (): string => must(oddCharacters[prng.int(0, oddCharacters.length - 1)], 'a character');
  const labels = (bytes: number, character: string): string[] =>
    Array.from({ length: Math.floor(bytes / (labelBytesMax + 4)) }, (_, at) =>
      at === 0 ? 'a' : `${at}`.padEnd(4) + fill(labelBytesMax - 4, character),
    );
  const rule = { key: 'zone', values: 'a' };
  const [shardId = 0, targetShardId = 0] = shardIds;
  const byName: Fields = {
    ...{ clusterId: cluster.clusterId, keyspace, shardId, targetShardId, storeId: 1, fromStoreId: 1, toStoreId: 4 },
    ...{ voters: 1, count: 1, on: rule, splitKey: 'k', key: 'k', permission: Permission.READ },
  };
  let serial = 0;
  const byType: Record<string, (varied?: string) => Fields> = {
    CreateKeyspaceRequest: () => ({ name: `k${serial}`, isRestore: Number(call.isRestore === true) }),
    SetKeyspacePolicyRequest: () => ({ policy: { voters: 1 } }),
    SetKeyspaceRangeRequest: () => ({ range: { prefix: 'p' } }),
    RemoveKeyspaceRangeRequest: () => ({ range: { prefix: 'p' } }),
    RangePolicy: (varied = '') => ({
      prefix: /^(prefix|start|end)/.test(varied) ? '' : 'p',
      ...(varied === 'spreadWithin' && { spread: 'zone' }),
      ...(varied === 'leaderFallbacks' && { leaderOn: { on: { key: 'disk', values: 'ssd' } } }),
    }),
    LabelRule: (varied) => (varied === 'excluded' ? { key: 'disk' } : rule),
    Entry: () => ({ key: 'store_down_ms', value: '60000' }),
    Role: () => ({ name: 'role' }),
    User: () => ({ name: 'user' }),
    Token: () => ({ user: 'user', hash: `${serial}`.padEnd(32) }),
    Label: () => ({ key: `k${serial}`, value: 'v' }),
    MembersAddRequest: () => ({ address: 'absent:1' }),
    RegisterStoreRequest: () => ({
      ...{ storeId: 0, address: `s${serial}:1`, directoryId: `s${serial}` },
      supportedVersions: { ...supportedVersions },
    }),
  };
  return {
    valid: (type, varied) => {
      serial++;
      const usual = Object.entries(byName).filter(([name]) => listFields(type)?.some((field) => field.name === name));
      return { ...Object.fromEntries(usual), ...byType[type]?.(varied) };
    },
    texts: () => [
      ...[
        '',
        ...sample(() => hugeText),
        fill(labelBytesMax, odd()),
        odd().repeat(2),
        `${fill(addressBytesMax - 2, odd())}:1`,
      ],
      ...textBytes.map((bytes) => fill(bytes)),
    ],
    numbers: [0, 1, ...beyond(limits.replicaCountMax, limits.metadataPageMax), 2 ** 31, 2 ** 32 - 1, 2 ** 53 - 1],
    counts: beyond(
      limits.spreadLevelsMax - 1,
      limits.leaderFallbacksMax,
      limits.neverLeadRulesMax,
      limits.labelsPerStoreMax,
    ),
    lists: () => [
      labels(2 * eagerRangeBytesMax, odd()),
      ...sample(() => labels(rulesBytesMax, 'a')),
      ...sample(() => labels(rulesBytesMax, '\u0001')),
      ...beyond(limits.rulesValuesMax).flatMap((length) => sample(() => Array.from({ length }, () => 'a'))),
    ],
  };
}

async function resetPolicy(cluster: ScriptedCluster): Promise<void> {
  const ranges = { ranges: [RangePolicy.fromPartial({ prefix: Buffer.from('p') })] };
  await cluster.call(AdminService.setKeyspacePolicy, { keyspace, policy: plainRules(3), ranges });
}

/** One call is swept in a cluster of its own, so that no other call has removed what it needs. */
class Sweep {
  readonly problems: string[] = [];
  accepted = 0;
  readonly #cluster: ScriptedCluster;

  constructor(cluster: ScriptedCluster) {
    this.#cluster = cluster;
  }

  get #state() {
    const { group } = this.#cluster;
    return group.memberOf(group.leader).state;
  }

  async run({ method, isRestore = false }: Call, values: SweepValues): Promise<void> {
    const rowBytesMax = isRestore ? limits.catalogFrameBytesMax : limits.keyspaceRowBytesMax;
    for (const { field, bytes } of sweepFields(method.path, values)) {
      const { keyspaces, metaRecord, requests } = this.#state;
      const { nextKeyspaceId } = metaRecord;
      const error = await this.#send(method, bytes);
      const report = (problem: string): void => void this.problems.push(`${field} (${bytes.length} B): ${problem}`);
      if (error !== null && error.length > limits.quotedTextMax) report(`an error has ${error.length} characters`);
      const recordBytes = Buffer.byteLength(requests.get(requests.lastSequence)?.response ?? '', 'base64');
      if (recordBytes > limits.recordedResponseBytesMax) report(`a recorded response has ${recordBytes} bytes`);
      if (error !== null) continue;
      this.accepted++;
      const rowBytes = Math.max(...rowsWithoutOperators(this.#state).map(({ value }) => value?.length ?? 0));
      if (rowBytes > rowBytesMax) report(`a row has ${rowBytes} bytes`);
      const created = keyspaces.get(nextKeyspaceId)?.name;
      for await (const rejection of this.#setAgain(method, created ?? keyspace))
        if (rejection !== null) report(`it cannot be set again: ${rejection}`);
      // Large keyspaces would fill the catalog, after which no request would reach the other limits.
      if (created !== undefined) await this.#cluster.call(AdminService.dropKeyspace, { name: created });
      else if (policyCalls.test(method.path)) await resetPolicy(this.#cluster);
    }
  }

  /** Returns the message of the error, or null. Unlike a real server, the simulated one does not bound requests. */
  async #send(method: Method, bytes: Buffer): Promise<string | null> {
    const cluster = this.#cluster;
    if (decodeRequest(method, bytes, usualRequestBounds.single, Infinity) instanceof UndecodableRequest)
      return 'the server does not decode the request';
    const { requestId } = await cluster.call(AdminService.newRequestId, {});
    // Scripted stores do not confirm access rules, so a change of them waits for its whole limit.
    const options = { timeoutMs: limits.accessWaitMs + 1_000, headers: { [requestIdKey]: requestId } };
    const reply = cluster.channel().unary({ ...method, requestSerialize: () => bytes }, {}, options);
    try {
      return (await cluster.group.clock.resolve(reply)).error?.message ?? null;
    } catch (error) {
      // Some calls wait for stores.
      if (error instanceof RpcError && error.failure === 'deadline') return error.message;
      throw error;
    }
  }

  #change(method: ServiceDefinition[string], part: object): Promise<string | null> {
    const { requestSerialize, requestDeserialize } = method as Method;
    const request = { ...requestDeserialize(Buffer.alloc(0)), clusterId: this.#cluster.clusterId, ...part };
    return this.#send(method as Method, requestSerialize(request));
  }

  /** Reads what the call may have changed, writes it back, and yields the error of each write. */
  async *#setAgain({ path }: Method, name: string): AsyncGenerator<string | null> {
    const cluster = this.#cluster;
    if (policyCalls.test(path)) {
      const { policy, ranges, revision } = await cluster.call(AdminService.getKeyspacePolicy, { keyspace: name });
      yield this.#change(adminMethods.setKeyspacePolicy, {
        keyspace: name,
        policy,
        ranges,
        expectedRevision: revision,
      });
      for (const range of ranges?.ranges ?? [])
        yield this.#change(adminMethods.setKeyspaceRange, { keyspace: name, range });
      const after = await cluster.call(AdminService.getKeyspacePolicy, { keyspace: name });
      yield after.revision === revision ? null : 'the revision has changed';
    } else if (path.endsWith('SetKeyspaceLimits')) {
      const { status } = await cluster.call(AdminService.getKeyspaceLimits, { keyspace });
      yield this.#change(AdminService.setKeyspaceLimits, { keyspace, ...status });
    } else if (path.endsWith('SetSettings')) {
      const { settings } = await cluster.call(AdminService.getSettings, {});
      const values = Object.fromEntries(settings.map((setting) => [setting.name, setting.value]));
      yield this.#change(AdminService.setSettings, { values });
    } else if (path.endsWith('Metadata/Set')) {
      for (const { key, value, version } of (await cluster.call(MetadataService.list, {})).entries)
        yield this.#change(MetadataService.set, { key, value, ifVersion: version });
    } else if (path.endsWith('Access/Change')) {
      const { roles, users, tokens } = must(
        (await cluster.call(AccessService.get, { tokenHashes: true })).rules,
        'rules',
      );
      for (const [$case, all] of Object.entries({ putRole: roles, putUser: users, putToken: tokens }))
        for (const value of all) yield this.#change(AccessService.change, { change: { change: { $case, value } } });
    } else if (path.endsWith('RegisterStore')) {
      const { storeId, address, labels, version, engine } = must(
        (await cluster.call(AdminService.listStores, {})).stores.at(-1),
        'a store',
      );
      const { directoryId } = this.#state.stores.find(storeId);
      const store = { storeId, address, labels, version, engine, directoryId, supportedVersions };
      yield this.#change(PlacementService.registerStore, store);
    }
  }

  async checkRestartAndGrowth(t: Test): Promise<void> {
    const cluster = this.#cluster;
    const { group } = cluster;
    for (const { memberId } of this.#state.members.all().slice(1))
      await cluster.call(MembersService.remove, { memberId, wait: true, force: true });
    const { leader } = group;
    const listKeyspaces = (): string => JSON.stringify([...this.#state.keyspaces.all()]);
    const before = listKeyspaces();
    leader.kill();
    leader.boot();
    await group.untilLed();
    t.ok(listKeyspaces() === before, 'the member restarts');
    const joining = group.newMachine();
    await cluster.call(MembersService.add, { address: joining.name });
    joining.boot();
    await group.clock.until(() => joining.member !== null, 'a new member starts');
    await group.untilVoters(group.running);
    const { responses } = await cluster.addStore('new');
    await cluster.until('a new store has the catalog', () => responses.some(({ catalog }) => catalog?.full === true));
    for (const machine of group.running) machine.kill();
  }
}

for (const call of calls) {
  const { method, isRestore = false } = call;
  await t.test(`${method.path}${isRestore ? ' of a restore' : ''} with seed ${firstSeed}`, async (t) => {
    const cluster = await ScriptedCluster.start(0, withoutBalance);
    for (const [at, disk] of ['ssd', 'ssd', 'hdd', 'hdd'].entries())
      await cluster.addStore(`store-${at}`, parseLabels(`zone=a,disk=${disk}`));
    await cluster.call(AdminService.createKeyspace, { name: keyspace, splitKeys: [Buffer.from('m')], wait: true });
    const shardIds = (await cluster.shards(keyspace)).map(({ route }) => route?.shard?.shardId ?? 0);
    if (policyCalls.test(method.path)) await resetPolicy(cluster);
    const sweep = new Sweep(cluster);
    await sweep.run(call, chooseValues(cluster, shardIds, call));
    t.strictSame(sweep.problems.slice(0, 10), []);
    if (/(Create|Set|Register)\w*$|Access\/Change$/.test(method.path) && !method.path.includes('Get'))
      t.ok(sweep.accepted > 1, 'requests pass the validation');
    await sweep.checkRestartAndGrowth(t);
  });
}
