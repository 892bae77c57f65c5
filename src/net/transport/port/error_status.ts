import type { OutgoingHttpHeaders } from 'node:http2';
import { Metadata, status, type StatusObject } from '@grpc/grpc-js';
import { ErrorInfo, RetryInfo, Status } from '../../../gen/google/rpc/status_details.js';
import { encodeGenerated } from '../../wire/generated_messages.js';

const typePrefix = 'type.googleapis.com/google.rpc.';

/** Returns a status with a google.rpc.ErrorInfo and, if a delay is given, a google.rpc.RetryInfo. */
export function toErrorStatus(
  code: status,
  message: string,
  info: Omit<ErrorInfo, 'domain'>,
  retryAfterMs?: number,
): StatusObject {
  const details = [
    { typeUrl: `${typePrefix}ErrorInfo`, value: encodeGenerated(ErrorInfo, { ...info, domain: 'skerry' }) },
  ];
  if (retryAfterMs !== undefined) {
    const retryDelay = { seconds: Math.floor(retryAfterMs / 1000), nanos: Math.floor((retryAfterMs % 1000) * 1e6) };
    details.push({ typeUrl: `${typePrefix}RetryInfo`, value: encodeGenerated(RetryInfo, { retryDelay }) });
  }
  const metadata = new Metadata();
  metadata.set('grpc-status-details-bin', encodeGenerated(Status, { code, message, details }));
  return { code, details: message, metadata };
}

/** The refusals of an overloaded server share one status. */
const convertedStatuses = new WeakMap<object, OutgoingHttpHeaders>();

/** The status must not change after its first use. */
export function toStatusHeaders(error: Partial<StatusObject>): OutgoingHttpHeaders {
  let headers = convertedStatuses.get(error);
  if (headers === undefined) {
    const { code = status.UNKNOWN, details = '', metadata } = error;
    headers = { 'grpc-status': code, 'grpc-message': encodeURI(details), ...metadata?.toHttp2Headers() };
    convertedStatuses.set(error, headers);
  }
  return headers;
}
