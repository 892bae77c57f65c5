import { readFileSync, writeFileSync } from 'node:fs';
import { exchangesOf, replay, replayEvents } from './recorded.js';

/**
 * Records the replies of a real Redis, version 7 or later, in the files of recorded/, or its keyspace
 * notifications in keyspace_events.txt. It deletes all keys of that server.
 *
 *     redis-server --port 7777 --save ''
 *     node dist/test/frontends/redis/record.js 7777 test/frontends/redis/recorded/lists.txt
 */
const [port, ...paths] = process.argv.slice(2);
for (const path of paths) {
  await replay(Number(port), [{ command: 'FLUSHALL', reply: '' }]);
  const found = await (path.endsWith('events.txt') ? replayEvents : replay)(Number(port), exchangesOf(path));
  const rest = readFileSync(path, 'utf8')
    .split('\n')
    .filter((line) => !line.startsWith(' '));
  const lines = rest.flatMap((line) => (/^[^\s#]/.test(line) ? [line, `  ${found.shift()?.reply ?? ''}`] : [line]));
  writeFileSync(path, lines.join('\n'));
}
