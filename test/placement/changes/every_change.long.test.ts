import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { AdminClient } from '../../../src/client/index.js';
import { AdminService, type Operator } from '../../../src/gen/skerry/v1/admin.js';
import { type Dial, RpcError } from '../../../src/net/rpc/channel.js';
import { requestIdKey } from '../../../src/net/rpc/member_rotation.js';
import type { PlacementMachine } from '../../../src/testing/machines/placement_machine.js';
import type { CommandOutcome } from '../../../placement/state/commands.js';
import type { UnaryReply } from '../../../placement/calls/unary.js';
import { keyspaceName } from '../../sim/workload.js';
import { reasonOf } from '../support/scripted_cluster.js';
import { startWholeCluster, type WholeCluster } from '../support/whole_cluster.js';
import { changes } from './change_table.js';

/* Runs every changing call through AdminClient, with each fault at the command that makes the change. */

interface FaultSite {
  readonly whole: WholeCluster;
  readonly leader: PlacementMachine;
  readonly propose: () => Promise<CommandOutcome>;
  readonly loseResponse: () => void;
}

const expired = 'failedPrecondition REQUEST_ID_EXPIRED';
/** The responses of all other calls can contain keys of the keyspace, so its drop erases them. */
const callsWithoutKeys = /\/(CreateKeyspace|DropKeyspace|SetSettings|RepairTime|DrainStore|RemoveStore)$/;

/** Longer than the 3 s of one attempt of a read. */
const slowSyncMs = 4_000;

/** The handler of a killed process never continues. */
function restart(machine: PlacementMachine): Promise<never> {
  machine.kill();
  machine.boot();
  return new Promise(() => undefined);
}

function stallDisks({ whole: { cluster, runtime }, propose }: FaultSite): Promise<CommandOutcome> {
  for (const machine of cluster.placements) {
    machine.slowSyncMs = slowSyncMs;
    runtime.after(100, () => (machine.slowSyncMs = 0));
  }
  return propose();
}

const faults: Record<string, (site: FaultSite) => Promise<CommandOutcome>> = {
  'a lost response': ({ propose, loseResponse }) => propose().finally(loseResponse),
  'a failover before the commit': ({ leader }) => restart(leader),
  'a failover after the commit': ({ leader, propose }) => propose().then(() => restart(leader)),
  'a leader that is deposed during the commit': ({ whole: { cluster }, leader, propose }) => {
    for (const { name } of cluster.placements) if (name !== leader.name) cluster.net.cut(name, leader.name);
    return propose().finally(() => cluster.net.healAll());
  },
  'a slow disk': stallDisks,
  'a retry that overtakes a slow disk': (site) => {
    site.whole.cluster.net.rpc.drop('client');
    return stallDisks(site);
  },
};

interface SentChange {
  readonly path: string;
  readonly firstReply: unknown;
  readonly resend: () => Promise<unknown>;
}

async function setUp(t: Test) {
  const whole = await startWholeCluster(t, { stores: 3, placements: 3 }, { splitKeys: [] });
  const { clock, cluster, runtime } = whole;
  await whole.admin((admin) => admin.dropKeyspace(keyspaceName));
  const wire = { losesResponse: false, sent: new Map<string, SentChange>() };
  const dial: Dial = (address) => {
    const channel = whole.dial(address);
    const unary = channel.unary.bind(channel);
    channel.unary = async (method, request, options) => {
      const reply = await unary(method, request, options);
      const id = options.headers?.[requestIdKey];
      if (id === undefined || (reply as { error?: unknown }).error !== undefined) return reply;
      const resend = () => whole.dial(address).unary(method, { ...request, wait: false }, options);
      if (!wire.sent.has(id)) wire.sent.set(id, { path: method.path, firstReply: reply, resend });
      if (!wire.losesResponse) return reply;
      wire.losesResponse = false;
      throw new RpcError('failed', 'the connection was lost');
    };
    return channel;
  };
  const placement = cluster.environment.placementSeeds();
  const admin = await clock.resolve(AdminClient.connect({ placement, runtime, dial, timeoutMs: 20_000 }));
  t.teardown(() => admin.close());
  return { whole, admin, wire, state: () => must(cluster.placementLeader(), 'a leader').state };
}

/** Leaves out how far an operator or a new keyspace had progressed. */
function toResult(reply: unknown): object {
  const { operator, keyspace } = reply as { operator?: Operator; keyspace?: object };
  return {
    ...(reply as object),
    operator: [operator?.operatorId, operator?.steps],
    keyspace: { ...keyspace, state: 0 },
  };
}

for (const [title, inject] of Object.entries(faults)) {
  t.test(`every change is applied once, and succeeds, despite ${title}`, async (t) => {
    const scene = await setUp(t);
    const { whole, wire, state } = scene;
    const { clock, cluster } = whole;
    const untilLed = () =>
      clock.until(
        () =>
          cluster.placementLeader() !== null &&
          cluster.placements.every(({ member }) => (member?.leaderId() ?? 0) !== 0),
        'all members know a leader',
      );
    const checkLateRetries = async (isErased: (path: string) => boolean): Promise<void> => {
      // A deposed leader must end its partition before it is killed.
      await untilLed();
      const records = state().requests.lastSequence;
      for (const machine of cluster.placements) void restart(machine);
      await untilLed();
      t.equal(wire.sent.size, records - 2, 'all changes but the creation and drop of the first keyspace are resent');
      for (const { path, firstReply, resend } of wire.sent.values()) {
        const reply = await clock.resolve(resend());
        if (isErased(path)) t.equal(reasonOf((reply as UnaryReply).error), expired, `the drop has erased ${path}`);
        else t.strictSame(toResult(reply), toResult(firstReply), 'a late retry gets the first result');
      }
      t.equal(state().requests.lastSequence, records, 'and commits nothing');
    };
    for (const [name, { prepare, call, isApplied }] of Object.entries(changes)) {
      if (name === 'dropKeyspace') await checkLateRetries(() => false);
      await untilLed();
      await clock.resolve(Promise.resolve(prepare?.(scene)));
      const leader = must(
        cluster.placements.find(({ member }) => member === cluster.placementLeader()),
        'a leader',
      );
      const { proposer } = must(leader.member, 'a member');
      const original = proposer.tryPropose.bind(proposer);
      const hits: object[] = [];
      proposer.tryPropose = (command, unknownOutcome) => {
        const propose = () => original(command, unknownOutcome);
        if (command.claim === undefined) return propose();
        proposer.tryPropose = original;
        hits.push({ path: command.claim.path, isAtomic: command.kind !== 'recordRequest' });
        return inject({ whole, leader, propose, loseResponse: () => (wire.losesResponse = true) });
      };
      const recordsBefore = state().requests.lastSequence;
      if (isApplied !== null) t.notOk(isApplied(scene), `${name} has something to do`);
      await clock.resolve(call(scene));
      const { path } = AdminService[name as keyof typeof AdminService];
      t.strictSame(hits, [{ path, isAtomic: isApplied !== null }], `${name} met the fault`);
      if (isApplied !== null) t.ok(isApplied(scene), `${name} is applied`);
      t.equal(state().requests.lastSequence, recordsBefore + 1, `${name} is committed once`);
    }
    await checkLateRetries((path) => !callsWithoutKeys.test(path));
  });
}
