import { startHost } from './two_hosts.js';

/**
 * Runs host 2 in a child process: `host_process.ts INCARNATION`. It sends its address to the parent and exits
 * when the parent does.
 */
const { address } = await startHost({ hostId: 2, incarnation: Number(process.argv[2]) });
process.on('disconnect', () => process.exit());
process.send?.(address);
