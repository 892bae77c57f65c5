import { Queue, Worker } from 'bullmq';
import { Redis } from 'ioredis';
import { must } from '../../../src/base/assert.js';
import type { CommandLine } from '../redis_calls.js';
import { RedisPipeline } from '../redis_pipeline.js';
import { callAtOnce, callMany, type SurveyCase, surveyValue } from './case.js';
import { oncePerSystem, type SurveyedSystem } from './system.js';

const connections = 16;
const pipelining = { connections: 50, length: 16, keys: 10_000 } as const;
const membersPerFill = 500;

function findAddress({ cluster }: SurveyedSystem): { host: string; port: number; maxRetriesPerRequest: null } {
  return { host: '127.0.0.1', port: Number(new URL(cluster.redisUrls[0] ?? '').port), maxRetriesPerRequest: null };
}

const getSender = oncePerSystem((system) => {
  const connect = (): Redis => system.resources.adopt(new Redis(findAddress(system)), (redis) => redis.disconnect());
  const clients = Array.from({ length: connections }, connect);
  return (caller: number, [name, ...args]: CommandLine): Promise<unknown> =>
    must(clients[caller % connections], 'a connection').call(name, args);
});

const getPipelines = oncePerSystem((system) => {
  const connect = (): RedisPipeline =>
    system.resources.adopt(new RedisPipeline(findAddress(system).port), (pipeline) => pipeline.close());
  return Array.from({ length: pipelining.connections }, connect);
});

/** Returns the `at`th of `size` numbers in a scattered order. */
function scatter(at: number, size: number): number {
  return (at * 7_919) % size;
}

const fillers = {
  list: (key, ids) => ['RPUSH', key, ...ids.map(() => surveyValue)],
  hash: (key, ids) => ['HSET', key, ...ids.flatMap((id) => [`m${id}`, surveyValue])],
  set: (key, ids) => ['SADD', key, ...ids.map((id) => `m${id}`)],
  sorted: (key, ids) => ['ZADD', key, ...ids.flatMap((id) => [id, `m${id}`])],
} satisfies Record<string, (key: string, ids: readonly number[]) => CommandLine>;

type CommandMaker = (key: string, at: number, size: number) => CommandLine;

/**
 * Sends commands to one key that has `size` members. `calls` of them go over all connections, one at a time on each.
 * With `at once`, there is one for each member. With `per member`, each of a few commands reads all members.
 */
function onKey(
  name: string,
  type: keyof typeof fillers,
  calls: number | 'at once' | 'per member',
  toCommand: CommandMaker,
): SurveyCase {
  const prepare: SurveyCase['prepare'] = async (system, size) => {
    const [send, key] = [getSender(system), system.newName()];
    for (let from = 0; from < size; from += membersPerFill) {
      const ids = Array.from({ length: Math.min(membersPerFill, size - from) }, (_, at) => from + at);
      await send(0, fillers[type](key, ids));
    }
    const call = (at: number, caller = at): Promise<unknown> => send(caller, toCommand(key, at, size));
    if (calls === 'at once') return () => callAtOnce(size, call);
    if (calls === 'per member') return async () => size * (await callAtOnce(5, call));
    return () => callMany(Math.min(calls, 2 * size), connections, call);
  };
  return { name: `redis: ${name}${typeof calls === 'number' ? '' : `, ${calls}`}`, size: 500, prepare };
}

function sendPipelines(
  system: SurveyedSystem,
  count: number,
  toCommand: (key: string) => CommandLine,
): () => Promise<number> {
  const { length, keys } = pipelining;
  const requests = RedisPipeline.encode(Array.from({ length: keys }, (_, at) => toCommand(`key${scatter(at, keys)}`)));
  const pipelines = getPipelines(system);
  const send = (at: number, caller: number): Promise<void> => {
    const from = (at * length) % keys;
    return must(pipelines[caller], 'a connection').runAll(requests.slice(from, from + length));
  };
  return async () => length * (await callMany(Math.ceil(count / length), pipelines.length, send));
}

const toSet = (key: string): CommandLine => ['SET', key, surveyValue];
const fillStrings = oncePerSystem((system) => sendPipelines(system, pipelining.keys, toSet)());

export const redisCases: readonly SurveyCase[] = [
  { name: 'redis: pipelines of SET', size: 4_000, prepare: (system, size) => sendPipelines(system, size, toSet) },
  {
    name: 'redis: pipelines of GET',
    size: 10_000,
    prepare: async (system, size) => {
      await fillStrings(system);
      return sendPipelines(system, size, (key) => ['GET', key]);
    },
  },
  onKey('RPUSH', 'list', 1_500, (key) => ['RPUSH', key, surveyValue]),
  onKey('LPOP', 'list', 500, (key) => ['LPOP', key]),
  onKey('LPOP', 'list', 'at once', (key) => ['LPOP', key]),
  onKey('LRANGE', 'list', 'per member', (key) => ['LRANGE', key, 0, -1]),
  onKey('HSET', 'hash', 1_500, (key, at) => ['HSET', key, `new${at}`, surveyValue]),
  onKey('HINCRBY', 'hash', 'at once', (key, at) => ['HINCRBY', key, `new${at}`, 1]),
  onKey('HGET', 'hash', 2_000, (key, at, size) => ['HGET', key, `m${scatter(at, size)}`]),
  onKey('HGETALL', 'hash', 'per member', (key) => ['HGETALL', key]),
  onKey('SADD', 'set', 'at once', (key, at) => ['SADD', key, `new${at}`]),
  onKey('SPOP', 'set', 'at once', (key) => ['SPOP', key]),
  onKey('ZADD', 'sorted', 1_500, (key, at, size) => ['ZADD', key, scatter(at, size), `new${at}`]),
  onKey('ZINCRBY', 'sorted', 'at once', (key, at, size) => ['ZINCRBY', key, 100, `m${scatter(at, size)}`]),
  onKey('ZPOPMIN', 'sorted', 'at once', (key) => ['ZPOPMIN', key]),
  onKey('ZRANGE of the first 10', 'sorted', 1_000, (key) => ['ZRANGE', key, 0, 9]),
  onKey('ZRANK', 'sorted', 200, (key, at, size) => ['ZRANK', key, `m${scatter(at, size)}`]),
  {
    name: 'redis: BullMQ job, concurrency 16',
    size: 50,
    prepare: (system, jobs) => async () => {
      const connection = findAddress(system);
      const queue = new Queue(`{${system.newName()}}`, { connection });
      await callMany(jobs, 16, (at) => queue.add('job', { at, surveyValue }, { removeOnComplete: true }));
      const done = Promise.withResolvers<number>();
      let completed = 0;
      const worker = new Worker(queue.name, () => Promise.resolve(), { connection, concurrency: 16 });
      worker.on('error', done.reject).on('completed', () => {
        if (++completed === jobs) done.resolve(jobs);
      });
      return done.promise.finally(() => Promise.all([worker.close(), queue.close()]));
    },
  },
];
