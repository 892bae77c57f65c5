import { Command } from 'commander';
import type { ServeFlags } from './serve_directory.js';

/** `skerry serve` runs the placement member and the store of an embedded database as a cluster of one. */
export function serveCommand(): Command {
  return new Command('serve')
    .description('serve the directory of an embedded database as a cluster that other servers can join')
    .argument('<directory>', 'the directory that open() has used, or a new one')
    .option('--address <host:port>', 'address of the placement member', '127.0.0.1:4000')
    .option('--store-address <host:port>', 'address of the store (default: the same host, and port 4100)')
    .option('--labels <labels>', 'location of the store, such as host=h1,zone=a')
    .option('--certificates <directory>', 'enable TLS with the files that skerry cert has written there')
    .option('--insecure', 'allow addresses other than loopback without TLS')
    .option('--accept-restore <name>', 'accept the directory once although it is an old copy')
    .option('--log-level <level>', 'trace, debug, info, warn, error, fatal or silent')
    .option('--exit-on-stdin-end', 'stop when standard input ends')
    .action(async (directory: string, flags: ServeFlags, command: Command) => {
      // The servers are loaded only here, because `skerry --help` loads every command.
      const { serveDirectory } = await import('./serve_directory.js');
      await serveDirectory(directory, {
        ...flags,
        isDefaultAddress: command.getOptionValueSource('address') === 'default',
      });
    });
}
