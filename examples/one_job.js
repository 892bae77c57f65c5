// Leader election: a job that runs in only one of several processes. It adds the numbers in an inbox to a
// total. Start it three times, then stop the leader to see another process take over.
//
//     node examples/one_job.js
//     npm exec -- skerry kv set inbox/1 30
import { connect } from 'skerry';

const kv = await connect({ placement: process.env.SKERRY_PLACEMENT ?? '127.0.0.1:4000' });
const name = `process ${process.pid}`;
const end = new AbortController();
process.once('SIGTERM', () => end.abort());

async function addUp(term) {
  const total = await kv.get('total');
  const write = kv.atomic().holding(term).check(total);
  let sum = Number(total.value ?? 0);
  let found = 0;
  for await (const { key, value } of kv.list({ prefix: 'inbox/' }, { limit: 1_000 })) {
    sum += Number(value);
    found++;
    write.delete(key);
  }
  if (found === 0) return;
  // holding(term) makes the store check a fencing token. If this process was paused and another one has become
  // the leader, the write is rejected, so no number is counted twice.
  const { ok } = await write.set('total', sum).commit();
  if (ok) console.log(`${name}: the total is ${sum}`);
}

console.log(`${name} is ready`);
try {
  for await (const term of kv.lead('adding up', { ttl: 5_000, value: name, signal: end.signal })) {
    console.log(`${name} leads`);
    while (!term.signal.aborted) {
      await addUp(term);
      await new Promise((resolve) => setTimeout(resolve, 200));
    }
  }
} catch (error) {
  if (error.code !== 'ABORTED') throw error;
}
await kv.close();
