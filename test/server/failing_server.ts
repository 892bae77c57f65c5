import { z } from 'zod';
import { AssertionError } from '../../src/base/assert.js';
import { runServer } from '../../src/server/run_server.js';

/** A server that fails while it is writing to its log. */
await runServer(
  {
    name: 'failing-server',
    description: '',
    schema: z.object({ logLevel: z.string().default('info') }),
    create: ({ logger }) => ({
      start: () => {
        for (let line = 1; line <= 3; line++) logger.info({ line }, 'a line');
        return Promise.reject(new AssertionError('as meant'));
      },
      close: () => Promise.resolve(),
    }),
    ready: () => ({}),
    chooseExitCode: () => null,
  },
  [],
);
