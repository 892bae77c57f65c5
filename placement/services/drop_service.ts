import { AdminService, type DropKeyspaceRequest, type DropKeyspaceResponse } from '../../src/gen/skerry/v1/admin.js';
import { keyspaceNotFound, undetermined } from '../../src/model/wire_errors.js';
import type { PlacementMember } from '../group/placement_member.js';
import { awaitDropConfirmation } from '../leader/drop_confirmations.js';
import { removeKeyspace } from '../leader/keyspace_drops.js';
import { timeoutError } from '../leader/leader_call.js';
import { deleteDrop, type DropRecord, findDrop, findRepeatedDrop, putDrop } from '../state/drop_records.js';
import type { KeyspaceRecord } from '../state/state_records.js';
import { TypedFailure } from '../typed_failure.js';
import { authorizeRequest } from '../calls/call_guard.js';
import { type ChangeContext, type CommittedChange, serveChange } from '../calls/changes.js';
import { keyspaceToWire } from '../calls/convert.js';
import type { LeaderContext, ResponseBody, UnaryHandler } from '../calls/unary.js';

type DroppedKeyspace = ResponseBody<DropKeyspaceResponse>;

/** A drop succeeds only when no store can serve the keyspace any more (state/drop_records.ts). */
export function serveDrop(member: PlacementMember): UnaryHandler<DropKeyspaceRequest, DropKeyspaceResponse> {
  return serveChange(member, AdminService.dropKeyspace, { apply: dropKeyspace, finish: awaitDrop });
}

async function dropKeyspace(
  request: DropKeyspaceRequest,
  { member, work, caller, commit }: ChangeContext<DroppedKeyspace>,
): Promise<DroppedKeyspace> {
  const { name, keyspaceId } = request;
  const { state, proposer } = member;
  const isMeant = (one: { readonly keyspaceId: number }): boolean => (keyspaceId ?? one.keyspaceId) === one.keyspaceId;
  const repeated = findRepeatedDrop(state, name)?.keyspace;
  if (repeated !== undefined && isMeant(repeated)) return toResponse({ ...repeated, phase: 'ready' });
  // The call may have been admitted as a repetition, whose record has gone since.
  const denial = authorizeRequest(member, AdminService.dropKeyspace.path, request, caller);
  if (denial !== null) throw new TypedFailure(denial);
  const keyspace = state.keyspaces.named(name) ?? state.keyspaces.reservation(name);
  if (keyspace === undefined || !isMeant(keyspace) || (keyspace.phase === 'planning' && keyspace.isDropped !== true)) {
    const message = `no keyspace ${JSON.stringify(name)} to drop: see skerry keyspace list`;
    throw new TypedFailure({ ...keyspaceNotFound(name, 0), message });
  }
  const response = toResponse(keyspace);
  const { user } = caller.author;
  // A reserved name has no replicas.
  if (keyspace.phase !== 'reserved') await proposer.propose(putDrop({ keyspace, user }));
  await work.eventWatch.onBehalfOf(user, [`keyspace ${name}`], () =>
    removeKeyspace(member, { kind: 'dropKeyspace', keyspaceId: keyspace.keyspaceId }, (first) =>
      commit(first, response),
    ),
  );
  return response;
}

function toResponse(keyspace: KeyspaceRecord): DroppedKeyspace {
  return { keyspace: keyspaceToWire(keyspace), unconfirmedStoreIds: [] };
}

/** The leader completes an interrupted drop by itself. The name is free only afterwards. */
async function awaitDrop(
  { name }: DropKeyspaceRequest,
  ctx: LeaderContext,
  { response }: CommittedChange<DroppedKeyspace>,
): Promise<DroppedKeyspace> {
  const { member, work, until } = ctx;
  const keyspaceId = response.keyspace?.keyspaceId ?? 0;
  const isRemoved = (): boolean => member.state.keyspaces.get(keyspaceId) === undefined;
  await until(isRemoved);
  if (!isRemoved()) throw timeoutError(ctx);
  const findRecord = (): DropRecord | undefined => {
    const drop = findDrop(member.state, name);
    return drop?.keyspace.keyspaceId === keyspaceId ? drop : undefined;
  };
  await awaitDropConfirmation(ctx, findRecord);
  const drop = findRecord();
  if (drop === undefined) return response;
  // The next leader continues the wait.
  if (member.leading !== work) throw timeoutError(ctx);
  if (drop.confirmedAtMs === undefined) {
    const message = `${work.dropConfirmations.describeWait(drop.keyspace)}, and then repeat the drop`;
    throw new TypedFailure({ ...undetermined(0, 0), message });
  }
  // A concurrent call may have deleted the record first.
  await member.proposer.tryPropose(deleteDrop(drop));
  return response;
}
