import { HyperLogLog, readCachedCount } from '../algorithms/hyperloglog.js';
import type { Keys } from '../data/keys.js';
import { ok, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { allAreKeys, argument, type Commands, none, onKey } from './command.js';

/** A key that does not exist counts as empty. */
async function readUnion(keys: Keys, names: Request): Promise<HyperLogLog> {
  await keys.prepare(names);
  const union = new HyperLogLog();
  for (const name of names) {
    const row = await keys.string(name);
    if (row !== null) union.merge(row.value);
    await keys.pace();
  }
  return union;
}

async function store(keys: Keys, key: Buffer, sketch: HyperLogLog): Promise<void> {
  const old = await keys.string(key);
  keys.setString(key, sketch.encode(old?.value ?? null), old?.expiresAtMs ?? 0);
}

async function add(keys: Keys, [key = none, ...elements]: Request): Promise<Reply> {
  const sketch = await readUnion(keys, [key]);
  let hasChanged = (await keys.row(key)) === null;
  await keys.forEachPaced(elements, (element) => {
    if (sketch.add(element)) hasChanged = true;
  });
  if (hasChanged) await store(keys, key, sketch);
  return hasChanged ? 1 : 0;
}

/** Unlike in Redis, the result is not cached in the value, because a write costs more than the estimate. */
async function count(keys: Keys, names: Request): Promise<Reply> {
  const only = names.length === 1 ? await keys.string(argument(names, 0)) : null;
  return (only && readCachedCount(only.value)) ?? (await readUnion(keys, names)).count();
}

async function merge(keys: Keys, names: Request): Promise<Reply> {
  await store(keys, argument(names, 0), await readUnion(keys, names));
  return ok;
}

export const hyperLogLogCommands: Commands = {
  PFADD: onKey('both', -2, add),
  PFCOUNT: { arity: -2, keys: allAreKeys, access: 'read', run: count },
  PFMERGE: { arity: -2, keys: allAreKeys, access: 'both', run: merge },
};
