import * as v from 'valibot';
import { z } from 'zod';
import type {
  Collection,
  CollectionIndex,
  CollectionOptions,
  CollectionTransaction,
  Entry,
  Kv,
  MaybeEntry,
  Schema,
} from '../../../src/client/index.js';

/*
 * A program that was written for 50163e2a, and has correct results there. It must compile against the declarations
 * of that release and against the current ones, and runs with either client. Do not adapt it to a change of types.
 */

const Member = z.object({
  id: z.number(),
  email: z.string().toLowerCase(),
  team: z.string().default('core'),
  joined: z.coerce.date(),
  points: z.union([z.string(), z.number()]).transform(Number),
});
export type Member = z.infer<typeof Member>;

const indexes = { byEmail: { on: ['email'], unique: true }, byTeam: { on: ['team', 'joined'] } } as const;
const memberOptions: CollectionOptions<Member, 'id', typeof indexes> = { schema: Member, key: 'id', indexes };
export type Members = Collection<Member, number, typeof indexes>;

const Account = v.object({ name: v.pipe(v.string(), v.trim()), balance: v.optional(v.number(), 0) });
type Account = v.InferOutput<typeof Account>;

/** A schema that declares no types. */
const word: Schema<string> = {
  '~standard': {
    version: 1,
    validate: (value) => (typeof value === 'string' ? { value } : { issues: [{ message: 'not a string' }] }),
  },
};

export function openMembers(kv: Kv, name: string): Promise<Members> {
  return kv.collection(name, memberOptions);
}

async function listValues<T>(list: AsyncIterable<Entry<T>>): Promise<T[]> {
  const values: T[] = [];
  for await (const { value } of list) values.push(value);
  return values;
}

/** Generic code knows only the output type of a schema. */
async function writeAndRead<T>(kv: Kv, schema: Schema<T>, value: T): Promise<T | null> {
  const view: Kv<T> = kv.typed(schema);
  await view.set('generic', value);
  await view.update('generic', (old) => old ?? value);
  return (await view.get('generic')).value;
}

async function addPoints(members: CollectionTransaction<Member, number>, id: number, points: number): Promise<void> {
  const changed: Member | null = await members.update(id, (old) => old && { ...old, points: old.points + points });
  if (changed === null) throw new Error(`the member ${id} is missing`);
}

export function movePoint(kv: Kv, members: Members, from: number, to: number): Promise<void> {
  return kv.transaction(async (tx) => {
    await addPoints(members.in(tx), from, -1);
    await addPoints(members.in(tx), to, 1);
  });
}

async function useMembers(kv: Kv): Promise<unknown[]> {
  const members = await kv.collection('members', { schema: Member, key: 'id', indexes });
  const ada: Member = { id: 1, email: 'Ada@example.com', team: 'core', joined: new Date(0), points: 5 };
  await members.set(ada);
  await members.set({ ...ada, id: 2, email: 'grace@example.com', joined: new Date(1_000) });
  const taken = await members.set({ ...ada, id: 3 }).catch((error: unknown) => (error as { code: string }).code);
  await movePoint(kv, members, 1, 2);
  const renamed: MaybeEntry<Member> = await members.update(2, (old) => old && { ...old, email: 'g@example.com' });
  const byEmail: CollectionIndex<Member, readonly [string]> = members.index('byEmail');
  const found = await byEmail.get(['ada@example.com']);
  if (found.value !== null) await members.set({ ...found.value, id: 4, email: 'copy@example.com', team: 'docs' });
  const core = await listValues(members.index('byTeam').list({ start: ['core', new Date(0)], end: ['docs'] }));
  return [taken, renamed.value, found.value, core, await members.delete(4), await members.count()];
}

async function useUntyped(kv: Kv): Promise<unknown[]> {
  interface Note {
    id: string;
    topic: string;
  }
  const byTopic = { byTopic: { on: ['topic'] } } as const;
  const named = await kv.collection<Note>('notes', { key: 'id', indexes: byTopic });
  const inferred = await (kv as Kv<Note>).collection('notes', { key: 'id', indexes: byTopic });
  const unknown = await kv.collection('notes', { key: 'id' });
  await named.set({ id: 'a', topic: 'raft' });
  await inferred.set({ id: 'b', topic: 'raft' });
  await unknown.set({ id: 'c', topic: 'disks', pinned: true });
  return [await listValues(named.index('byTopic').list({ prefix: ['raft'] })), (await inferred.get('c')).value];
}

async function useViews(kv: Kv): Promise<unknown[]> {
  const [open, closed]: Kv<Account>[] = [kv.at('open').typed(Account), kv.at('closed').typed(Account)];
  if (open === undefined || closed === undefined) throw new Error('a view is missing');
  for (const id of [1, 2]) await open.set([id], { name: ' Ada ', balance: 10 * id });
  const [copied, moved] = [await open.get([1]), await open.get([2])];
  if (copied.value === null || moved.value === null) throw new Error('an account is missing');
  await open
    .atomic()
    .check(copied)
    .set(copied.key, { ...copied.value, balance: 11 })
    .commit();
  // The key of an entry is relative, so that it can be copied or moved to another view.
  await closed.set(copied.key, copied.value);
  const move = closed.atomic().check(moved).set(moved.key, moved.value);
  await open.in(move).delete(moved.key).commit();
  const generic = [await writeAndRead(kv, word, 'text'), await writeAndRead(kv, Account, moved.value)];
  return [copied.key, await listValues(open.list({})), await listValues(closed.list({})), generic];
}

/** Returns everything that the program has seen. `kv` must be empty. */
export async function runProgram(kv: Kv): Promise<unknown[]> {
  return [await useMembers(kv), await useUntyped(kv), await useViews(kv)];
}
