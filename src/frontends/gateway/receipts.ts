import { validateRevision } from '../../client/core/arguments.js';
import { invalidArgument } from '../../client/errors.js';
import { type MessageClaim, Claims } from '../../client/recipes/queue/claims.js';
import { idBytes } from '../../client/recipes/queue/queue_layout.js';
import type * as wire from '../../gen/skerry/gateway/v1/gateway.js';
import { asBuffer } from '../../net/wire/generated_messages.js';
import type { GatewayCall } from './gateway_call.js';
import { readStepKeysMax, requestWritesMax } from './limits.js';
import { authorizeConsumer, type GatewayConsumerSettings } from './queues.js';
import { checkElementCount } from './write_plan.js';

/**
 * A receipt is a claim in the hands of a caller, with big-endian integers:
 *
 *     1 as u8 | failures u32 | size of the value u32 | due u48 | revision u64 | id
 *
 * It names no queue. The key of its row begins with the queue of the request, for which the caller needs the
 * grants of a consumer. A forged receipt therefore achieves nothing that those grants do not allow.
 */
export interface Receipt extends MessageClaim {
  readonly valueBytes: number;
}

const formatVersion = 1;
const offsets = { failures: 1, valueBytes: 5, dueMs: 9, revision: 15, id: 23 } as const;
const dueBytes = offsets.revision - offsets.dueMs;

export function encodeReceipt(receipt: Receipt): Buffer {
  const header = Buffer.alloc(offsets.id);
  header.writeUInt8(formatVersion, 0);
  header.writeUInt32BE(receipt.failures, offsets.failures);
  header.writeUInt32BE(receipt.valueBytes, offsets.valueBytes);
  header.writeUIntBE(receipt.dueMs, offsets.dueMs, dueBytes);
  header.writeBigUInt64BE(BigInt(receipt.revision), offsets.revision);
  return Buffer.concat([header, receipt.id]);
}

/** @throws SkerryError INVALID_ARGUMENT */
export function decodeReceipt(encoded: Uint8Array): Receipt {
  const bytes = asBuffer(encoded);
  if (bytes.length !== offsets.id + idBytes || bytes[0] !== formatVersion) {
    throw invalidArgument('receipt', 'MALFORMED', 'a receipt must be passed exactly as a store has returned it');
  }
  return {
    id: bytes.subarray(offsets.id),
    failures: bytes.readUInt32BE(offsets.failures),
    valueBytes: bytes.readUInt32BE(offsets.valueBytes),
    dueMs: bytes.readUIntBE(offsets.dueMs, dueBytes),
    revision: validateRevision(Number(bytes.readBigUInt64BE(offsets.revision))),
  };
}

/** Describes a claim to its caller. Null stands for one that is lost. */
export function toWireClaim(settings: GatewayConsumerSettings, receipt: Receipt | null): wire.Claim {
  if (receipt === null) return { receipt: Buffer.alloc(0), validForMs: 0 };
  const leftMs = Math.floor(receipt.dueMs - settings.client.clusterTimeMs());
  return { receipt: encodeReceipt(receipt), validForMs: Math.min(Math.max(0, leftMs), settings.visibilityTimeoutMs) };
}

export async function renewClaims(
  call: GatewayCall,
  request: wire.RenewClaimsRequest,
): Promise<wire.RenewClaimsResponse> {
  const { settings, claims } = await openClaims(call, request.consumer);
  checkElementCount('receipts', request.receipts.length, requestWritesMax);
  const renewed = await mapInSteps(call, request.receipts.map(decodeReceipt), async (receipt) => {
    const claim = await claims.renew(receipt);
    return claim === null ? null : { ...receipt, ...claim };
  });
  return { claims: renewed.map((receipt) => toWireClaim(settings, receipt)) };
}

export async function settleClaims(
  call: GatewayCall,
  request: wire.SettleClaimsRequest,
): Promise<wire.SettleClaimsResponse> {
  const { claims } = await openClaims(call, request.consumer);
  checkElementCount('settlements', request.settlements.length, requestWritesMax);
  const writes = request.settlements.map(({ receipt, outcome }) => {
    const claim = decodeReceipt(receipt);
    if (outcome === undefined || outcome.value === false) {
      throw invalidArgument('settlements', 'UNKNOWN_VALUE', 'a settlement needs ack, fail or release');
    }
    if (outcome.$case === 'fail') return () => claims.fail(claim, new Error(outcome.value));
    return () => (outcome.$case === 'ack' ? claims.acknowledge(claim) : claims.release(claim));
  });
  await mapInSteps(call, writes, (write) => write());
  return {};
}

async function openClaims(
  call: GatewayCall,
  consumer: wire.StartConsumer | undefined,
): Promise<{ readonly settings: GatewayConsumerSettings; readonly claims: Claims }> {
  const scope = await call.open(consumer?.keyspace ?? '');
  if (consumer === undefined) throw invalidArgument('consumer', 'MISSING', 'pass the start of the consumer');
  const settings = authorizeConsumer(call, scope, consumer);
  return { settings, claims: new Claims(settings, () => call.operationOptions()) };
}

/** The steps bound the memory that the values of large messages take. */
async function mapInSteps<T, R>(call: GatewayCall, items: readonly T[], map: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  for (let at = 0; at < items.length; at += readStepKeysMax) {
    call.signal.throwIfAborted();
    results.push(...(await Promise.all(items.slice(at, at + readStepKeysMax).map(map))));
  }
  return results;
}
