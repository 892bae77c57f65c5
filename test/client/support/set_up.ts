import type { Test } from 'tap';
import type { ConnectOptions } from '../../../src/client/index.js';
import { SkerryClient, SkerryError } from '../../../src/client/index.js';
import { eventually } from '../../cluster/support.js';
import type { MockOptions } from './mock_servers.js';
import { MockServers } from './mock_servers.js';
import { knownLeader } from '../../support/known_leader.js';

/** Starts mock servers and a client, which are all closed when the test ends. */
export async function setUp(
  test: Test,
  options: MockOptions = {},
  connect: Partial<ConnectOptions> = {},
): Promise<{ cluster: MockServers; client: SkerryClient }> {
  const cluster = await MockServers.start(options);
  const client = await SkerryClient.connect({ placement: cluster.placement, timeoutMs: 8_000, ...connect });
  test.teardown(() => {
    client.close();
    cluster.stop();
  });
  // On a busy machine, connect() can return before the routes arrive, and tests count the lookups.
  await eventually('the client has its routes', () => knownLeader(client, 'key') !== 0 || null);
  return { cluster, client };
}

/** The SkerryError that a promise rejects with. */
export async function errorOf(promise: Promise<unknown>): Promise<SkerryError> {
  try {
    await promise;
  } catch (error) {
    if (error instanceof SkerryError) return error;
    throw error;
  }
  throw new Error('it was expected to fail');
}

/** Returns the `number`-th test key that lies in a shard. */
export function keyIn(cluster: MockServers, shardId: number, number = 0): string {
  for (let i = 0, found = 0; ; i++) {
    const key = `key-${i}`;
    if (cluster.shardOf(key).shard.shardId === shardId && found++ === number) return key;
  }
}
