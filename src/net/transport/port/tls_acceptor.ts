import { constants, X509Certificate } from 'node:crypto';
import type { Socket } from 'node:net';
import { createServer, type PeerCertificate, type Server, TLSSocket, type TlsOptions } from 'node:tls';
import type { Metadata, ServerUnaryCall } from '@grpc/grpc-js';
import { authorizationKey, parseBearerToken, hashToken } from '../../../access/token.js';
import { anonymous, parseIdentity, type Identity, type ServerRole } from '../../../model/identity.js';
import type { Runtime, TimerHandle } from '../../../base/runtime.js';
import { parseCertificates } from '../../tls/revoked_keys.js';
import type { TlsFiles, TlsMaterial } from '../../tls/tls_files.js';
import { certificateChainMax, handshakeWaitMsMax, revocationCheckMs } from '../limits.js';

/** The TLS settings of a server for incoming connections. */
export interface ServerTls {
  /** The server's certificate and the CAs that verify other servers. */
  readonly files: TlsFiles;
  /** The CAs that verify clients, or null to use the CAs in `files`. */
  readonly clients: TlsFiles | null;
  /** The server's role. Only servers with the same role may exchange Raft messages with it. */
  readonly role: ServerRole;
  /** If false, clients may connect without a certificate. */
  readonly certificateRequired: boolean;
  /** Learns the identity of each peer after its handshake. */
  readonly onPeer?: ((identity: Identity) => void) | undefined;
}

/** Builds the options for a node:tls or node:https server from the current contents of the files. */
function tlsOptions({ files, clients }: ServerTls): TlsOptions {
  const { options } = files.current();
  const authorities = clients === null ? options.ca : [options.ca, clients.current().options.ca];
  return {
    ...options,
    ca: authorities as TlsOptions['ca'],
    requestCert: true,
    // Session resumption is disabled, so that replacing a CA applies to every new connection.
    secureOptions: constants.SSL_OP_NO_TICKET,
  };
}

/** Returns the peer's identity, which is anonymous unless a trusted CA issued its certificate. */
export function getSocketIdentity(socket: Socket): Identity {
  if (!(socket instanceof TLSSocket) || !socket.authorized) return anonymous;
  const certificate = socket.getPeerX509Certificate();
  return certificate === undefined ? anonymous : identifyCertificate(certificate);
}

function identifyCertificate({ subjectAltName, subject = '' }: Partial<X509Certificate>): Identity {
  const identity = parseIdentity(subjectAltName);
  if (identity.kind !== 'anonymous') return identity;
  return { ...identity, subject: subject.replaceAll(/[^ -~]+/g, ', ').slice(0, subjectLengthMax) };
}

/** A subject only helps an administrator to find a certificate. It is printable ASCII, because a header carries it. */
const subjectLengthMax = 128;

/** The calls of a connection share one certificate object (cachePeerCertificate). */
const identities = new WeakMap<PeerCertificate, Identity>();

/** Returns the identity of the caller of a unary or streaming gRPC call. */
export function getCallIdentity(call: Pick<ServerUnaryCall<unknown, unknown>, 'getAuthContext'>): Identity {
  const certificate = call.getAuthContext().sslPeerCertificate;
  if (certificate === undefined) return anonymous;
  // The certificate of a closed connection is empty.
  return identities.getOrInsertComputed(certificate, ({ subjectaltname, raw }: Partial<PeerCertificate>) => {
    const identity = parseIdentity(subjectaltname);
    return identity.kind === 'anonymous' && raw !== undefined
      ? identifyCertificate(new X509Certificate(raw))
      : identity;
  });
}

/**
 * Makes a socket convert its peer's certificate only once. grpc-js asks for it in every call, and the
 * conversion costs as much as a third of a get. Only the identity is cached, not a permission: a revocation
 * closes the connection, and the access rules are applied to each call.
 */
function cachePeerCertificate(socket: TLSSocket): void {
  const convert = socket.getPeerCertificate.bind(socket);
  let certificate: Partial<PeerCertificate> | undefined;
  // For a closed connection Node.js returns null, which grpc-js would dereference.
  const getPeerCertificate = (withChain = false): Partial<PeerCertificate> =>
    withChain ? convert(true) : (certificate ??= socket.destroyed ? {} : convert());
  Object.assign(socket, { getPeerCertificate });
}

/** Returns the SHA-256 hash of a gRPC call's bearer token, or null if the call has none. */
export function hashCallToken(metadata: Metadata): Buffer | null {
  const [authorization] = metadata.get(authorizationKey);
  const token = authorization === undefined ? null : parseBearerToken(authorization.toString());
  return token === null ? null : hashToken(token);
}

