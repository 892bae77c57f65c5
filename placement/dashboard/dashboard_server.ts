import { Metadata } from '@grpc/grpc-js';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { isIP } from 'node:net';
import { TLSSocket } from 'node:tls';
import { authorizationKey } from '../../src/access/token.js';
import { tokenBytesMax } from '../../src/base/limits.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import type { LookRequest } from '../../src/gen/skerry/v1/dashboard.js';
import { parseHostPort } from '../../src/net/transport/port/host_port.js';
import { startHttpServer } from '../../src/net/transport/port/http_server.js';
import type { SocketServer } from '../../src/net/transport/port/socket_server.js';
import { checkPeerCertificate, type ServerTls } from '../../src/net/transport/port/tls_acceptor.js';
import type { PlacementMember } from '../group/placement_member.js';
import { browserConnectionsMax, dashboardTimeoutMs } from '../limits.js';
import type { Assets } from './assets.js';
import type { DashboardHandlers } from './dashboard_service.js';

export interface DashboardServerOptions {
  /** The host:port to listen on. Port 0 selects a free port. */
  readonly address: string;
  readonly tls: ServerTls | null;
  readonly member: PlacementMember;
  /** The advertised host:port of this member. Its host name is also accepted in the Host header. */
  readonly memberAddress: string;
  readonly assets: Assets;
  readonly handlers: DashboardHandlers;
}

/**
 * Starts the dashboard's HTTP server. Pages are static files that load their data from /api. The server
 * passes each API request to the Dashboard service with the caller's credentials, so authorization is
 * implemented in one place.
 *
 * Browsers need these additional protections:
 * - The token is sent in a header that other sites cannot set. There are no cookies, and no request changes
 *   anything.
 * - Without TLS, an attacker's domain could resolve to this server (DNS rebinding). The server therefore
 *   accepts only IP addresses and known names in the Host header.
 * - The pages load and run only this server's files. They render user keys as text, never as markup.
 *
 * @throws AddressInUseError, BindError
 */
export function startDashboardServer(options: DashboardServerOptions): Promise<SocketServer> {
  const { address, tls, member, assets, handlers } = options;
  const names = new Set([address, options.memberAddress].map((known) => parseHostPort(known)?.host));
  /** Returns the HTTP status and reason with which to reject the request, or null to serve it. */
  const checkRequest = (
    request: IncomingMessage,
    isApiRequest: boolean,
  ): readonly [status: number, why: string] | null => {
    // A token is enough, because few browsers have a client certificate.
    const certificateError = checkPeerCertificate(request.socket, tls && { ...tls, certificateRequired: false });
    if (certificateError !== null) return [403, certificateError];
    const host = parseHostHeader(request);
    if (tls === null && !isOwnHostName(host, names))
      return [421, `${host} is not a name of this server: open the dashboard by its IP address`];
    if (request.method !== 'GET' && request.method !== 'HEAD')
      return [405, 'the dashboard is read-only: use the skerry command'];
    return isApiRequest && isCrossSite(request) ? [403, 'cross-site requests are not allowed'] : null;
  };
  const onRequest = (request: IncomingMessage, response: ServerResponse): void => {
    for (const [name, value] of Object.entries(headers)) response.setHeader(name, value);
    const reject = (status: number, reason: string): void =>
      void response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify({ error: reason }));
    // A path is prefixed with a dummy host, because a path such as `//` is not a valid URL by itself. The
    // request target may also be an absolute URL or `*`.
    const { url = '/' } = request;
    const absoluteUrl = url.startsWith('/') ? `http://dashboard${url}` : url;
    if (!URL.canParse(absoluteUrl)) {
      reject(400, 'the request URL is invalid');
      return;
    }
    const { pathname, searchParams } = new URL(absoluteUrl);
    const isApiRequest = pathname.startsWith('/api/');
    const rejection = checkRequest(request, isApiRequest);
    if (rejection !== null) {
      reject(...rejection);
      return;
    }
    if (isApiRequest) {
      const { clusterId } = member.state;
      const apiRequest = { clusterId, page: pathname.slice('/api/'.length), about: Object.fromEntries(searchParams) };
      callService(member, handlers, request, apiRequest).then(
        ({ status, json }) => response.writeHead(status, { 'content-type': 'application/json' }).end(json),
        (error: unknown) => reject(500, String(error)),
      );
      return;
    }
    const asset = assets.get(pathname);
    if (asset === undefined) reject(404, 'there is no such page');
    else response.writeHead(200, { 'content-type': asset.type }).end(asset.content);
  };
  const { logger } = member.options;
  const connectionsMax = browserConnectionsMax;
  return startHttpServer({ address, tls, logger, onRequest, verifiesCertificates: true, connectionsMax });
}

const headers: Readonly<Record<string, string>> = {
  'content-security-policy': [
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self'",
    "img-src 'self'",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
    // Browsers that support Trusted Types then refuse to parse any string as markup.
    "require-trusted-types-for 'script'",
    "trusted-types 'none'",
  ].join('; '),
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
  'cache-control': 'no-store',
};

/** Returns the Host header without the port and IPv6 brackets. */
function parseHostHeader({ headers: { host = '' } }: IncomingMessage): string {
  return host
    .replace(/:\d+$/, '')
    .replace(/^\[|\]$/g, '')
    .toLowerCase();
}

function isOwnHostName(host: string, names: ReadonlySet<string | undefined>): boolean {
  return isIP(host) !== 0 || host === 'localhost' || names.has(host);
}

/** Browsers identify cross-site requests with Sec-Fetch-Site. Other clients do not send the header. */
function isCrossSite({ headers }: IncomingMessage): boolean {
  const site = headers['sec-fetch-site'];
  return site !== undefined && site !== 'same-origin' && site !== 'none';
}

/** Calls the Dashboard service with the credentials of the HTTP client. */
function callService(
  member: PlacementMember,
  { look }: DashboardHandlers,
  { headers: { authorization = '' }, socket }: IncomingMessage,
  request: LookRequest,
): Promise<{ status: number; json: string }> {
  const metadata = new Metadata();
  // Any other value cannot be a token, and is not valid in gRPC metadata.
  const isToken = authorization.length <= 2 * tokenBytesMax && /^[\x20-\x7e]+$/.test(authorization);
  if (isToken) metadata.set(authorizationKey, authorization);
  const hasCertificate = socket instanceof TLSSocket && socket.authorized && !socket.destroyed;
  const authContext = hasCertificate ? { sslPeerCertificate: socket.getPeerCertificate() } : {};
  const call = {
    request,
    metadata,
    getDeadline: () => member.options.runtime.wallMs() + dashboardTimeoutMs,
    getAuthContext: () => authContext,
  };
  return new Promise((resolve) => {
    look(call, (failure, response) => {
      const error = response?.error;
      if (error !== undefined) resolve({ status: toHttpStatus(error), json: JSON.stringify({ error: error.message }) });
      else if (response?.json !== undefined) resolve({ status: 200, json: response.json });
      else resolve({ status: 500, json: JSON.stringify({ error: failure?.details ?? 'no response' }) });
    });
  });
}

function toHttpStatus({ detail }: TypedError): number {
  switch (detail?.$case) {
    case 'unauthenticated':
      return 401;
    case 'permissionDenied':
      return 403;
    case 'invalidArgument':
      return 400;
    case 'shardNotFound':
    case 'storeNotFound':
    case 'keyspaceNotFound':
      return 404;
    default:
      return 503;
  }
}
