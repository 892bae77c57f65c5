import type { LoadHookSync } from 'node:module';
import { counterPatches, type Patch } from './old_counters.js';
import { shortTimeouts, smallLimits } from './small_limits.js';

/*
 * A loader hook that instruments the compiled product as the simulator loads it. The
 * product therefore has no switch for the simulator, and its limits are constants everywhere else.
 *
 * - The constants in small_limits.ts become variables.
 * - The counters in old_counters.ts get a variable start.
 * - Each private field `#name` of a server gets a getter `'#name'`, with which the audit finds its tables.
 *
 * The instrumented code refers to the global `simulated` (instruments.ts).
 */

const root = new URL('../../../', import.meta.url).href;
const serverFolders = /^(store|placement|src\/(consensus|raft|base|model))\//;

const limitPatches = [...Object.entries(smallLimits), ...Object.entries(shortTimeouts)].flatMap(([file, limits]) =>
  [...new Set(Object.keys(limits).map((name) => name.replace(/\..*/, '')))].map((name) => ({
    file,
    find: `export const ${name} = `,
    replace:
      `simulated.limits.set('${name}', { get: () => ${name}, set: (to) => (${name} = to) }); ` +
      `export let ${name} = `,
  })),
);

export const patches: readonly Patch[] = [
  ...limitPatches,
  ...counterPatches,
  // These modules copy limits while they load.
  {
    file: 'placement/operators/step.js',
    find: 'timeoutMs: mergeTimeoutMs',
    replace: 'get timeoutMs() { return mergeTimeoutMs; }',
  },
  {
    file: 'store/shard/session_table.js',
    find: 'limits = defaultLimits',
    replace: 'limits = { sessions: shardSessionsMax, sequences: sessionSequencesMax }',
  },
  // The ids of messages must be unique across processes, so they do not come from the runtime.
  { file: 'src/client/recipes/queue/queue_layout.js', find: ' randomBytes(', replace: ' simulated.randomBytes(' },
];

export const load: LoadHookSync = (url, context, nextLoad) => {
  const loaded = nextLoad(url, context);
  const file = url.startsWith(root) ? url.slice(root.length) : '';
  const own = patches.filter((patch) => patch.file === file);
  const isServer = serverFolders.test(file);
  if (own.length === 0 && !isServer) return loaded;
  let source = Buffer.from(loaded.source as string).toString();
  for (const { find, replace } of own) {
    if (!source.includes(find)) throw new Error(`${file} does not contain "${find}": adapt test/sim/ageing`);
    source = source.replaceAll(find, () => replace);
  }
  // No patch adds a line, so that stack traces stay correct.
  if (isServer) source = source.replace(/^ {4}(#\w+)(?=;| =)/gm, "    get '$1'() { return this.$1; } $1");
  return { ...loaded, source };
};