/** Returns why the peer fails certificate authentication, or null if it passes or TLS is not in use. */
export function checkPeerCertificate(socket: Socket, tls: ServerTls | null): string | null {
  if (tls === null || !(socket instanceof TLSSocket)) return null;
  const { files, clients, certificateRequired } = tls;
  const certificate = socket.getPeerX509Certificate();
  if (certificate === undefined) {
    return certificateRequired ? 'this server requires a client certificate: connect with `cert` and `key`' : null;
  }
  if (files.revoked.has(certificate)) return 'the key of this certificate was revoked';
  if (!socket.authorized) {
    const reason = String(socket.authorizationError);
    return `this server does not accept the certificate (${reason}): it has expired or was issued by an untrusted CA`;
  }
  if (clients === null || getSocketIdentity(socket).kind !== 'server') return null;
  return isIssuedBy(certificate, files.current()) ? null : 'a server certificate cannot be issued by the client CA';
}

/**
 * Returns whether a certificate chains to one of the CAs. The chain that Node.js reports only reflects the
 * claimed issuers, so each signature is verified.
 */
function isIssuedBy(certificate: X509Certificate, { options }: TlsMaterial): boolean {
  const authorities = parseCertificates(String(options.ca));
  const signed = (by: X509Certificate): boolean => certificate.checkIssued(by) && certificate.verify(by.publicKey);
  for (let length = 0; length < certificateChainMax; length++) {
    if (authorities.some(signed)) return true;
    const issuer = certificate.issuerCertificate;
    if (issuer === undefined || !issuer.ca || !signed(issuer)) return false;
    certificate = issuer;
  }
  return false;
}

/**
 * Creates a TLS server that reloads its certificates. It does not reject unauthorized peers, so that the
 * owner of the connection can check the certificate and send the reason for a rejection.
 */
export function newTlsServer(tls: ServerTls, options: TlsOptions): Server {
  const server = createServer({ ...tlsOptions(tls), rejectUnauthorized: false, ...options });
  const currentMaterial = (): (TlsMaterial | undefined)[] => [tls.files.current(), tls.clients?.current()];
  let known = currentMaterial();
  // A reload does not affect existing connections.
  server.prependListener('connection', () => {
    const now = currentMaterial();
    if (now.every((material, i) => material === known[i])) return;
    known = now;
    server.setSecureContext(tlsOptions(tls));
  });
  server.on('secureConnection', (socket) => {
    tls.files.revoked.watch(socket);
    if (tls.onPeer !== undefined && checkPeerCertificate(socket, tls) === null) tls.onPeer(getSocketIdentity(socket));
  });
  // The peer receives a TLS alert, which is more informative than the local error.
  server.on('tlsClientError', (_error, socket) => socket.destroy());
  return server;
}

/**
 * Performs the TLS handshakes for sockets that a port has accepted. A handshake blocks the event loop for
 * several milliseconds, so only one starts per iteration. A burst of new clients then delays only those
 * clients and not the established ones. A connection that has waited too long to finish in time is closed,
 * and its client retries.
 */
export class TlsAcceptor {
  readonly settings: ServerTls;
  readonly #server: Server;
  readonly #runtime: Runtime;
  /** The connections whose handshake has not started, with their arrival times, oldest first. */
  readonly #queue = new Map<Socket, number>();
  /** The callback to run after each handshake, keyed by connectionKey(). */
  readonly #waiting = new Map<string, (socket: TLSSocket) => void>();
  readonly #revocationTimer: TimerHandle;

  constructor(tls: ServerTls, runtime: Runtime) {
    this.settings = tls;
    this.#runtime = runtime;
    // Poll the files so that a revocation closes connections even when no new ones arrive.
    this.#revocationTimer = runtime.every(revocationCheckMs, () => tls.files.current());
    this.#server = newTlsServer(tls, { ALPNProtocols: ['h2'] });
    this.#server.on('secureConnection', (socket) => {
      const name = connectionKey(socket);
      const secured = this.#waiting.get(name);
      this.#waiting.delete(name);
      cachePeerCertificate(socket);
      if (secured === undefined) socket.destroy();
      else secured(socket);
    });
  }

  close(): void {
    this.#revocationTimer.cancel();
  }

  accept(socket: Socket, secured: (socket: TLSSocket) => void): void {
    const name = connectionKey(socket);
    this.#waiting.set(name, secured);
    // The TLS socket that wraps this one reports connection errors.
    socket.on('error', () => undefined);
    socket.once('close', () => {
      if (this.#waiting.get(name) === secured) this.#waiting.delete(name);
    });
    this.#queue.set(socket, this.#runtime.nowMs());
    if (this.#queue.size === 1) this.#runtime.nextTurn(() => this.#startNextHandshake());
  }

  #startNextHandshake(): void {
    for (const [socket, sinceMs] of this.#queue) {
      this.#queue.delete(socket);
      if (socket.destroyed) continue;
      if (this.#runtime.nowMs() - sinceMs > handshakeWaitMsMax) {
        socket.destroy();
        continue;
      }
      this.#server.emit('connection', socket);
      break;
    }
    if (this.#queue.size > 0) this.#runtime.nextTurn(() => this.#startNextHandshake());
  }
}

/** Returns a key that is unique among the connections to one port. */
function connectionKey({ remoteAddress, remotePort, localAddress }: Socket): string {
  return [remoteAddress, remotePort, localAddress].join(' ');
}
