import cron from 'node-cron';
import t from 'tap';
import { runCoordinator } from '../../../src/client/adapters/node_cron.js';
import { kvsFor } from './support.js';

/** Runs the real node-cron in three replicas of a service, each with its own connection. */

t.test('each run of a job happens in one of three replicas', async (t) => {
  const runs: string[] = [];
  const skipped: string[] = [];
  const replicas = await kvsFor(t, 3);
  await new Promise<void>((resolve) => {
    const seen = (): void => {
      if (runs.length >= 3 && skipped.length >= 6) resolve();
    };
    for (const kv of replicas) {
      const job = cron.schedule('* * * * * *', ({ dateLocalIso }) => void runs.push(dateLocalIso), {
        name: 'report',
        distributed: true,
        runCoordinator: runCoordinator(kv.at('cron')),
      });
      t.teardown(() => job.destroy());
      job.on('execution:finished', seen);
      job.on('execution:skipped', ({ reason }) => {
        skipped.push(String(reason));
        seen();
      });
    }
  });
  t.equal(new Set(runs).size, runs.length, 'no run twice');
  t.strictSame(new Set(skipped), new Set(['not-elected']));
});
