import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import type { Engine, EngineView } from '../../src/storage/engine.js';
import { loadDevBinding, openRocksdbDevEngine } from '../../src/storage/dev/rocksdb_dev_engine.js';
import { openViewsMax } from '../../src/storage/limits.js';
import { assertRejects } from '../support/assertions.js';
import { rejectsWith } from './contract_support.js';
import { testEngineContract } from './engine_contract.js';

const path = mkdtempSync(join(tmpdir(), 'skerry-engine-dev-'));
let engine: Engine | null = null;

function open(limits: { readBacklogMax?: number } = {}): Promise<Engine> {
  return openRocksdbDevEngine({
    path,
    ...limits,
    onFatal: (error) => {
      throw error;
    },
  });
}

t.test('the development engine reports what to do if its package cannot be loaded', async (t) => {
  await assertRejects(t, loadDevBinding('rocksdb-that-is-not-there'), {
    name: 'EngineError',
    code: 'unsupported',
    message:
      /optional package "rocksdb-that-is-not-there" could not be loaded .*; install it, or use the default engine/,
  });
});

const missing = await loadDevBinding().then(
  () => null,
  (error: unknown) => String(error),
);

if (missing !== null) {
  t.test(
    'satisfies the engine contract',
    { skip: `THE DEVELOPMENT ENGINE IS NOT TESTED: ${missing}` },
    () => undefined,
  );
} else {
  testEngineContract(t, async () => {
    let own = engine ?? (await open());
    const batch = own.newBatch();
    batch.deleteRange(Buffer.alloc(0), Buffer.alloc(0));
    await own.write(batch);
    engine = own;
    return {
      engine: own,
      reopen: async () => {
        await own.close();
        own = await open();
        engine = own;
        return own;
      },
      dispose: async (closed) => {
        if (closed) engine = null;
        return Promise.resolve();
      },
    };
  });
  t.test('a second engine in the same directory is rejected', async (t) => {
    engine ??= await open();
    await assertRejects(t, open(), { name: 'EngineError', code: 'locked' });
  });
  t.test('a view can be closed while the read backlog is full', async (t) => {
    await engine?.close();
    const own = (engine = await open({ readBacklogMax: 1 }));
    const views: EngineView[] = [];
    while (views.length < openViewsMax) views.push(await own.openView());
    const read = own.getMany([]);
    await rejectsWith(t, own.getMany([]), 'busy');
    await views[0]?.close();
    await read;
    await t.resolves(own.openView(), 'another view can be opened');
  });
}

t.teardown(async () => {
  await engine?.close();
  rmSync(path, { recursive: true });
});
