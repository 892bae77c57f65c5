import { memberAt, timeStepMs } from './differential/arguments.js';
import { readEverything } from './differential/comparison.js';
import { type Command, formatReply, isError, type RespClient } from './differential/resp_client.js';
import { families } from './differential/templates.js';
import { normalize } from './differential/unspecified.js';

/** The data of a Redis server that is moved to Skerry. */
const databases = ['0', '1', '15'];

/** Redis encodes a collection differently once it has more than 128 or 512 elements. */
function everyType(size: number): Command[] {
  const members = Array.from({ length: size }, (_, at) => memberAt(at));
  return Object.entries(families).flatMap(([name, { fill }], at) => [
    ...fill(`${name}:${size}`, members),
    ...(at % 2 === size % 2 ? [['PEXPIRE', `${name}:${size}`, String((at + 1) * timeStepMs)]] : []),
  ]);
}

export async function fillSource(client: RespClient): Promise<void> {
  const commands: Command[] = databases.flatMap((database) => [
    ['SELECT', database],
    ...everyType(8),
    ['SET', 'binary\xff\0', `\xfe\0\r\n${database}`],
    ['SADD', 'integers', '1', '-70000', '9223372036854775807'],
    ['XGROUP', 'CREATE', 'group:8', 'workers', '0'],
    ['XREADGROUP', 'GROUP', 'workers', 'first', 'COUNT', '3', 'STREAMS', 'group:8', '>'],
  ]);
  commands.push(...everyType(1_101), ...Array.from({ length: 300 }, (_, at) => ['SET', `key:${at}`, String(at)]));
  const failed = (await Promise.all(commands.map((command) => client.call(command)))).find(isError);
  if (failed !== undefined) throw new Error(`the source could not be filled: ${failed.text}`);
}

/** Returns everything that a copy must preserve. */
export async function readCopy(client: RespClient): Promise<string[]> {
  const lines = (await readEverything(client, databases)).map(([command, reply]) => `${command.join(' ')}: ${reply}`);
  for (const line of ['XPENDING group:8 workers - + 10', 'XREADGROUP GROUP workers second STREAMS group:8 >']) {
    const command = line.split(' ');
    lines.push(formatReply(normalize(await client.call(command), command)));
  }
  return lines;
}
