import type { Identity } from '../../src/model/identity.js';
import { type TypedError, undetermined } from '../../src/model/wire_errors.js';
import { ForwardError } from '../../src/consensus/host/turn/forwarding.js';
import { decodeResult, encodeOp, OpKind } from '../../src/net/wire/kv_codec.js';
import { type KvCall, opTimeoutMs } from './kv_call.js';

/** Sends an encoded operation to another store, and returns its encoded result. */
export type Forward = (storeId: number, payload: Buffer, timeoutMs: number) => Promise<Buffer>;

/** The identity for forwarded operations. The forwarding store has already authorized the client. */
export const forwardingStore: Identity = Object.freeze({ kind: 'server', role: 'store' });

/** Completes a call with the result of the leader's store, or with `notLeader` if it is safe to retry. */
export function forwardCall(forward: Forward, call: KvCall, storeId: number, notLeader: TypedError): void {
  const { op } = call;
  call.isForwarded = true;
  call.proposed = true;
  const timeoutMs = opTimeoutMs(op);
  forward(storeId, encodeOp({ ...op, allowForward: false, timeoutMs }), timeoutMs)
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
