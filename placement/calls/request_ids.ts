import { createHash } from 'node:crypto';
import type { Metadata } from '@grpc/grpc-js';
import { randomInt, type Runtime } from '../../src/base/runtime.js';
import { requestIdKey } from '../../src/net/rpc/member_rotation.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { RequestOrigin } from '../state/tables/request_table.js';
import { rejectArgument } from '../typed_failure.js';

/** A request id is `generation-sequence-random`. Placement issues it, so it depends on no clock. */
const idPattern = /^(\d{1,15})-(\d{1,15})-[0-9a-f]{24}$/;

export function issueRequestId(state: ClusterState, runtime: Runtime): string {
  const words = Array.from({ length: 3 }, () => randomInt(runtime, 0, 2 ** 32 - 1));
  const random = words.map((word) => word.toString(16).padStart(8, '0')).join('');
  return `${state.generation}-${state.requests.lastSequence}-${random}`;
}

export function readRequestId(metadata: Metadata): string | undefined {
  return metadata.get(requestIdKey)[0]?.toString();
}

/** @throws TypedFailure InvalidArgument */
export function parseRequestId(requestId: string): RequestOrigin {
  const match = idPattern.exec(requestId);
  if (match === null) {
    const message = `the header ${requestIdKey} is not a request id: get one from skerry.v1.Admin/NewRequestId`;
    rejectArgument(requestIdKey, 'REQUEST_ID_INVALID', message);
  }
  return { generation: Number(match[1]), afterSequence: Number(match[2]) };
}

/** Hashes the fields that determine the change. A retry may differ in `wait` and `cluster_id`. */
export function hashRequest<Q extends object>(encode: (request: Q) => Buffer, request: Q): string {
  const fields = Object.fromEntries(Object.entries(request).map(([name, value]) => [name, sortKeys(value)]));
  const encoded = encode({ ...request, ...fields, clusterId: 0, wait: false });
  return createHash('sha256').update(encoded).digest('base64');
}

/** Some encoders write the entries of a map in a different order each time. */
function sortKeys(value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Object.getPrototypeOf(value) !== Object.prototype) return value;
  return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)));
}
