import { setFlagsFromString } from 'node:v8';
import { exitCodes } from '../src/base/exit_codes.js';
import { runServer } from '../src/config/run_server.js';
import { StoreDirectoryError, StoreDirectoryInUseError } from './store_directory.js';
import { PlacementRefusal } from './placement/registration.js';
import { storeConfigSchema } from './store_config.js';
import { StoreServer } from './store_server.js';

/** Of a process that makes much garbage, most of which lives for some milliseconds. */
const v8Flags = [
  // What often waits for a disk would count as old at once. There it would die unnoticed until the next full
  // collection, and keep alive whatever it points to.
  '--no-allocation-site-pretenuring',
  // Frames and entries lie outside of the heap. They would call for a full collection every second, since the
  // heap is small. It may grow to four times what the last one has left.
  '--heap-growing-percent=300',
];

/** The `skerry-store` command. */
export function main(argv: readonly string[]): Promise<void> {
  for (const flag of v8Flags) setFlagsFromString(flag);
  return runServer(
    {
      name: 'skerry-store',
      description: 'A store of a Skerry cluster',
      schema: storeConfigSchema,
      create: (options) => new StoreServer(options),
      ready: (server) => server.ready(),
      chooseExitCode: (error) => {
        if (error instanceof StoreDirectoryInUseError) return exitCodes.conflict;
        return error instanceof StoreDirectoryError || error instanceof PlacementRefusal ? exitCodes.usage : null;
      },
    },
    argv,
  );
}
