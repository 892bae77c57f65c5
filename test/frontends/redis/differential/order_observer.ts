import { WireClient } from '../wire_client.js';

/** Inline commands that create the key KEY, by different paths through a store. */
const writes = [
  'SET KEY 1',
  'HSET KEY field 1',
  'RPUSH KEY 1',
  'MSET KEY 1 KEY:other 1',
  'GET KEY:other;INCR KEY',
  `EVAL "return redis.call('SET', KEYS[1], 1)" 1 KEY`,
  'MULTI;SADD KEY 1;EXEC',
];
const message = 'PUBLISH news KEY';

/**
 * Pipelines every pair of commands at one port, and watches from another. Returns the pairs whose second
 * command had an effect before the first.
 */
export async function findReorderings(writerPort: number, observerPort: number): Promise<string[]> {
  const writer = new WireClient(writerPort);
  const [observer, subscriber] = [new WireClient(observerPort), new WireClient(observerPort)];
  const exists = async (key: string): Promise<boolean> => (await observer.call('EXISTS', key)) === ':1';
  const reordered: string[] = [];
  try {
    await subscriber.call('SUBSCRIBE', 'news');
    const pairs = writes.flatMap((first) => [...writes, message].map((second) => [first, second] as const));
    for (const [at, [first, second]] of pairs.entries()) {
      const [earlier, later] = [`order:${at}:earlier`, `order:${at}:later`];
      const commands = expand(first, earlier).concat(expand(second, later));
      writer.write(commands.map((line) => `${line}\r\n`).join(''));
      if (second === message) await subscriber.next();
      else while (!(await exists(later)));
      if (!(await exists(earlier))) reordered.push(`${first}, ${second}`);
      const replies = await Promise.all(commands.map(() => writer.next()));
      if (replies.some((reply) => reply.startsWith('-'))) throw new Error(`${commands.join(';')}: ${replies.join()}`);
    }
    return reordered;
  } finally {
    for (const client of [writer, observer, subscriber]) client.close();
  }
}

const expand = (template: string, key: string): string[] => template.replace(/\bKEY\b/g, key).split(';');
