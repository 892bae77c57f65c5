import { callAtOnce, callMany, countItems, expectResult, repeatWork, type SurveyCase, surveyValue } from './case.js';
import { oncePerSystem, type SurveyedSystem } from './system.js';

const teams = 10;
const indexes = { byEmail: { on: ['email'], unique: true }, byTeam: { on: ['team', 'id'] } } as const;

function createUser(id: number): { id: number; email: string; team: string; text: string } {
  return { id, email: `user${id}@example.com`, team: `team${id % teams}`, text: surveyValue.slice(60) };
}

async function createUsers(system: SurveyedSystem, count: number) {
  const users = await system.kv.collection(system.newName(), { key: 'id', indexes });
  await callMany(count, 256, (id) => users.set(createUser(id)));
  return users;
}

const getUsers = oncePerSystem(createUsers);

function enqueuing(name: string, size: number, callers: number): SurveyCase {
  const prepare: SurveyCase['prepare'] = (system, count) => {
    const queue = system.newName();
    return () => callMany(count, callers, () => system.kv.enqueue(queue, surveyValue));
  };
  return { name: `recipes: ${name}`, size, prepare };
}

function consuming(
  name: string,
  size: number,
  plan: (size: number) => Record<'messages' | 'concurrency', number>,
): SurveyCase {
  const prepare: SurveyCase['prepare'] = async (system, count) => {
    const { messages, concurrency } = plan(count);
    const queue = system.kv.queue(system.newName());
    await callMany(messages, 256, () => queue.enqueue(surveyValue));
    return async () => {
      const done = Promise.withResolvers<number>();
      let handled = 0;
      const handle = (): void => {
        if (++handled === messages) done.resolve(messages);
      };
      const consumer = queue.consume(handle, { concurrency });
      return done.promise.finally(() => consumer.stop());
    };
  };
  return { name: `recipes: ${name}`, size, prepare };
}

function inserting(name: string, callers: number): SurveyCase {
  const prepare: SurveyCase['prepare'] = async (system, size) => {
    const users = await createUsers(system, 0);
    return () => callMany(size, callers, (id) => users.set(createUser(id)));
  };
  return { name: `recipes: ${name}`, size: 500, prepare };
}

function lookingUp(name: string, callers: number): SurveyCase {
  const prepare: SurveyCase['prepare'] = async (system, size) => {
    const index = (await getUsers(system, size)).index('byEmail');
    return () =>
      callMany(size, callers, async (id) => expectResult((await index.get([createUser(id).email])).value?.['id'], id));
  };
  return { name: `recipes: ${name}`, size: 500, prepare };
}

export const recipeCases: readonly SurveyCase[] = [
  enqueuing('enqueue, 64 callers', 500, 64),
  enqueuing('enqueues at once', 2_000, Infinity),
  consuming('consume, 1 handler', 30, (messages) => ({ messages, concurrency: 1 })),
  consuming('consume, 16 handlers', 300, (messages) => ({ messages, concurrency: 16 })),
  consuming('consume, by handlers', 50, (concurrency) => ({ messages: 20 * concurrency, concurrency })),
  {
    name: 'recipes: locks of different names at once',
    size: 200,
    prepare:
      ({ kv }, size) =>
      () =>
        callAtOnce(size, async (at) => (await kv.lock(['lock', at])).release()),
  },
  {
    name: 'recipes: lock handover, by waiters',
    size: 5,
    prepare:
      ({ kv }, waiters) =>
      () =>
        callMany(Math.max(50, 4 * waiters), waiters, async () => (await kv.lock('hot')).release()),
  },
  inserting('collection insert, 64 callers', 64),
  inserting('collection inserts at once', Infinity),
  lookingUp('collection lookup, 64 callers', 64),
  lookingUp('collection lookups at once', Infinity),
  {
    name: 'recipes: collection index list, per document',
    size: 500,
    prepare: async (system, size) => {
      const index = (await getUsers(system, size)).index('byTeam');
      return () => repeatWork(3 * teams, (at) => countItems(index.list({ prefix: [`team${at % teams}`] })));
    },
  },
  {
    name: 'recipes: collection clear(), per document',
    size: 2_000,
    prepare: async (system, size) => {
      const users = await createUsers(system, size);
      return () => users.clear().then(() => size);
    },
  },
  {
    name: 'recipes: index build, per document',
    size: 500,
    prepare: async (system, size) => {
      const [{ kv }, name] = [system, system.newName()];
      const plain = await kv.collection(name, { key: 'id' });
      await callMany(size, 256, (id) => plain.set(createUser(id)));
      const users = await kv.collection(name, { key: 'id', indexes: { byTeam: indexes.byTeam }, build: false });
      return () => users.build().then(() => size);
    },
  },
];
