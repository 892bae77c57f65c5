import { cpSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { AdminClient } from '../../../src/client/index.js';
import { freePorts } from '../../../src/tools/local_cluster/free_ports.js';
import { furtherTest } from '../../support/rounds.js';
import { testDirectory } from '../../support/test_directory.js';
import { passStoreThrough, raftOfSeveral, type RunningMember, startMember, until } from '../support/running_members.js';

// A power cut keeps the Raft log, but can take the engine back to any earlier state.
furtherTest(t, 'the first member starts whichever changes of its group its engine has lost', async (t) => {
  const running = new Map<number, RunningMember>();
  const stopAll = (): Promise<unknown> => Promise.all([...running.values()].map((member) => member.stop()));
  const root = testDirectory(t);
  t.teardown(stopAll);
  const addresses = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
  const start = async (id: number): Promise<void> => {
    const joining = id === 1 ? {} : { members: undefined, join: [addresses[0]], address: addresses[id - 1] };
    running.set(id, await startMember(root, id, { 1: addresses[0] }, { raft: raftOfSeveral, ...joining }));
  };
  await start(1);
  await passStoreThrough(must(addresses[0], 'an address'));
  const admin = await AdminClient.connect({ placement: addresses, timeoutMs: 60_000 });
  t.teardown(() => admin.close());
  const untilVoters = (count: number): Promise<void> =>
    until(`${count} voters have caught up`, async () => {
      return (await admin.listMembers()).filter(({ role, lag }) => role === 'voter' && lag === 0).length === count;
    });

  const engine = join(root, 'member-1/engine');
  for (const address of addresses.slice(1)) {
    await running.get(1)?.stop();
    cpSync(engine, join(root, `engine-of-${running.size}`), { recursive: true });
    await start(1);
    await untilVoters(running.size);
    await start(await admin.addMember(address));
    await untilVoters(running.size);
  }

  // Without the others, the member cannot end its start by winning an election.
  await stopAll();
  for (const voters of [2, 1]) {
    await running.get(1)?.stop();
    rmSync(engine, { recursive: true });
    cpSync(join(root, `engine-of-${voters}`), engine, { recursive: true });
    await t.resolves(start(1), `with the engine of a group of ${voters}`);
  }
  await Promise.all([start(2), start(3)]);
  await untilVoters(3);
  t.strictSame(
    [...running.values()].flatMap(({ fatal }) => fatal),
    [],
  );
});
