import { must } from '../../base/assert.js';
import { AdminService } from '../../gen/skerry/v1/admin.js';
import { type Keyspace, Partitioning } from '../../gen/skerry/v1/meta.js';
import { createKeyspace, type KeyspaceCalls } from '../core/create_keyspace.js';
import { invalidArgument } from '../errors.js';
import { encodeAdminKey, encodeRanges } from '../keyspace_policy.js';
import type { AdminCaller } from './admin_caller.js';
import type { CreateKeyspaceOptions } from './options.js';
import { checkPolicyVersion } from './policy_calls.js';

/** The calls of AdminClient that create a keyspace. Their arguments are already checked. */

export async function requestKeyspace(
  caller: AdminCaller,
  name: string,
  options: CreateKeyspaceOptions,
): Promise<Keyspace> {
  const request = toCreateRequest(name, options);
  await checkPolicyVersion(caller, options.policy, options.overrides);
  const { splitKeys } = request;
  const isRange = request.partitioning === Partitioning.RANGE;
  const { deadlineMs } = caller.limits(false, request.wait);
  const calls: KeyspaceCalls = {
    policy: () => caller.call(AdminService.getKeyspacePolicy, { keyspace: name }, { deadlineMs, repeatable: true }),
    list: async () => (await caller.read(AdminService.listKeyspaces, {})).keyspaces,
    create: async () => {
      const reply = await caller.change(AdminService.createKeyspace, request, { deadlineMs, repeatable: false });
      return must(reply.keyspace, 'a keyspace in the reply');
    },
  };
  // The boundaries of ranges add shards.
  const rangeShards = (request.ranges?.ranges.length ?? 0) > 0 ? 0 : splitKeys.length + 1;
  const shape = { ...request, shards: isRange ? rangeShards : request.shards };
  return createKeyspace(calls, shape, caller.connection.runtime, deadlineMs, caller.abort);
}

export async function planKeyspace(
  caller: AdminCaller,
  name: string,
  options: CreateKeyspaceOptions,
): Promise<string[]> {
  await checkPolicyVersion(caller, options.policy, options.overrides);
  const request = { ...toCreateRequest(name, options), plan: true };
  return (await caller.call(AdminService.createKeyspace, request, caller.planningLimits(true))).changes;
}

/** @throws SkerryError INVALID_ARGUMENT */
function isHashKeyspace(options: CreateKeyspaceOptions): boolean {
  // eslint-disable-next-line @typescript-eslint/no-deprecated -- this implements the option
  const { range, hash, shards, splitKeys } = options;
  const wantsHash = hash === true || shards !== undefined;
  if (range === true && wantsHash) {
    const message = 'a keyspace is either ordered (range) or hashed (hash, shards): remove one of these options';
    throw invalidArgument('range', 'CONFLICTING_OPTIONS', message);
  }
  return wantsHash || (range === false && hash === undefined && splitKeys === undefined);
}

function toCreateRequest(name: string, options: CreateKeyspaceOptions) {
  return {
    name,
    partitioning: isHashKeyspace(options) ? Partitioning.HASH : Partitioning.RANGE,
    shards: options.shards ?? 0,
    splitKeys: (options.splitKeys ?? []).map((key) => encodeAdminKey(key)),
    // With a policy, this is its number of voters. After a lost connection, createKeyspace() compares this
    // number to recognize the keyspace.
    replicaCount: options.replicas ?? options.policy?.voters ?? 0,
    wait: options.wait ?? false,
    policy: options.policy,
    ranges: encodeRanges(options.policy?.ranges),
    overrides: options.overrides && { overrides: [...options.overrides] },
    plan: false,
    isRestore: options.isRestore ?? false,
  };
}
