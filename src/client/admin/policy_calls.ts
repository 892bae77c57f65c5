import { must } from '../../base/assert.js';
import { AdminService, type SetKeyspacePolicyResponse } from '../../gen/skerry/v1/admin.js';
import { listSelectors } from '../../model/placement_policy.js';
import type { RpcMethod } from '../../net/rpc/channel.js';
import { hasErrorCode, SkerryError } from '../errors.js';
import { decodeRanges, encodeRange, encodeRanges, type KeyspacePolicy, type PolicyRange } from '../keyspace_policy.js';
import type { AdminCaller } from './admin_caller.js';
import type { PolicyEntry, PolicyOptions, PolicyResult } from './options.js';
import { type PolicyStatus, toPolicyStatus } from './results.js';

/** The calls of AdminClient that concern policies. Their arguments are already checked. */

const statusPollMs = 500;
/** A restart of a store or of placement blocks shards briefly. A wait fails if that lasts for longer. */
const blockedMsMax = 30_000;

export async function applyPolicy(
  caller: AdminCaller,
  keyspace: string,
  policy: KeyspacePolicy,
  options: PolicyOptions,
): Promise<PolicyResult> {
  const ranges = encodeRanges(policy.ranges);
  return sendEdit(caller, AdminService.setKeyspacePolicy, { keyspace, policy, ranges }, options);
}

export async function editRange(
  caller: AdminCaller,
  method: 'setKeyspaceRange' | 'removeKeyspaceRange',
  keyspace: string,
  range: PolicyRange,
  options: PolicyOptions,
): Promise<PolicyResult> {
  return sendEdit(caller, AdminService[method], { keyspace, range: encodeRange(range) }, options);
}

async function sendEdit<Edit extends { keyspace: string }>(
  caller: AdminCaller,
  method: RpcMethod<NoInfer<Edit> & { plan: boolean; clusterId: number }, SetKeyspacePolicyResponse>,
  edit: Edit,
  { dryRun = false, wait = false, expectedRevision }: PolicyOptions,
): Promise<PolicyResult> {
  const request: Edit & { plan: boolean } = { ...edit, plan: dryRun, expectedRevision };
  const { changes, update } = await (dryRun
    ? caller.call(method, request, caller.planningLimits(true))
    : caller.change(method, request));
  if (wait && !dryRun) await waitForPolicy(caller, edit.keyspace);
  return { revision: update?.revision ?? '', differences: update?.differences ?? [], changes };
}

export async function readPolicy(caller: AdminCaller, keyspace: string): Promise<PolicyEntry> {
  const { policy: rules, ranges, revision = '' } = await caller.read(AdminService.getKeyspacePolicy, { keyspace });
  const policy = { ...must(rules, 'a policy in the reply'), ...(ranges && { ranges: decodeRanges(ranges) }) };
  // Programs compare a policy with the one that they have set, so unused later fields must not appear.
  if (policy.locations === undefined) delete policy.locations;
  for (const rule of [policy, ...(policy.ranges ?? [])].flatMap(listSelectors).flat())
    if (rule.excluded === undefined) delete rule.excluded;
  return { policy, revision };
}

/** Reads all pages, and starts again if the policy changes between them. */
export async function readPolicyStatus(caller: AdminCaller, keyspace: string): Promise<PolicyStatus> {
  const limits = caller.planningLimits(true);
  const readPage = (offset: number) =>
    caller.call(AdminService.getPolicyStatus, { keyspace, offset, unmetOnly: false }, limits);
  let status = await readPage(0);
  while (status.more) {
    const page = await readPage(status.ranges.length);
    status =
      page.revision === status.revision ? { ...page, ranges: [...status.ranges, ...page.ranges] } : await readPage(0);
  }
  return toPolicyStatus(status);
}

export async function waitForPolicy(
  caller: AdminCaller,
  keyspace: string,
  onStatus?: (status: PolicyStatus) => void,
): Promise<void> {
  const { runtime } = caller.connection;
  const { deadlineMs } = caller.limits(true, true);
  const remedy = `see skerry keyspace policy status ${keyspace}`;
  let unblockedAtMs = runtime.nowMs();
  while (runtime.nowMs() < deadlineMs) {
    const status = await pollStatus(caller, keyspace);
    if (status !== null) onStatus?.(status);
    if (status?.state === 'met') return;
    if (status === null || status.blockedShards < status.unmetShards) unblockedAtMs = runtime.nowMs();
    else if (runtime.nowMs() - unblockedAtMs >= blockedMsMax) {
      const message = `the policy of keyspace ${keyspace} is set, but cannot be met (${status.ranges[0]?.detail ?? ''}): ${remedy}`;
      throw new SkerryError('FAILED_PRECONDITION', message, { details: { reason: 'POLICY_BLOCKED' } });
    }
    await caller.abort.sleep(runtime, statusPollMs);
  }
  const message = `the wait has ended, but the policy of keyspace ${keyspace} is not in effect yet: ${remedy}`;
  throw new SkerryError('DEADLINE_EXCEEDED', message, { details: { reason: 'POLICY_UNMET' } });
}

/** Returns null while placement is unavailable, because the moves continue afterwards. */
async function pollStatus(caller: AdminCaller, keyspace: string): Promise<PolicyStatus | null> {
  try {
    return toPolicyStatus(await caller.read(AdminService.getPolicyStatus, { keyspace, offset: 0, unmetOnly: true }));
  } catch (error) {
    if (hasErrorCode(error, 'PLACEMENT_UNAVAILABLE') || hasErrorCode(error, 'DEADLINE_EXCEEDED')) return null;
    throw error;
  }
}
