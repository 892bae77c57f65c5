import { must } from '../src/base/assert.js';
import { formatGoals } from './support/load/goals.js';
import { type LoadCase, measureInRounds, summarizeCases } from './support/load/rounds.js';
import { findPython, Systems } from './support/load/systems.js';
import { prepareCheckout } from './support/peers/revision_target.js';
import { formatTable } from './support/report.js';
import { workload } from './support/workload.js';

const specs = {
  against: { kind: 'text', about: 'a git revision or a built checkout for the unary calls', default: '317fdd80' },
  callers: { kind: 'integer', about: 'concurrent callers', default: 256, min: 1, max: 4_096 },
  shards: { kind: 'integer', about: 'shards', default: 64, min: 1, max: 1_024 },
  keys: { kind: 'integer', about: 'distinct keys', default: 10_000, min: 1, max: 10_000_000 },
  value: { kind: 'integer', about: 'bytes per value', default: 256, min: 81, max: 65_536 },
  rounds: { kind: 'integer', about: 'rounds', default: 9, min: 1, max: 1_000 },
  seconds: { kind: 'number', about: 'measured seconds per case and round', default: 1, min: 0.1, max: 3_600 },
  warmup: { kind: 'number', about: 'seconds of warm-up per case', default: 10, min: 0, max: 3_600 },
} as const;

/**
 * `npm run bench -- python` measures linearizable gets from one asyncio process. The Python client on this
 * build is compared with unary calls of grpcio to another build, each of which goes straight to the leader.
 */
export const run = workload('python', specs, async (options, report) => {
  const { callers, keys, shards, value: valueBytes } = options;
  const python = findPython();
  const root = prepareCheckout(options.against);
  await using systems = new Systems();
  const start = async (name: string, kind: 'client' | 'unary', build: { root?: string }): Promise<LoadCase> => {
    const skerry = await systems.startSkerry({ ...build, shards });
    await must(skerry.generators[0], 'a load generator').fill('fill bytes', { keys, valueBytes });
    return { ...(await skerry.startPythonClient(python, kind)), name, operation: 'get', callers, keys, valueBytes };
  };
  const client = await start('get, Python client', 'client', {});
  const unary = await start('get, unary calls to the baseline', 'unary', { root });
  await measureInRounds([client, unary], options, report);
  const goals = formatGoals(report, [{ of: client.name, to: unary.name, atLeast: 8 }]);
  report.summarize(`${formatTable(summarizeCases(report, [client.name, unary.name]))}\n\n${goals}`);
});
