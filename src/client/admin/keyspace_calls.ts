import { must } from '../../base/assert.js';
import { AdminService } from '../../gen/skerry/v1/admin.js';
import { KeyspaceState, Partitioning } from '../../gen/skerry/v1/meta.js';
import { nullOn, SkerryError } from '../errors.js';
import { keyspaceCheckMs } from '../limits.js';
import { encodeAdminKey, encodeRanges } from '../keyspace_policy.js';
import type { AdminCaller } from './admin_caller.js';
import type { CreateKeyspaceOptions } from './options.js';
import { type KeyspaceInfo, toKeyspaceInfo } from './results.js';

/** The calls of AdminClient that create a keyspace. Their arguments are already checked. */

export async function requestKeyspace(
  caller: AdminCaller,
  name: string,
  options: CreateKeyspaceOptions,
): Promise<KeyspaceInfo> {
  const request = toCreateRequest(name, options);
  const { runtime } = caller.connection;
  const limits = caller.limits(false, request.wait);
  const created = must((await caller.change(AdminService.createKeyspace, request, limits)).keyspace, 'a keyspace');
  if (!request.wait || created.state === KeyspaceState.READY) return toKeyspaceInfo(created);
  // Placement also responds when it loses its leadership, or at its own time limit.
  while (runtime.nowMs() < limits.deadlineMs) {
    const listed = await caller.read(AdminService.listKeyspaces, {}).catch(nullOn('PLACEMENT_UNAVAILABLE'));
    const found = listed?.keyspaces.find(({ keyspaceId }) => keyspaceId === created.keyspaceId);
    if (found?.state === KeyspaceState.READY) return toKeyspaceInfo(found);
    await caller.abort.sleep(runtime, keyspaceCheckMs);
  }
  const message = `keyspace ${JSON.stringify(name)} exists, but is not ready yet: see skerry cluster health`;
  throw new SkerryError('UNDETERMINED', message);
}

export async function planKeyspace(
  caller: AdminCaller,
  name: string,
  options: CreateKeyspaceOptions,
): Promise<string[]> {
  const request = { ...toCreateRequest(name, options), plan: true };
  return (await caller.call(AdminService.createKeyspace, request, caller.planningLimits(true))).changes;
}

function toCreateRequest(name: string, options: CreateKeyspaceOptions) {
  return {
    name,
    partitioning: options.hash === true || options.shards !== undefined ? Partitioning.HASH : Partitioning.RANGE,
    shards: options.shards ?? 0,
    splitKeys: (options.splitKeys ?? []).map((key) => encodeAdminKey(key)),
    replicaCount: options.replicas ?? options.policy?.voters ?? 0,
    wait: options.wait ?? false,
    policy: options.policy,
    ranges: encodeRanges(options.policy?.ranges),
    overrides: options.overrides && { overrides: [...options.overrides] },
    plan: false,
    isRestore: options.isRestore ?? false,
  };
}
