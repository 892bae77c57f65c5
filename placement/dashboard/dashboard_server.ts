import { Metadata } from '@grpc/grpc-js';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { isIP } from 'node:net';
import { TLSSocket } from 'node:tls';
import { authorizationKey } from '../../src/access/token.js';
import { tokenBytesMax } from '../../src/base/limits.js';
import type { TypedError } from '../../src/base/wire_errors.js';
import type { LookRequest } from '../../src/gen/skerry/v1/dashboard.js';
import { parseHostPort } from '../../src/transport/port/host_port.js';
import { startHttpServer } from '../../src/transport/port/http_server.js';
import type { SocketServer } from '../../src/transport/port/socket_server.js';
import { refusalOn, type ServerTls } from '../../src/transport/port/tls_acceptor.js';
import type { PlacementMember } from '../group/placement_member.js';
import { browserConnectionsMax, lookTimeoutMs } from '../limits.js';
import type { Assets } from './assets.js';
import type { DashboardHandlers } from './dashboard_service.js';

export interface DashboardServerOptions {
  /** host:port; port 0: a free one. */
  readonly address: string;
  readonly tls: ServerTls | null;
  readonly member: PlacementMember;
  /** host:port at which others reach this member: browsers may use its name, too. */
  readonly memberAddress: string;
  readonly assets: Assets;
  readonly handlers: DashboardHandlers;
}

/**
 * The dashboard for browsers. A page is a file; what it shows comes from /api, which hands the question to
 * the Dashboard service as a call of the same caller. So there is one judgement of who may see what.
 *
 * What browsers need besides:
 * - A token comes in a header that no other site can send. There is no cookie, and nothing here changes
 *   anything.
 * - Without TLS, a name that somebody else owns could point here (DNS rebinding). So only addresses and known
 *   names are answered.
 * - The pages load and run only what this server has. Keys of users are text in them, never markup.
 *
 * @throws AddressInUseError, BindError
 */
export function startDashboardServer(options: DashboardServerOptions): Promise<SocketServer> {
  const { address, tls, member, assets, handlers } = options;
  const names = new Set([address, options.memberAddress].map((known) => parseHostPort(known)?.host));
  /** The status and reason of a refusal; null: the request is answered. */
  const refusalFor = (request: IncomingMessage, isQuestion: boolean): readonly [status: number, why: string] | null => {
    const certificate = refusalOn(request.socket, tls && termsFor(member, tls));
    if (certificate !== null) return [403, certificate];
    const host = hostOf(request);
    if (tls === null && !isOwnName(host, names))
      return [421, `${host} is not a name of this server: open the dashboard by its IP address`];
    if (request.method !== 'GET' && request.method !== 'HEAD')
      return [405, 'the dashboard is read-only: use the skerry command'];
    return isQuestion && isOfOtherSite(request) ? [403, 'cross-site requests are not allowed'] : null;
  };
  const answer = (request: IncomingMessage, response: ServerResponse): void => {
    for (const [name, value] of Object.entries(headers)) response.setHeader(name, value);
    const refuse = (status: number, why: string): void =>
      void response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify({ error: why }));
    // After a host of ours every path is a URL. By itself `//` is none. A target may be a whole URL, or `*`.
    const { url = '/' } = request;
    const asked = url.startsWith('/') ? `http://dashboard${url}` : url;
    if (!URL.canParse(asked)) {
      refuse(400, 'the request URL is invalid');
      return;
    }
    const { pathname, searchParams } = new URL(asked);
    const isQuestion = pathname.startsWith('/api/');
    const refusal = refusalFor(request, isQuestion);
    if (refusal !== null) {
      refuse(...refusal);
      return;
    }
    if (isQuestion) {
      const { clusterId } = member.state;
      const question = { clusterId, page: pathname.slice('/api/'.length), about: Object.fromEntries(searchParams) };
      ask(member, handlers, request, question).then(
        ({ status, json }) => response.writeHead(status, { 'content-type': 'application/json' }).end(json),
        (error: unknown) => refuse(500, String(error)),
      );
      return;
    }
    const asset = assets.get(pathname);
    if (asset === undefined) refuse(404, 'there is no such page');
    else response.writeHead(200, { 'content-type': asset.type }).end(asset.content);
  };
  const { logger } = member.options;
  const connectionsMax = browserConnectionsMax;
  return startHttpServer({ address, tls, logger, answer, judgesCertificates: true, connectionsMax });
}

/** Once the cluster knows its users, a token will do: few browsers have a certificate. */
function termsFor({ state }: PlacementMember, tls: ServerTls): ServerTls {
  return { ...tls, certificateRequired: tls.certificateRequired && !state.access.rules.required };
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
    // Browsers that know it then refuse to turn any text into markup.
    "require-trusted-types-for 'script'",
    "trusted-types 'none'",
  ].join('; '),
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
  'cache-control': 'no-store',
};

/** Without port and brackets. */
function hostOf({ headers: { host = '' } }: IncomingMessage): string {
  return host
    .replace(/:\d+$/, '')
    .replace(/^\[|\]$/g, '')
    .toLowerCase();
}

function isOwnName(host: string, names: ReadonlySet<string | undefined>): boolean {
  return isIP(host) !== 0 || host === 'localhost' || names.has(host);
}

/** Browsers say who asks; other programs do not. */
function isOfOtherSite({ headers }: IncomingMessage): boolean {
  const site = headers['sec-fetch-site'];
  return site !== undefined && site !== 'same-origin' && site !== 'none';
}

/** Makes the question a call of whoever is at the other end of the connection. */
function ask(
  member: PlacementMember,
  { look }: DashboardHandlers,
  { headers: { authorization = '' }, socket }: IncomingMessage,
  request: LookRequest,
): Promise<{ status: number; json: string }> {
  const metadata = new Metadata();
  // Anything else is no token, and a call cannot carry it.
  const isToken = authorization.length <= 2 * tokenBytesMax && /^[\x20-\x7e]+$/.test(authorization);
  if (isToken) metadata.set(authorizationKey, authorization);
  const isKnown = socket instanceof TLSSocket && socket.authorized;
  const call = {
    request,
    metadata,
    getDeadline: () => member.options.runtime.wallMs() + lookTimeoutMs,
    getAuthContext: () => (isKnown ? { sslPeerCertificate: socket.getPeerCertificate() } : {}),
  };
  return new Promise((resolve) => {
    look(call, (failure, answer) => {
      const error = answer?.error;
      if (error !== undefined) resolve({ status: statusOf(error), json: JSON.stringify({ error: error.message }) });
      else if (answer?.json !== undefined) resolve({ status: 200, json: answer.json });
      else resolve({ status: 500, json: JSON.stringify({ error: failure?.details ?? 'no response' }) });
    });
  });
}

function statusOf({ detail }: TypedError): number {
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
