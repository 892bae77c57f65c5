import { readFileSync } from 'node:fs';
import { WireClient } from './wire_client.js';

/**
 * The files in recorded/ contain commands, each followed by the indented reply of Redis. Arguments are
 * separated by spaces, and quoted if they contain spaces. record.ts writes the replies.
 */
export interface Exchange {
  readonly command: string;
  readonly reply: string;
}

export function exchangesOf(path: string): Exchange[] {
  const lines = readFileSync(path, 'utf8').split('\n');
  const isCommand = (line: string): boolean => /^[^\s#]/.test(line);
  return lines.flatMap((line, at) => (isCommand(line) ? [{ command: line, reply: lines[at + 1]?.trim() ?? '' }] : []));
}

/** Sends the commands one after the other on one connection. */
export async function replay(port: number, exchanges: readonly Exchange[]): Promise<Exchange[]> {
  const client = new WireClient(port);
  const found: Exchange[] = [];
  try {
    for (const { command } of exchanges) found.push({ command, reply: await client.call(...splitWords(command)) });
  } finally {
    client.close();
  }
  return found;
}

/** Like replay(), but returns the keyspace notifications of each command in place of its reply. */
export async function replayEvents(
  port: number,
  exchanges: readonly Exchange[],
  subscriberPort = port,
): Promise<Exchange[]> {
  const [client, subscriber] = [new WireClient(port), new WireClient(subscriberPort)];
  const found: Exchange[] = [];
  try {
    await subscriber.call('PSUBSCRIBE', '*');
    for (const { command } of exchanges) {
      const reply = await client.call(...splitWords(command));
      if (command === 'MULTI' || reply === '+QUEUED') {
        found.push({ command, reply: 'none' });
        continue;
      }
      // This message follows the events of the command.
      await client.call('PUBLISH', 'end', 'end');
      const events: string[] = [];
      for (let push = await subscriber.next(); !push.endsWith('$3 end'); push = await subscriber.next()) {
        events.push(push.replace(/^.* __key(\w+@\d+)__:(\S+) \$\d+ /, '$1 $2 '));
      }
      found.push({ command, reply: events.join(', ') || 'none' });
    }
  } finally {
    client.close();
    subscriber.close();
  }
  return found;
}

function splitWords(command: string): string[] {
  return [...command.matchAll(/"([^"]*)"|\S+/g)].map(([word, quoted]) => quoted ?? word);
}
