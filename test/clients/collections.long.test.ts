import t from 'tap';
import { z } from 'zod';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { Prng } from '../../src/base/prng.js';
import { hasErrorCode } from '../../src/client/errors.js';
import { connect, type Entry, type Schema } from '../../src/client/index.js';
import { clusterFor } from '../cluster/support.js';
import { listSeeds } from '../support/seeds.js';
import { runHosted } from '../tools/cli/support/run_hosted.js';
import { skipWithoutGo } from './go_toolchain.js';
import { skipWithoutPython } from './python_toolchain.js';
import { startWorkers } from './workers.js';

/* Programs with different schemas, plain writes from all three languages and imports share a collection. */

type User = Record<string, unknown>;

const indexes = { byEmail: { on: ['email'], unique: true }, byRole: { on: ['role'] } } as const;
const fields = { id: z.number(), email: z.string().toLowerCase().optional() };
const schemas = [
  z.object({ ...fields, role: z.string().default('member') }),
  z.object({ ...fields, role: z.string().default('guest') }),
  z.looseObject({ ...fields, role: z.string().optional() }),
  undefined,
] as (Schema<User> | undefined)[];
const listValues = (list: AsyncIterable<Entry<User>>): Promise<User[]> => Array.fromAsync(list, ({ value }) => value);

t.test('every lookup equals a filter over list()', { skip: skipWithoutGo || skipWithoutPython }, async (t) => {
  const cluster = await clusterFor(t, { stores: 3 });
  const splitKeys = [['users', 3], ['users#indexes']];
  await cluster.withAdmin((admin) => admin.createKeyspace('default', { splitKeys, wait: true }));
  const workers = await startWorkers(cluster, packageRoot);
  t.teardown(() => Promise.all(workers.map((worker) => worker.close())));
  await using kv = await connect({ ...cluster.connection, timeoutMs: 30_000 });
  const programs = await Array.fromAsync(schemas, (schema) => kv.collection('users', { schema, key: 'id', indexes }));
  const problems: string[] = [];
  const seen = new Set<string>();

  async function write(prng: Prng): Promise<void> {
    const pick = <T>(choices: readonly T[]): T => choices[prng.int(0, choices.length - 1)] as T;
    const id = prng.int(0, 5);
    const user = { id, ...pick([{}, { email: pick(['a', 'b', 'c']) }]), ...pick([{}, { role: 'admin' }]) };
    const [key, worker, timeoutMs] = [['users', id], pick(workers), 30_000];
    const kind = pick(['set', 'set', 'update', 'import', 'put', 'atomic', 'delete'] as const);
    if (kind === 'import') {
      const env = { SKERRY_PLACEMENT: cluster.placement };
      const { code, stderr } = await runHosted(['kv', 'import', '--key', 'id', '--key-prefix', '["users"]'], {
        env,
        input: JSON.stringify(user),
      });
      if (code === 0) seen.add(kind);
      else if (!/line 1.*is unique/.test(stderr)) problems.push(stderr);
    } else if (kind === 'set' || kind === 'update') {
      const users = pick(programs);
      await (kind === 'set' ? users.set(user) : users.update(id, (old) => ({ ...old, ...user }))).catch(
        (error: unknown) => {
          if (!hasErrorCode(error, 'ALREADY_EXISTS')) throw error;
        },
      );
    } else {
      const puts = [key, ['users', id + 3], ['zone']].map((one) => ({ key: one, value: 'x' }));
      const { error, message = '', mayBeApplied } = await worker.call({ op: kind, key, value: 'x', puts, timeoutMs });
      const isRejected = error === 'FAILED_PRECONDITION' && message.includes('"users"') && mayBeApplied !== true;
      if (kind === 'delete' ? error !== undefined : !isRejected)
        problems.push(`${worker.language} ${kind}: ${error} ${message}`);
      if (isRejected) seen.add(`${worker.language} ${kind}`);
    }
  }

  for (const seed of listSeeds(1)) {
    const prng = new Prng(seed);
    for (let round = 0; round < 40; round++) {
      await Promise.all(Array.from({ length: 5 }, () => write(prng)));
      const users = must(programs[round % programs.length], 'a program');
      const all = await listValues(users.list());
      for (const [name, { on }] of Object.entries(indexes)) {
        const values = all.flatMap((user) => (user[on[0]] as string | undefined) ?? []).sort();
        const expected = [...new Set(values)].flatMap((value) => all.filter((user) => user[on[0]] === value));
        t.strictSame(await listValues(users.index(name as 'byRole').list()), expected, `${name} in round ${round}`);
        if (name === 'byEmail') t.equal(new Set(values).size, values.length);
      }
    }
  }
  t.strictSame(problems, []);
  t.equal(seen.size, 7, [...seen].join());
  t.equal((await kv.get(['zone'])).value, null);
});
