import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { MethodDefinition, ServiceError } from '@grpc/grpc-js';
import { Client, credentials, status } from '@grpc/grpc-js';
import { AdminService } from '../../../src/gen/skerry/v1/admin.js';
import { PlacementService, RegisterStoreRequest } from '../../../src/gen/skerry/v1/placement.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import { tcpNetwork } from '../../../src/server/tcp_network.js';
import { silentLogger } from '../../../src/base/logger.js';
import { freePorts } from '../../../src/tools/local_cluster/free_ports.js';
import { AddressInUseError } from '../../../src/net/transport/port/host_port.js';
import { placementConfigSchema } from '../../../placement/placement_config.js';
import { PlacementServer } from '../../../placement/placement_server.js';
import { placementMigration } from '../../../src/migration/placement/index.js';

type Settings = Record<string, unknown>;

/** A member in this process with clients for it. */
export interface RunningMember {
  readonly memberId: number;
  readonly server: PlacementServer;
  readonly placement: Client;
  readonly admin: Client;
  readonly fatal: Error[];
  stop(): Promise<void>;
}

export async function startMember(
  dataDir: string,
  memberId = 1,
  members: unknown = { 1: '127.0.0.1:0' },
  settings: Settings = {},
): Promise<RunningMember> {
  const config = placementConfigSchema.parse({
    memberId,
    members,
    dataDir: join(dataDir, `member-${memberId}`),
    metricsAddress: '127.0.0.1:0',
    patrolIntervalMs: 20,
    scheduleIntervalMs: 50,
    raft: { tickMs: 20 },
    ...settings,
  });
  const fatal: Error[] = [];
  const removed = (): void => void fatal.push(new Error('removed'));
  const server = new PlacementServer({
    migration: placementMigration,
    config,
    network: tcpNetwork,
    logger: silentLogger,
    fatal: (error) => void fatal.push(error),
    removed,
  });
  try {
    await server.start();
  } catch (error) {
    await server.close();
    throw error;
  }
  const placement = new Client(server.address, credentials.createInsecure());
  const admin = new Client(server.address, credentials.createInsecure());
  const stop = async (): Promise<void> => {
    placement.close();
    admin.close();
    await server.close();
  };
  return { memberId, server, placement, admin, fatal, stop };
}

/**
 * The Raft settings for a group of several members. A leader steps down if its log does not sync for two
 * election timeouts, and the members share a disk with other processes. Their timeouts are therefore longer
 * than those of a single member, which always leads.
 */
export const raftOfSeveral = { tickMs: 50 };

/** How often to try to start the members with fresh ports, in case another process takes one of them. */
const portAttemptsMax = 5;

/** Three members on free ports. */
export async function startMembers(dataDir: string, settings: Settings = {}): Promise<RunningMember[]> {
  for (let attempt = 1; ; attempt++) {
    const ports = await freePorts(3);
    const members = ports.map((port, i) => ({ id: i + 1, address: `127.0.0.1:${port}` }));
    const starts = await Promise.allSettled(
      members.map(({ id }) => startMember(dataDir, id, members, { raft: raftOfSeveral, ...settings })),
    );
    const failed = starts.find((start) => start.status === 'rejected');
    const running = starts.flatMap((start) => (start.status === 'fulfilled' ? [start.value] : []));
    if (failed === undefined) return running;
    await Promise.all(running.map((member) => member.stop()));
    if (!(failed.reason instanceof AddressInUseError) || attempt === portAttemptsMax) throw failed.reason;
    rmSync(dataDir, { recursive: true, force: true });
  }
}

/** Calls a unary method: `call(client, PlacementService.getKeyspace, request)`. */
export function call<Q, A>(
  client: Client,
  { path, requestSerialize, responseDeserialize }: MethodDefinition<Q, A>,
  request: Q,
  timeoutMs = 20_000,
): Promise<A> {
  return new Promise((resolve, reject) => {
    const options = { deadline: Date.now() + timeoutMs };
    client.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, options, (error, response) => {
      if (error !== null) reject(error);
      else if (response === undefined) reject(new Error('no response'));
      else resolve(response);
    });
  });
}

function rethrowUnlessEarly(error: ServiceError): false {
  if (![status.FAILED_PRECONDITION, status.UNAVAILABLE].includes(error.code)) throw error;
  return false;
}

/** Registers a store and removes it again, because placement serves nothing before it has had one. */
export async function passStoreThrough(address: string): Promise<void> {
  const client = new Client(address, credentials.createInsecure());
  try {
    let clusterId = 0;
    await until('the cluster has an id', async () => {
      await promisify(client.waitForReady.bind(client))(Date.now() + 120_000);
      ({ clusterId } = await call(client, PlacementService.bootstrap, {}));
      return clusterId !== 0;
    });
    const store = RegisterStoreRequest.fromPartial({
      clusterId,
      address: `127.0.0.1:${(await freePorts(1)).join()}`,
      directoryId: 'first',
      supportedVersions,
    });
    const { storeId } = await call(client, PlacementService.registerStore, store);
    // A new leader first waits for the store to report.
    const remove = () => call(client, AdminService.removeStore, { clusterId, storeId });
    await until('the store is removed', () => remove().then(() => true, rethrowUnlessEarly));
  } finally {
    client.close();
  }
}

/** Polls until the condition holds. The deadline only guards against hangs. */
export async function until(what: string, holds: () => boolean | Promise<boolean>, timeoutMs = 30_000): Promise<void> {
  const deadline = Date.now() + timeoutMs;
  while (!(await holds())) {
    if (Date.now() > deadline) throw new Error(`never: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}
