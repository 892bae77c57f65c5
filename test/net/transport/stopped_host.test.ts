import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { assertMatch } from '../../support/assertions.js';
import { startHost } from './support/two_hosts.js';

const hostProcess = fileURLToPath(import.meta.resolve('./support/host_process.js'));

t.test('a paused process is detected on an open connection, and reconnects when it resumes', async (t) => {
  const child = fork(hostProcess, ['5'], { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] });
  t.teardown(() => child.kill('SIGKILL'));
  const [address] = (await once(child, 'message')) as [string];
  const a = await startHost({ hostId: 1 });
  t.teardown(() => a.stop());
  a.transport.setPeer(2, address);
  await a.recorder.until('peerUp');
  child.kill('SIGSTOP');
  await a.recorder.until('peerDown');
  t.notOk(a.transport.isConnected(2));
  t.equal(a.transport.sendForward(2, 1, Buffer.from('lost')), false);
  child.kill('SIGCONT');
  await a.recorder.until('peerUp', 2);
  assertMatch(t, a.recorder.events.at(-1), { incarnation: 5 });
});
