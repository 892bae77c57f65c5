/**
 * The hook through which servers support the client of the preview of 0.1.0, which reads wire version 1 and
 * does not announce it.
 *
 * That client sends the same bytes to a store as the client of 0.1.0, which reads version 2. They differ
 * only in how they connect to placement:
 *
 *   1. labelCall() recognizes the connection, and adds the header that the client would have sent.
 *   2. clusterIdFor() gives the client an alias of the cluster id, which it repeats in every request.
 *   3. negotiateWireVersion() selects version 1 for a batch stream that names the alias.
 *   4. findTranslator() returns what converts the results of that stream.
 *
 * Code outside src/compat imports only this file and directories.ts.
 */
import type { IncomingHttpHeaders, Settings } from 'node:http2';
import type { Metadata } from '@grpc/grpc-js';
import { failedPrecondition, type TypedError } from '../model/wire_errors.js';
import { currentWireVersion, rowsWireVersion, valuesWireVersion } from '../net/wire/wire_version.js';
import { Version1Translator } from './wire1/translator.js';

const wireVersionHeader = 'skerry-wire-version';

/**
 * The old client uses grpc-js with a receive window of 4 MiB. Later clients have their own gRPC
 * implementation, which sends no user agent, and other programs that use grpc-js have a window of 64 KiB
 * unless they configure one. A program that matches by coincidence can send the header itself.
 */
const userAgentPrefix = 'grpc-node-js/';
const windowBytes = 4 * 1024 * 1024;

/** Cluster ids are below 2^52, so an alias is a safe integer and never another cluster's id. */
const aliasOffset = 2 ** 52;

/** Adds the wire version to a call from grpc-js that names none. Call it before gRPC reads the headers. */
export function labelCall(headers: IncomingHttpHeaders, settings: Settings | undefined): void {
  const window = settings?.initialWindowSize;
  if (window === undefined || !usesGrpcJs(headers['user-agent'])) return;
  headers[wireVersionHeader] ??= String(window === windowBytes ? valuesWireVersion : rowsWireVersion);
}

/**
 * Returns the cluster id that placement reports to a caller, or an error if its wire version is unknown.
 *
 * labelCall() runs only while the server can reach private fields of grpc-js. A call from grpc-js without a
 * label may therefore come from the old client, which would read wrong values if it got the real id.
 */
export function clusterIdFor(metadata: Pick<Metadata, 'get'>, clusterId: number): number | TypedError {
  const [version] = metadata.get(wireVersionHeader);
  if (version === undefined && usesGrpcJs(metadata.get('user-agent')[0])) {
    return failedPrecondition(
      'VERSION_UNSUPPORTED',
      "placement cannot detect this client's wire version with the installed @grpc/grpc-js: upgrade the client, " +
        `send the metadata ${wireVersionHeader}, or reinstall the servers' packages with \`npm ci\``,
    );
  }
  return version === String(valuesWireVersion) && clusterId !== 0 ? clusterId + aliasOffset : clusterId;
}

/** The real id of the cluster that a request names by its id or by its alias. */
export function resolveClusterId(clusterId: number): number {
  return isAlias(clusterId) ? clusterId - aliasOffset : clusterId;
}

/** The old client does not flag its request for a session id. A plain id could equal another's session id. */
export function isUnflaggedSessionRequest(request: { readonly clusterId: number; readonly count: number }): boolean {
  return isAlias(request.clusterId) && request.count === 1;
}

/** The version that a store uses on a stream. `announced` is 0 if the first frame names no version. */
export function negotiateWireVersion(announced: number, clusterId: number): number {
  if (announced !== 0) return Math.min(announced, currentWireVersion);
  return isAlias(clusterId) ? valuesWireVersion : rowsWireVersion;
}

export type WireTranslator = Pick<Version1Translator, 'checkOp' | 'translateResult'>;

/** Returns null for a version that needs no translation. `resultBytesMax` is the store's limit per result. */
export function findTranslator(wireVersion: number, resultBytesMax: number): WireTranslator | null {
  return wireVersion === valuesWireVersion ? new Version1Translator(resultBytesMax) : null;
}

function isAlias(clusterId: number): boolean {
  return clusterId > aliasOffset;
}

function usesGrpcJs(userAgent: unknown): boolean {
  return typeof userAgent === 'string' && userAgent.startsWith(userAgentPrefix);
}
