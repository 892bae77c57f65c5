import { isolate } from '../../bench/support/faults/packet_filter.js';
import type { ServerProcess } from '../../src/tools/local_cluster/server_process.js';

/** Takes servers away, and returns the function that brings them back. */
export type Fault = (servers: readonly ServerProcess[]) => Promise<() => Promise<unknown>>;

function signalWith(leave: NodeJS.Signals, comeBack: (server: ServerProcess) => Promise<void>): Fault {
  return async (servers) => {
    await Promise.all(servers.map((server) => server.kill(leave)));
    return () => Promise.all(servers.map(comeBack));
  };
}

export const stop = signalWith('SIGTERM', (server) => server.start());
export const kill = signalWith('SIGKILL', (server) => server.start());
export const freeze = signalWith('SIGSTOP', (server) => server.kill('SIGCONT'));

export const cut: Fault = (servers) => {
  const ports = servers.map(({ address }) => Number(address.split(':')[1]));
  // server_probe.ts has set the group ids.
  const reconnect = isolate(ports.map((port) => ({ port, groupId: port })));
  return Promise.resolve(() => Promise.try(reconnect));
};
