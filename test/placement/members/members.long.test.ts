import { once } from 'node:events';
import { cpSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { AdminClient } from '../../../src/client/index.js';
import { MembersMeetRequest, MembersService } from '../../../src/gen/skerry/v1/members.js';
import { PlacementService, StoreSessionRequest } from '../../../src/gen/skerry/v1/placement.js';
import { freePorts } from '../../../src/tools/local_cluster/free_ports.js';
import { prepareDataDirectory } from '../../../placement/group/member_directory.js';
import { transportClusterId } from '../../../placement/placement_server.js';
import { assertRejects } from '../../support/assertions.js';
import type { RunningMember } from '../support/running_members.js';
import { call, passStoreThrough, raftOfSeveral, startMember, startMembers, until } from '../support/running_members.js';
import { testDirectory } from '../../support/test_directory.js';

/** Three members in this process, on real ports, logs and engines. */
const directory = testDirectory(t);
let directories = 0;
function freshDirectory(): string {
  return `${directory}/${directories++}`;
}

function leaderOf(members: readonly RunningMember[]): RunningMember | undefined {
  return members.find((m) => m.server.isLeading);
}

async function untilLed(members: readonly RunningMember[]): Promise<RunningMember> {
  await until('a member leads a cluster with a name that all know', () => {
    return leaderOf(members) !== undefined && members.every((m) => m.server.clusterId !== 0);
  });
  const leader = leaderOf(members);
  if (leader === undefined) throw new Error('no leader');
  return leader;
}

t.test('a member that lost its disk, or has an old copy of it, is rejected by the others', async (t) => {
  const dataDir = freshDirectory();
  const members = await startMembers(dataDir, { balance: false });
  const leader = await untilLed(members);
  const lost = members.find((m) => m !== leader);
  if (lost === undefined) throw new Error('three members');
  t.teardown(() => Promise.all(members.filter((m) => m !== lost).map((m) => m.stop())));
  const list = members.map((m) => ({ id: m.memberId, address: m.server.address }));
  const directory = join(dataDir, `member-${lost.memberId}`);
  const start = (): Promise<RunningMember> => startMember(dataDir, lost.memberId, list, { raft: raftOfSeveral });
  await lost.stop();
  cpSync(directory, `${directory}-copy`, { recursive: true });
  const back = await start();
  const { clusterId } = leader.server;
  await passStoreThrough(leader.server.address);
  const admin = await AdminClient.connect({ placement: leader.server.address });
  t.teardown(() => admin.close());
  // The last batch of a log is never witnessed, so the copy must lack two.
  for (let batches = 0; batches < 2; batches++) {
    const request = { clusterId, count: 10, session: false };
    t.ok((await call(leader.placement, PlacementService.allocateIds, request)).firstId > 0);
    await until('it has everything', async () => {
      return (await admin.listMembers()).every((m) => m.reachable && m.lag === 0);
    });
  }
  await back.stop();
  rmSync(directory, { recursive: true });
  await assertRejects(t, start(), {
    name: 'MemberDirectoryError',
    message: /a different data directory.*member remove/,
  });
  rmSync(directory, { recursive: true });
  cpSync(`${directory}-copy`, directory, { recursive: true });
  await assertRejects(t, start(), { name: 'MemberDirectoryError', message: /is an old copy.*member remove/ });
  t.ok(
    (await admin.listMembers()).some((m) => m.leader),
    'the others still serve',
  );
});

t.test('a majority forms a new cluster, unless a store of an existing one has called', async (t) => {
  const startMajority = async () => {
    const dataDir = freshDirectory();
    const list = (await freePorts(3)).map((port, at) => ({ id: at + 1, address: `127.0.0.1:${port}` }));
    const start = (id: number): Promise<RunningMember> => startMember(dataDir, id, list, { raft: raftOfSeveral });
    const members = await Promise.all([start(1), start(2)]);
    t.teardown(() => Promise.all(members.map((m) => m.stop())));
    return { members, transportId: transportClusterId(list.map(({ id, address }) => ({ memberId: id, address }))) };
  };
  const { members: called, transportId } = await startMajority();
  const { path, requestSerialize, responseDeserialize } = PlacementService.storeSession;
  const session = called[0].placement.makeBidiStreamRequest(path, requestSerialize, responseDeserialize);
  session.end(StoreSessionRequest.fromPartial({ clusterId: 8, storeId: 1 }));
  await once(session, 'data');

  // This group starts later, so the first one has finished listening when this one has a leader.
  await untilLed((await startMajority()).members);
  for (const { placement } of called) {
    const request = MembersMeetRequest.fromPartial({ transportId, memberId: 3, directoryId: 'third' });
    const { error, takesPart } = await call(placement, MembersService.meet, request);
    t.strictSame({ error, takesPart }, { error: undefined, takesPart: false });
  }
});

t.test('a directory that has never participated cannot join while no member responds', async (t) => {
  const dataDir = freshDirectory();
  await prepareDataDirectory(join(dataDir, 'member-2'), 2, { transportId: 7, joinedClusterId: 8 });
  const settings = { members: undefined, join: ['127.0.0.1:1'], address: '127.0.0.1:2' };
  await assertRejects(t, startMember(dataDir, 2, [], settings), {
    name: 'MemberDirectoryError',
    message: /no member of a running placement group/,
  });
});

t.test('a joining member that waits for a member that never starts joins once that member is removed', async (t) => {
  const dataDir = freshDirectory();
  const first = await startMember(dataDir);
  t.teardown(() => first.stop());
  await passStoreThrough(first.server.address);
  const admin = await AdminClient.connect({ placement: first.server.address });
  t.teardown(() => admin.close());
  const [mistaken, address] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  if (mistaken === undefined || address === undefined) throw new Error('two ports');
  const mistakenId = await admin.addMember(mistaken);
  const memberId = await admin.addMember(address);
  const settings = { members: undefined, join: [first.server.address], address };
  const joining = await startMember(dataDir, memberId, [], settings);
  t.teardown(() => joining.stop());
  t.equal(joining.server.clusterId, 0, 'half of the others are no majority');
  await admin.removeMember(mistakenId);
  await until('it takes part', () => joining.server.clusterId !== 0 || joining.fatal.length > 0);
  t.strictSame(joining.fatal, []);
});

t.test(
  'members whose addresses all changed at the same time find each other through their configurations',
  async (t) => {
    const dataDir = freshDirectory();
    const before = await startMembers(dataDir);
    const { clusterId, address } = (await untilLed(before)).server;
    await passStoreThrough(address);
    await until('all have the records of all', async () => {
      const admin = await AdminClient.connect({ placement: before.map((m) => m.server.address) });
      const members = await admin.listMembers().finally(() => admin.close());
      return members.length === 3 && members.every((m) => m.lag === 0);
    });
    await Promise.all(before.map((m) => m.stop()));
    // The members restart on different ports.
    const after = await startMembers(dataDir);
    t.teardown(() => Promise.all(after.map((m) => m.stop())));
    t.equal((await untilLed(after)).server.clusterId, clusterId);
  },
);
