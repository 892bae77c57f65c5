import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { exchangesOf, replay } from './recorded.js';
import { redisFor } from './support.js';

const folder = join('test', 'frontends', 'redis', 'recorded');

t.test('replies match those of Redis byte for byte', async (t) => {
  const { connect, ports } = await redisFor(t);
  const redis = connect();
  for (const file of readdirSync(folder)) {
    await redis.flushall();
    const recorded = exchangesOf(join(folder, file));
    const found = await replay(ports[0] ?? 0, recorded);
    for (const [at, { command, reply }] of recorded.entries()) {
      // The reply to HELLO contains the server version.
      if (!command.startsWith('HELLO')) t.equal(found[at]?.reply, reply, `${file}: ${command}`);
    }
  }
});
