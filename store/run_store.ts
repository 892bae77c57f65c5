import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { exitCodes } from '../src/base/config/exit_codes.js';
import { checkOldDirectory, Format1DirectoryError } from '../src/migration/upgrade/old_directories.js';
import { runServer } from '../src/server/run_server.js';
import { StoreDirectoryError } from './directory_errors.js';
import { restartWithFrugalAllocator } from './memory/allocator.js';
import { PlacementRejection } from './placement/registration.js';
import { storeConfigSchema } from './store_config.js';
import { needsSupervisor } from './supervisor/process_plan.js';
import { asSupervisedStore, StoreStartError, Supervisor } from './supervisor/supervisor.js';

/** V8 settings for a process that allocates many objects, most of which live for a few milliseconds. */
const v8Flags = [
  // Objects that often wait for the disk would be allocated in the old generation. They would then stay until
  // the next full collection and retain everything that they reference.
  '--no-allocation-site-pretenuring',
  // Frames and entries are allocated outside the small heap and would trigger a full collection every second.
  // Let the heap grow to four times its size after the last collection.
  '--heap-growing-percent=300',
  // The threads of a store collect their dead buffers themselves.
  '--expose-gc',
];

/** The `skerry-store` command. */
export function main(argv: readonly string[]): Promise<void> {
  for (const flag of v8Flags) setFlagsFromString(flag);
  // Only the contexts that are created from now on have the function.
  globalThis.gc ??= runInNewContext('gc') as NodeJS.GCFunction;
  return runServer(
    {
      name: 'skerry-store',
      description: 'A store of a Skerry cluster',
      schema: storeConfigSchema,
      create: async (own) => {
        if (!argv.includes('--check')) checkOldDirectory('store', own.config.dataDir);
        const supervised = asSupervisedStore(own);
        if (supervised === null && needsSupervisor(own.config)) return new Supervisor(own, argv);
        if (!argv.includes('--check')) await restartWithFrugalAllocator(own.config, own.logger);
        // The server is imported here, so that a supervisor does not spend time and memory on loading it.
        const { StoreServer } = await import('./store_server.js');
        const { tcpNetwork } = await import('../src/server/tcp_network.js');
        const { storeMigration } = await import('../src/migration/shards/index.js');
        return new StoreServer({ ...(supervised ?? own), network: tcpNetwork, migration: storeMigration });
      },
      ready: (server) => server.ready(),
      chooseExitCode: (error) => {
        if (error instanceof StoreStartError) return error.exitCode;
        if (error instanceof Format1DirectoryError) return exitCodes.usage;
        return error instanceof StoreDirectoryError || error instanceof PlacementRejection ? exitCodes.usage : null;
      },
    },
    argv,
  );
}
