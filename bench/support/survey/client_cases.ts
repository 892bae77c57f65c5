import { once } from 'node:events';
import { join } from 'node:path';
import { deserialize, serialize } from 'node:v8';
import { makeRemoteService } from '@deno/kv';
import type * as Adapter from '../../../src/frontends/deno_kv/adapter.js';
import { findPython } from '../load/systems.js';
import { callMany, countItems, repeatWork, type SurveyCase, surveyValue } from './case.js';
import { importFrom, oncePerSystem, type SurveyedSystem } from './system.js';

/** Reads lines with an operation and a count, and prints a line after each. */
const pythonProgram = `
import asyncio, os, sys, skerry
async def main():
    async with skerry.AsyncClient(os.environ["SKERRY_PLACEMENT"]) as kv:
        while line := await asyncio.to_thread(sys.stdin.readline):
            kind, count = line.split()
            todo = iter(range(int(count)))
            async def call():
                for at in todo:
                    if kind == "put": await kv.put(("python", at), "x" * 254)
                    else: assert await kv.get(("python", at)) is not None
            if kind == "range": assert len([entry async for entry in kv.range(("python",), limit=int(count))]) == int(count)
            else: await asyncio.gather(*(call() for _ in range(64)))
            print("done", flush=True)
asyncio.run(main())`;

const getPython = oncePerSystem((system) => {
  const environment = { PYTHONPATH: join(system.root, 'clients/python/src'), PYTHONPYCACHEPREFIX: system.directory };
  const { child, ended } = system.startCommand(findPython(), ['-c', pythonProgram], environment);
  return async (kind: string, count: number): Promise<number> => {
    child.stdin.write(`${kind} ${count}\n`);
    const result = await Promise.race([once(child.stdout, 'data'), ended]);
    if ('output' in result) throw new Error(`Python has exited: ${result.output}`);
    return count;
  };
});

const fillForPython = oncePerSystem((system, size) => getPython(system)('put', size));

/** What the adapter and `@deno/kv` have in common. */
interface DenoDatabase {
  set(key: [string, number], value: string): Promise<unknown>;
  get(key: [string, number]): Promise<unknown>;
  list(selector: { prefix: [string] }, options: { limit: number }): AsyncIterable<unknown>;
  close(): void | Promise<void>;
}

function listDenoCases(
  kind: string,
  size: number,
  open: (system: SurveyedSystem) => Promise<DenoDatabase>,
): SurveyCase[] {
  const getDatabase = oncePerSystem(async (system) => system.resources.adopt(await open(system), (one) => one.close()));
  const set = (database: DenoDatabase, count: number): Promise<number> =>
    callMany(count, 64, (at) => database.set([kind, at], surveyValue));
  const fill = oncePerSystem(async (system, count) => set(await getDatabase(system), count));
  const toCase = (name: string, use: typeof set): SurveyCase => ({
    name: `clients: Deno KV ${kind} ${name}`,
    size,
    prepare: async (system, count) => {
      await fill(system, count);
      const database = await getDatabase(system);
      return () => use(database, count);
    },
  });
  return [
    toCase('set', set),
    toCase('get', (database, count) => callMany(count, 64, (at) => database.get([kind, at]))),
    toCase('list, per entry', (database, limit) =>
      repeatWork(5, () => countItems(database.list({ prefix: [kind] }, { limit }))),
    ),
  ];
}

export const clientCases: readonly SurveyCase[] = [
  ...['put', 'get', 'range'].map((kind): SurveyCase => ({
    name: `clients: Python ${kind}`,
    size: 1_000,
    prepare: async (system, size) => {
      await fillForPython(system, size);
      return () => getPython(system)(kind, size);
    },
  })),
  ...listDenoCases('HTTP', 200, ({ cluster }) => {
    const service = makeRemoteService({ accessToken: 'any', encodeV8: serialize, decodeV8: deserialize });
    return service.openKv(`http://${(cluster.stores[0]?.ready.denoKv ?? '').replace('http://', '')}`);
  }),
  ...listDenoCases('adapter', 1_000, async ({ root, cluster }) => {
    const { openKv } = (await importFrom(root, 'frontends/deno_kv/adapter.js')) as typeof Adapter;
    return openKv(cluster.placement);
  }),
];
