import { message } from './output.js';

/** Reads standard input to its end. */
export async function standardInput(): Promise<Buffer> {
  sayWhatIsRead('the value');
  const chunks: Buffer[] = [];
  for await (const chunk of process.stdin) chunks.push(Buffer.from(chunk as Uint8Array));
  return Buffer.concat(chunks);
}

/** On a terminal, tells the user that the command waits for input. */
export function sayWhatIsRead(what: string): void {
  if (process.stdin.isTTY) message(`reading ${what} from standard input; press Ctrl-D on an empty line to finish`);
}
