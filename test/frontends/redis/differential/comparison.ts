import { must } from '../../../../src/base/assert.js';
import { type Episode, requestsFor, type Step } from './episodes.js';
import { type Difference, intendedDifferences } from './intended.js';
import {
  abbreviate,
  type Command,
  formatCommand,
  formatReply,
  isError,
  RespClient,
  type RespValue,
} from './resp_client.js';
import { normalize, sorted } from './unspecified.js';

export interface Ports {
  readonly valkey: number;
  readonly skerry: number;
}

/** The databases that the generated commands use. */
const databases = ['0', '1'];
/** How long a failing episode is shortened. */
const shrinkMsMax = 30_000;

const mayBlock = (command: Command): boolean => /^(B[LRZ]|XREAD)/i.test(command[0] ?? '');

/** Runs the steps on an emptied server, and returns the replies of each step. */
async function play(client: RespClient, { protocol, isPipelined, steps }: Episode): Promise<RespValue[][]> {
  for (const command of [['HELLO', String(protocol)], ['FLUSHALL']]) {
    const reply = await client.call(command);
    if (isError(reply)) throw new Error(`${command.join(' ')} failed: ${reply.text}`);
  }
  const replies: Promise<RespValue[]>[] = [];
  for (const step of steps) {
    replies.push(Promise.all(requestsFor(step).map((request) => client.call(request))));
    // Valkey 9 can stop reading a long pipeline after a blocking command.
    if (!isPipelined || step.commands.some(mayBlock)) await replies.at(-1);
  }
  return Promise.all(replies);
}

/** A command with its normalized reply. */
type Outcome = readonly [Command, string];

/** Pairs each command of a step with its reply, which for a transaction is an element of that of EXEC. */
function outcomesOf(step: Step, replies: readonly RespValue[]): Outcome[] {
  const pair = (commands: readonly Command[], results: readonly RespValue[]): Outcome[] =>
    results.map((result, at) => {
      const command = must(commands[at], 'each reply has a command');
      return [command, formatReply(normalize(result, command))];
    });
  if (step.mode !== 'multi') return pair(step.commands, replies);
  const { items, ...exec } = must(replies.at(-1), 'EXEC has a reply');
  const queueing = pair(requestsFor(step), [...replies.slice(0, -1), { ...exec, items: [] }]);
  return [...queueing, ...pair(step.commands, items)];
}

/** Follows a cursor to its end, and returns the distinct groups of `width` items in order. */
async function scanAll(client: RespClient, command: Command, width: number): Promise<RespValue> {
  const found = new Map<string, readonly RespValue[]>();
  let cursor = '0';
  do {
    const reply = await client.call([...command, cursor, 'COUNT', '700']);
    if (isError(reply)) return reply;
    const items = reply.items[1]?.items ?? [];
    for (let at = 0; at < items.length; at += width) found.set(items[at]?.text ?? '', items.slice(at, at + width));
    cursor = reply.items[0]?.text ?? '0';
  } while (cursor !== '0');
  return sorted({ sign: '*', text: '', items: [...found.values()].flat() }, width);
}

const readers: Readonly<Record<string, readonly string[]>> = {
  string: ['GET'],
  list: ['LRANGE 0 -1', 'LLEN'],
  hash: ['HSCAN', 'HLEN'],
  set: ['SSCAN', 'SCARD'],
  zset: ['ZRANGE 0 -1 WITHSCORES', 'ZCARD'],
  stream: ['XRANGE - +', 'XLEN'],
};

/** Reads all data of a server. */
export async function readEverything(client: RespClient, indexes = databases): Promise<Outcome[]> {
  const outcomes: Outcome[] = [];
  const read = async (command: Command): Promise<RespValue> => {
    const [name = ''] = command;
    const isScan = name.endsWith('SCAN');
    const reply = isScan ? await scanAll(client, command, name === 'HSCAN' ? 2 : 1) : await client.call(command);
    outcomes.push([command, formatReply(isScan ? reply : normalize(reply, command))]);
    return reply;
  };
  for (const database of indexes) {
    await read(['SELECT', database]);
    for (const { text: key } of (await read(['SCAN'])).items) {
      const { text: type } = await read(['TYPE', key]);
      for (const line of ['PEXPIRETIME', ...(readers[type] ?? [])]) {
        const [name = '', ...args] = line.split(' ');
        await read([name, key, ...args]);
      }
    }
  }
  return outcomes;
}

export interface Failure extends Difference {
  /** The steps up to the one that differed. If the final data differed, these are all steps. */
  readonly episode: Episode;
}

/** Runs an episode on both servers. Returns the first difference in a reply or in the final data. */
export async function compare(ports: Ports, episode: Episode): Promise<Failure | null> {
  const run = async (server: keyof Ports): Promise<Outcome[][]> => {
    const client = new RespClient(ports[server]);
    try {
      const replies = await play(client, episode);
      return [...episode.steps.map((step, at) => outcomesOf(step, replies[at] ?? [])), await readEverything(client)];
    } catch (error) {
      throw new Error(`${server}: ${error instanceof Error ? error.message : String(error)}`, { cause: error });
    } finally {
      client.close();
    }
  };
  const [expected, found] = await Promise.all([run('valkey'), run('skerry')]);
  for (const [stepAt, outcomes] of expected.entries()) {
    for (const [at, [command, valkey]] of outcomes.entries()) {
      const skerry = found[stepAt]?.[at]?.[1] ?? 'no reply';
      if (valkey === skerry) continue;
      const difference = { command, mode: episode.steps[stepAt]?.mode ?? 'plain', valkey, skerry };
      const intended = intendedDifferences.find(({ matches }) => matches(difference));
      if (intended === undefined) {
        return { ...difference, episode: { ...episode, steps: episode.steps.slice(0, stepAt + 1) } };
      }
      if (intended.changesData?.(command) === true) return null;
    }
  }
  return null;
}

/** Removes steps for as long as the same command differs. */
export async function shrink(ports: Ports, failure: Failure): Promise<Failure> {
  const deadline = performance.now() + shrinkMsMax;
  let shortest = failure;
  for (let width = failure.episode.steps.length >> 1; width >= 1; width >>= 1) {
    for (let at = 0; at < shortest.episode.steps.length && performance.now() < deadline;) {
      const steps = shortest.episode.steps.filter((_, index) => index < at || index >= at + width);
      const found = await compare(ports, { ...failure.episode, steps });
      if (found !== null && found.command[0] === failure.command[0]) shortest = found;
      else at += width;
    }
  }
  return shortest;
}

/** Returns the commands that reproduce a failure. */
export function listCommands({ episode }: Failure): string[] {
  return [
    `HELLO ${episode.protocol}${episode.isPipelined ? ' (the rest is pipelined)' : ''}`,
    ...episode.steps.flatMap((step) => abbreviate(requestsFor(step).map(formatCommand), 16)),
  ];
}

/** Long replies are shown from shortly before their first difference. */
export function describeDifference({ command, mode, valkey, skerry }: Difference): string[] {
  let same = 0;
  while (same < valkey.length && valkey[same] === skerry[same]) same++;
  const excerpt = (reply: string): string =>
    same > 100 ? `... ${reply.slice(same - 60, same + 140)}` : reply.slice(0, 240);
  return [
    `The replies to ${formatCommand(command)} (${mode}) differ.`,
    `Valkey: ${excerpt(valkey)}`,
    `Skerry: ${excerpt(skerry)}`,
  ];
}
