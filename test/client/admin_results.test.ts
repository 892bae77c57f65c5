import t from 'tap';
import ts from 'typescript';
import { must } from '../../src/base/assert.js';
import { startCluster } from '../../src/testing/index.js';
import { AdminClient } from '../../src/client/index.js';
import { assertMatch, assertRejects } from '../support/assertions.js';

t.test('states and roles are names, and every list can be awaited', async (t) => {
  await using cluster = await startCluster({ stores: 4 });
  using admin = await AdminClient.connect(cluster.connection);
  const keyspace = await admin.createKeyspace('orders', { shards: 1, replicas: 1, wait: true });
  assertMatch(t, keyspace, { state: 'ready', partitioning: 'hash' });
  const shards = await admin.listShards({ keyspace: 'orders' });
  t.strictSame(await Array.fromAsync(admin.listShards('orders'), (one) => one.shardId), [shards[0]?.shardId]);
  const { shardId, replicas, leaderStoreId } = must(shards[0], 'a shard');
  assertMatch(t, replicas, [{ storeId: leaderStoreId, role: 'voter' }]);
  const storeId = (leaderStoreId % 4) + 1;
  t.strictSame(await admin.listShards({ keyspace: 'orders', storeId }), []);
  t.equal((await admin.addReplica({ shardId, storeId, learner: true, wait: true })).state, 'success');
  assertMatch(t, (await admin.listOperators({ history: true, shardId })).at(-1), { state: 'success' });
  assertMatch(t, await admin.locateKey('orders', 'key'), {
    shard: { shardId },
    stores: [{ state: 'up' }, { state: 'up' }],
  });
  t.strictSame(new Set((await admin.clusterStatus()).stores.map(({ state }) => state)), new Set(['up']));
  t.equal((await admin.listMembers())[0]?.role, 'voter');
  // @ts-expect-error Release 0.7.0 took the store by position.
  await assertRejects(t, admin.listShards('orders', storeId), { code: 'INVALID_ARGUMENT' });
  // @ts-expect-error If this flag were ignored, maintenance would become a full drain.
  await assertRejects(t, admin.drainStore(storeId, undefined, true), { code: 'INVALID_ARGUMENT' });
  // @ts-expect-error Release 0.7.0 took flags by position.
  await assertRejects(t, admin.drainStore(storeId, true), { code: 'INVALID_ARGUMENT' });
});

t.test('the package exports every type in the results of AdminClient', async (t) => {
  const entry = 'dist/src/client/index.d.ts';
  const program = ts.createProgram([entry], { module: ts.ModuleKind.NodeNext, strict: true, types: [] });
  const checker = program.getTypeChecker();
  const module = must(checker.getSymbolAtLocation(must(program.getSourceFile(entry), entry)), 'a module');
  const symbols = checker.getExportsOfModule(module).map((symbol) => checker.getAliasedSymbol(symbol));
  const exported = new Set(symbols.map((symbol) => checker.getDeclaredTypeOfSymbol(symbol)));
  const missing = new Set<string>();
  const visited = new Set<ts.Type>();
  const visit = (type: ts.Type, where: string): void => {
    if (visited.has(type)) return;
    visited.add(type);
    const file = type.getSymbol()?.declarations?.[0]?.getSourceFile();
    if (type.isUnion()) for (const member of type.types) visit(member, where);
    else if (checker.isArrayType(type)) visit(must(type.getNumberIndexType(), 'an element'), where);
    else if (type.flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection)) {
      if (type.isClassOrInterface() && file !== undefined && program.isSourceFileDefaultLibrary(file)) return;
      if (type.getSymbol()?.name === 'Uint8Array' || type.getStringIndexType() || type.getNumberIndexType()) return;
      if (!exported.has(type)) missing.add(`${checker.typeToString(type)} of ${file?.fileName ?? where}`);
      for (const field of type.getProperties()) visit(checker.getTypeOfSymbol(field), where);
    }
  };
  const client = symbols.find(({ name }) => name === 'AdminClient');
  for (const method of checker.getDeclaredTypeOfSymbol(must(client, 'AdminClient')).getProperties()) {
    for (const signature of checker.getTypeOfSymbol(method).getCallSignatures())
      visit(must(checker.getAwaitedType(signature.getReturnType()), 'a result'), method.name);
  }
  t.ok(visited.size > 50, 'the walk finds the types');
  t.strictSame([...missing], []);
});
