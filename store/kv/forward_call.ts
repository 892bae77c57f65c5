import type { Credentials } from '../../src/access/authenticator.js';
import { must } from '../../src/base/assert.js';
import { placementCallTimeoutMs } from '../../src/base/limits.js';
import { type Identity, identityUri, parseIdentity } from '../../src/model/identity.js';
import { type TypedError, undetermined } from '../../src/model/wire_errors.js';
import { ForwardError } from '../../src/consensus/host/turn/forwarding.js';
import { ForwardedCaller } from '../../src/gen/skerry/v1/raft.js';
import { asBuffer, decodeUnbounded, encodeGenerated } from '../../src/net/wire/generated_messages.js';
import {
  decodeErrorResult,
  decodeResult,
  encodeOp,
  OpKind,
  ResultKind,
  type WireOp,
} from '../../src/net/wire/kv_codec.js';
import type { Requester } from '../access/store_access.js';
import type { Replicas } from '../replicas/replicas.js';
import type { StoreParts } from '../store_parts.js';
import { type KvCall, opTimeoutMs } from './kv_call.js';

/** Sends an encoded operation to another store, and returns its encoded result. */
export type Forward = (storeId: number, payload: Buffer, timeoutMs: number) => Promise<Buffer>;

const storeIdentity: Identity = Object.freeze({ kind: 'server', role: 'store' });

function encodeCaller({ identity, tokenHash }: Requester): Buffer {
  const uri = identity.kind === 'anonymous' ? '' : identityUri(identity);
  return encodeGenerated(ForwardedCaller, { identity: uri, tokenHash: tokenHash ?? undefined });
}

/**
 * Returns the credentials in a payload from another store. Without any, the store acts for itself.
 * Credentials can thus only take permissions away.
 * @throws WireError
 */
export function decodeCaller(payload: Buffer): Credentials {
  const { identity, tokenHash } = decodeUnbounded(ForwardedCaller, payload);
  return {
    identity: identity === undefined ? storeIdentity : parseIdentity(`URI:${identity}`),
    tokenHash: tokenHash === undefined ? null : asBuffer(tokenHash),
  };
}

/** Completes a call with the result of the leader's store, or with `notLeader` if it is safe to retry. */
export function forwardCall(forward: Forward, call: KvCall, storeId: number, notLeader: TypedError): void {
  const { op } = call;
  call.isForwarded = true;
  call.proposed = true;
  const timeoutMs = opTimeoutMs(op);
  const payload = Buffer.concat([encodeOp({ ...op, allowForward: false, timeoutMs }), encodeCaller(call.caller)]);
  forward(storeId, payload, timeoutMs)
    .then(decodeResult)
    .then(
      ({ kind, body }) => call.complete(kind, body),
      (error: unknown) => {
        const unsent = error instanceof ForwardError && (error.reason === 'busy' || error.reason === 'notConnected');
        // If the request was sent, the connection failed or the response is malformed, so the outcome is
        // unknown.
        call.fail(op.kind === OpKind.write && !unsent ? undetermined(op.shardId, storeId) : notLeader);
      },
    );
}

/** The ways in which a store reaches a leader on its own behalf. */
export interface LeaderAccess {
  readonly storeId: number;
  /** Executes an operation on this store. */
  readonly execute: (payload: Buffer) => Promise<Buffer>;
  readonly forward: Forward;
}

/** Runs an operation of this store at a shard's leader, and returns its result. Rejects with its error. */
export async function callLeader(
  { storeId, execute, forward }: LeaderAccess,
  leaderStoreId: number,
  op: Pick<WireOp, 'shardId' | 'kind' | 'body'>,
): Promise<Buffer> {
  const timeoutMs = placementCallTimeoutMs;
  const payload = encodeOp({ ...op, id: 1, confVer: 0, version: 0, timeoutMs, consistency: 0, allowForward: false });
  const reply = await (leaderStoreId === storeId ? execute(payload) : forward(leaderStoreId, payload, timeoutMs));
  const { kind, body } = decodeResult(reply);
  if (kind === ResultKind.error) throw new Error(decodeErrorResult(body).message);
  return body;
}

export interface LeaderLookup extends Pick<StoreParts, 'clusterId' | 'members' | 'connector'> {
  readonly replicas: Pick<Replicas, 'ranges' | 'machine' | 'group'>;
}

/** Finds the shard and leader for an encoded key. It prefers a local replica, which works while placement is down. */
export async function findLeader(
  { clusterId, replicas, members, connector }: LeaderLookup,
  keyspaceId: number,
  key: Buffer,
): Promise<{ shardId: number; leaderStoreId: number }> {
  const { shardId = 0 } = replicas.ranges.find(keyspaceId, key) ?? {};
  const leaderStoreId = replicas.machine(shardId)?.findHost(replicas.group(shardId)?.leaderId() ?? 0) ?? 0;
  if (leaderStoreId > 0) return { shardId, leaderStoreId };
  const { route } = await members.findShard(connector, { clusterId, shardId: 0, keyspaceId, startKey: key });
  return { shardId: route?.shard?.shardId ?? 0, leaderStoreId: must(route, 'a route').leaderStoreId };
}
