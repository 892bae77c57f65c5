import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import t from 'tap';
import ts from 'typescript';
import { must } from '../../../src/base/assert.js';
import { AdminClient, MetaClient, SkerryClient } from '../../../src/client/index.js';
import { openKv } from '../../../src/frontends/deno_kv/adapter.js';
import { startCluster } from '../../../src/testing/index.js';
import { assertRejects, assertThrows } from '../../support/assertions.js';

const endingMethods = ['close', 'stop', 'release', 'resign', 'disable', 'return'];

/** Maps each type that the package's exports hand out, and that can be ended, to whether it is disposable. */
function findResources(): Map<string, boolean> {
  const { exports } = JSON.parse(readFileSync('package.json', 'utf8')) as {
    exports: Record<string, { types?: string }>;
  };
  const entries = Object.values(exports).flatMap(({ types }) => (types === undefined ? [] : [resolve(types)]));
  const lib = ['lib.es2023.d.ts', 'lib.esnext.disposable.d.ts'];
  const program = ts.createProgram(entries, { lib, types: ['node'], strict: true, module: ts.ModuleKind.NodeNext });
  const checker = program.getTypeChecker();
  const resources = new Map<string, boolean>();
  const seen = new Set<ts.Symbol | ts.Type>();
  const isOwn = (symbol: ts.Symbol): boolean =>
    symbol.declarations?.some((node) => node.getSourceFile().fileName.startsWith(resolve('dist'))) === true;
  const isPublic = (symbol: ts.Symbol): boolean => !symbol.getJsDocTags().some(({ name }) => name === 'internal');
  const visit = (type: ts.Type): void => {
    if (seen.has(type)) return;
    seen.add(type);
    if (type.isUnion()) {
      type.types.forEach(visit);
      return;
    }
    const properties = type.getProperties();
    // history.release(id) ends a hold, not the history.
    const isEnding = (member: ts.Symbol): boolean =>
      endingMethods.includes(member.name) &&
      checker
        .getTypeOfSymbol(member)
        .getNonNullableType()
        .getCallSignatures()
        .some((signature) => signature.parameters.every(({ name }) => name !== 'id'));
    if (properties.some(isEnding))
      resources.set(
        checker.typeToString(type),
        properties.some(({ name }) => /^__@(asyncD|d)ispose@/.test(name)),
      );
    for (const signature of [...type.getCallSignatures(), ...type.getConstructSignatures()])
      visit(signature.getReturnType());
    if (['Promise', 'AsyncGenerator', 'Array', 'ReadonlyArray'].includes(type.getSymbol()?.name ?? ''))
      checker.getTypeArguments(type as ts.TypeReference).forEach(visit);
    for (const member of properties.filter((one) => isOwn(one) && isPublic(one))) {
      // A generic member has a symbol for each instantiation, but one declaration.
      const declared = member.valueDeclaration;
      if (declared !== undefined) visit(checker.getTypeAtLocation(declared));
    }
  };
  for (const entry of entries) {
    const module = must(checker.getSymbolAtLocation(must(program.getSourceFile(entry), entry)), 'a module');
    for (const exported of checker.getExportsOfModule(module)) {
      const symbol = (exported.flags & ts.SymbolFlags.Alias) === 0 ? exported : checker.getAliasedSymbol(exported);
      visit(checker.getTypeOfSymbol(symbol));
      visit(checker.getDeclaredTypeOfSymbol(symbol));
    }
  }
  return resources;
}

t.test('every exported type that can be ended is declared as disposable', async (t) => {
  const resources = findResources();
  const names = [...resources.keys()].map((name) => name.replace(/<.*/, ''));
  for (const name of ['Kv', 'AdminClient', 'Changes', 'Feed', 'Term', 'Consumer', 'TestCluster'])
    t.ok(names.includes(name), name);
  const lacking = [...resources].filter(([, isDisposable]) => !isDisposable).map(([name]) => name);
  // Deno's list has return() only in its type.
  t.strictSame(lacking, ['KvListIterator<T>']);
});

t.test('disposal ends each resource', async (t) => {
  await using cluster = await startCluster({ stores: 1 });
  const { connection } = cluster;
  const kv = await cluster.connect();
  const dispose = async <T extends AsyncDisposable | Disposable>(resource: T): Promise<T> => {
    await using stack = new AsyncDisposableStack();
    return stack.use(resource);
  };
  const closed = { code: 'CLIENT_CLOSED' };
  await assertRejects(t, (await dispose(await SkerryClient.connect(connection))).get('k'), closed);
  await assertRejects(t, (await dispose(await AdminClient.connect(connection))).listStores(), closed);
  await assertRejects(t, (await dispose(await MetaClient.connect(connection))).get('k'), closed);
  const shared = await cluster.connect();
  await dispose(shared.at('view'));
  await assertRejects(t, shared.get('k'), closed);
  const deno = await dispose(await openKv({ ...connection, keyspace: 'default' }));
  assertThrows(t, () => deno.list({ prefix: [] }), { message: /closed/ });

  t.ok((await dispose(await kv.lease({ ttl: 60_000 }))).signal.aborted);
  await (
    await dispose(kv.queue('jobs').consume(() => undefined))
  ).done;
  const terms = kv.lead('leader');
  t.ok((await dispose(must((await terms.next()).value ?? undefined, 'a term'))).signal.aborted);
  await terms.next();
  await dispose(terms);
  t.equal((await kv.locks.get('leader')).value, null);

  const { revision } = await kv.raw.history.setRetention(3_600_000);
  const users = await kv.collection<{ id: number }>('users', { key: 'id' });
  await kv.lock('taken');
  const iterators: Record<string, AsyncIterator<unknown> & AsyncDisposable> = {
    watch: kv.watch('k'),
    'raw watch': kv.raw.watch('k'),
    'collection watch': users.watch(),
    changes: kv.changes({}),
    'raw changes': kv.raw.history.changes({ after: revision }),
    'a campaign that waits': kv.lead('taken'),
  };
  for (const [name, iterator] of Object.entries(iterators)) {
    // None of them has this many results, so the last call is still pending.
    const calls = Array.from({ length: 50 }, () => iterator.next());
    await dispose(iterator);
    t.equal((await Promise.all(calls)).at(-1)?.done, true, name);
  }
});
