import t from 'tap';
import { ancestryRunsMax, judgeAncestry } from '../../../../src/model/ancestry.js';
import { connectStores, type Contact, openSession, Server } from './servers.js';

let starts = 0;
const restart = async ({ directory }: Pick<Server, 'directory'>): Promise<Server> =>
  (await Server.start(directory, ++starts)).write(10);
const create = (logId: string): Promise<Server> => restart({ directory: { logId, syncedSequence: 0, files: {} } });

async function restartInIsolation(server: Server): Promise<Server> {
  let last = server;
  for (let runs = 0; runs < 2 * ancestryRunsMax; runs++) last = await restart(last);
  return last;
}

const contacts: Record<string, (server: Server, witness: Server) => Promise<Contact>> = {
  'a peer': (server, witness) => connectStores(server, witness, 1, 2),
  placement: (server, witness) => openSession(server, witness, 1),
  'a store': async (member, witness) => {
    const [store, leader, isConnected] = await openSession(witness, member, 1);
    return [leader, store, isConnected];
  },
};

for (const [name, contact] of Object.entries(contacts)) {
  t.test(`after many starts in isolation, ${name} refuses a copy and accepts the original`, async (t) => {
    const beforeAcceptance = await restartInIsolation(await create('server'));
    const [afterAcceptance, informed] = await contact(beforeAcceptance, await create('witness'));
    const [original, witness] = await contact(await afterAcceptance.write(10), informed);
    const connects = async (server: Server) => (await contact(await restartInIsolation(server), witness))[2];
    t.equal(await connects(beforeAcceptance), false);
    t.equal(await connects(afterAcceptance), false);
    t.equal(await connects(original), true);
  });
}

t.test('a server is no copy for a witness whose acceptance it did not record before a crash', async (t) => {
  const server = await restart(await restart(await create('server')));
  const [, witnessed] = await server.call(['first frame'], ({ tracker }) => {
    tracker.reportPosition();
    return tracker.present();
  });
  const [, presented] = await (await restartInIsolation(server)).call(['present'], ({ tracker }) => tracker.present());
  t.equal(judgeAncestry(presented, witnessed), 'continues');
});
