import type { IncomingHttpHeaders, Settings } from 'node:http2';
import type { Metadata } from '@grpc/grpc-js';
import { valuesWireVersion } from '../../wire/wire_version.js';

/**
 * Recognizes the client of release 45cd09f, which reads wire version 1 and does not announce it.
 *
 * That client connects with grpc-js and a receive window of 4 MiB. Later clients have their own gRPC
 * implementation, which sends no user agent, and other programs that use grpc-js have a window of 64 KiB
 * unless they configure one. A program that matches by coincidence can send the header itself.
 */
const wireVersionHeader = 'skerry-wire-version';
const userAgentPrefix = 'grpc-node-js/';
const windowBytes = 4 * 1024 * 1024;

/** Adds the header that the client would have sent. Call it before gRPC reads the headers. */
export function markVersion1Call(headers: IncomingHttpHeaders, settings: Settings | undefined): void {
  if (headers['user-agent']?.startsWith(userAgentPrefix) === true && settings?.initialWindowSize === windowBytes) {
    headers[wireVersionHeader] ??= String(valuesWireVersion);
  }
}

export function isVersion1Call({ metadata }: { readonly metadata: Metadata }): boolean {
  return metadata.get(wireVersionHeader)[0] === String(valuesWireVersion);
}
