import { createInterface } from 'node:readline';
import { message } from './output.js';

/** Reads standard input to its end. */
export async function standardInput(): Promise<Buffer> {
  printInputPrompt('the value');
  const chunks: Buffer[] = [];
  for await (const chunk of process.stdin) chunks.push(Buffer.from(chunk as Uint8Array));
  return Buffer.concat(chunks);
}

/** Yields the lines of standard input that are not empty. `what` names them in the prompt. */
export async function* standardInputLines(what: string): AsyncGenerator<string> {
  printInputPrompt(what);
  for await (const line of createInterface({ input: process.stdin, crlfDelay: Infinity })) if (line !== '') yield line;
}

/** On a terminal, tells the user that the command waits for input. */
export function printInputPrompt(what: string): void {
  if (process.stdin.isTTY) message(`reading ${what} from standard input; press Ctrl-D on an empty line to finish`);
}
