import t from 'tap';
import { spawnWorker } from './workers.js';

await t.test('a worker that is killed within a response fails only that call', async (t) => {
  const output = '{"id":1,"value":"whole"}\n{"id":2,"value":"cut';
  const code = `fs.writeSync(1, ${JSON.stringify(output)}); process.kill(process.pid, 'SIGKILL');`;
  const worker = spawnWorker('test', [process.execPath, '-e', `process.stdin.once('data', () => { ${code} })`]);
  const get = { op: 'get', key: 'a', timeoutMs: 1_000 } as const;
  const [whole, cut] = [worker.call(get), worker.call(get)];
  await t.rejects(cut, /exited with SIGKILL/);
  t.equal((await whole).value, 'whole');
});
