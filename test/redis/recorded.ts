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
    for (const { command } of exchanges) {
      const words = [...command.matchAll(/"([^"]*)"|\S+/g)].map(([word, quoted]) => quoted ?? word);
      found.push({ command, reply: await client.call(...words) });
    }
  } finally {
    client.close();
  }
  return found;
}
