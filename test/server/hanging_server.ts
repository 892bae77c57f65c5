import { readFile } from 'node:fs/promises';
import { z } from 'zod';
import { runServer } from '../../src/server/run_server.js';

/** A server with a thread that is blocked on a FIFO, as on a disk that hangs. SIGUSR2 is a fatal error. */
const [fifo = '', knowledge] = process.argv.slice(2);
await runServer(
  {
    name: 'hanging-server',
    description: '',
    schema: z.object({ logLevel: z.string().default('info') }),
    create: ({ fatal }) => {
      const blocked = readFile(fifo);
      process.on('SIGUSR2', () => fatal(new Error('as meant')));
      return {
        start: () => (knowledge === 'starting' ? Promise.reject(new Error('as meant')) : Promise.resolve()),
        close: () => blocked.then(() => undefined),
        isDiskStalled: () => knowledge === 'stalled',
      };
    },
    ready: () => ({}),
    chooseExitCode: () => null,
  },
  [],
);
