import type { Test } from 'tap';
import { connect, type Kv } from '../../../src/client/index.js';
import type { LocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import { assertMatch } from '../../support/assertions.js';

interface User {
  readonly name: string;
}

/** Runs typical application patterns with the typed client, which creates the keyspace `default`. */
export async function checkTypedClient(t: Test, cluster: LocalCluster): Promise<void> {
  await using kv: Kv = await connect({ placement: cluster.placement, timeoutMs: 60_000, connectTimeoutMs: 60_000 });

  const key = ['user', 7];
  assertMatch(t, await kv.get<User>(key), { value: null, revision: null });
  await kv.set(key, { name: 'Ada' });
  const { value, revision } = await kv.get<User>(key);
  t.strictSame(value, { name: 'Ada' });
  const next = { name: 'Grace' };
  assertMatch(t, await kv.atomic().check({ key, revision }).set(key, next).commit(), { ok: true });
  const late = await kv.atomic().check({ key, revision }).set(key, { name: 'Eve' }).commit();
  assertMatch(t, late, { ok: false, conflicts: [key] }, 'a conflict is a result, not an exception');
  t.strictSame((await kv.get(key)).value, next);

  await kv.set(['session', 'a'], { user: 7 }, { expireIn: 30 * 60_000 });
  const { expiresAt } = await kv.get(['session', 'a']);
  t.ok((expiresAt ?? 0) > Date.now());

  const schema = async (): Promise<unknown> => (await kv.get('schema')).value;
  const lock = await kv.lock('migrate');
  assertMatch(t, await kv.atomic().holding(lock).set('schema', 7).commit(), { ok: true });
  t.equal(await schema(), 7);
  // The lock is deleted before its holder has noticed.
  await kv.locks.delete('migrate');
  assertMatch(t, await kv.atomic().holding(lock).set('schema', 8).commit(), { ok: false });
  t.equal(await schema(), 7, 'the write of a lock that was lost has no effect');

  const flags = new Map<string, unknown>();
  for await (const changes of kv.watch({ prefix: ['flags'] })) {
    for (const change of changes) if (change.type === 'set') flags.set(String(change.entry.key), change.entry.value);
    // An empty list marks the end of the initial state. Every later change is delivered.
    if (changes.length === 0) await kv.set(['flags', 'beta'], true);
    if (flags.size > 0) break;
  }
  t.strictSame([...flags], [['flags,beta', true]]);

  const terms: string[] = [];
  for await (const term of kv.lead('scheduler')) {
    terms.push(term.token);
    t.equal(term.signal.aborted, false);
    if (terms.length === 2) break;
    await term.resign();
    t.equal(term.signal.aborted, true);
  }
  t.ok((terms[1] ?? '') > (terms[0] ?? ''), 'a later term has a later token');
}
