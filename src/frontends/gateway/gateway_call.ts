import type { Permissions } from '../../access/permissions.js';
import { mayUseSession } from '../../access/session_owner.js';
import { authorizationKey, hashToken, parseBearerToken } from '../../access/token.js';
import type { Logger } from '../../base/logger.js';
import { realWallMs } from '../../base/real_time.js';
import type { Runtime } from '../../base/runtime.js';
import type { OperationOptions } from '../../client/core/arguments.js';
import type { ConnectOptions } from '../../client/core/connect_options.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import { SkerryError, type SkerryErrorCode } from '../../client/errors.js';
import type { Scope } from '../../client/kv/entry.js';
import { timeoutMsDefault, timeoutMsMax } from '../../client/limits.js';
import type { PlainUnaryCall } from '../../net/transport/port/direct_calls.js';
import { getCallIdentity } from '../../net/transport/port/tls_acceptor.js';
import { type AccessNeed, type Admit, type AuditDeletion, FrontendCaller, type OpenStreams } from '../shared/index.js';
import type { KeyspacePool, PooledKeyspace } from './keyspace_pool.js';
import { deadlineMarginMs, deadlineMarginShare } from './limits.js';

export interface GatewayOptions {
  /** Says how to reach the cluster. The addresses of placement can change. */
  readonly cluster: () => ConnectOptions;
  readonly clusterId: number;
  /** Returns the active version that this store knows of. */
  readonly clusterVersion: () => number;
  readonly admit: Admit;
  readonly audit?: AuditDeletion | undefined;
  /** Called once for each call when it ends, with `OK` or the code of its error. */
  readonly countCall?: (method: string, outcome: SkerryErrorCode | 'OK') => void;
  readonly streams: OpenStreams;
  readonly runtime: Runtime;
  readonly logger: Logger;
}

export type GrpcCall = Pick<PlainUnaryCall<unknown>, 'metadata' | 'getAuthContext' | 'getDeadline' | 'getPeer'>;

const anyGrant: AccessNeed = { of: 'anything', grant: 'read' };
/** The errors of a connection to a keyspace that depend on its existence or its state. */
const revealingCodes: ReadonlySet<SkerryErrorCode> = new Set([
  'KEYSPACE_NOT_FOUND',
  'FAILED_PRECONDITION',
  'PERMISSION_DENIED',
]);

/** The time until the deadline of a call, or Infinity. */
export function findTimeLeftMs(grpc: GrpcCall): number {
  // grpc-js derives the deadline from the machine's wall clock, which may differ from the cluster time.
  return Number(grpc.getDeadline()) - realWallMs();
}

/** One call of the service: its caller, its keyspace, its deadline and its cancellation. */
export class GatewayCall {
  /** True once a stream has begun to commit. Whatever then ends it must not report that nothing was applied. */
  mayHaveWritten = false;
  readonly #grpc: GrpcCall;
  readonly #options: GatewayOptions;
  readonly #pool: KeyspacePool;
  readonly #token: string | null;
  readonly #caller: FrontendCaller;
  /** The time by which the response must be sent, on the monotonic clock, or Infinity. */
  #endMs: number;
  readonly #startMs: number;
  readonly #abortController = new AbortController();
  readonly #needs: AccessNeed[] = [];
  /** The number of those that are known to be met, until the caller's permissions change. */
  #granted: { readonly permissions: Permissions; needs: number } | null = null;
  #keyspace = { id: 0, name: '' };
  #pooled: PooledKeyspace | null = null;

  constructor(options: GatewayOptions, pool: KeyspacePool, grpc: GrpcCall, arrivedMs: number) {
    this.#options = options;
    this.#pool = pool;
    this.#grpc = grpc;
    this.#token = parseBearerToken(grpc.metadata.get(authorizationKey)[0]?.toString() ?? '');
    const tokenHash = this.#token === null ? null : hashToken(this.#token);
    this.#caller = new FrontendCaller(options.admit, { identity: getCallIdentity(grpc), tokenHash });
    const leftMs = findTimeLeftMs(grpc);
    this.#startMs = arrivedMs;
    this.#endMs = options.runtime.nowMs() + leftMs - Math.min(deadlineMarginMs, leftMs * deadlineMarginShare);
  }

  /** Fires when the call is cancelled or must end. Its reason is the error for the caller. */
  get signal(): AbortSignal {
    return this.#abortController.signal;
  }

  /** The name of the caller, or empty if access control is disabled. @throws SkerryError */
  get user(): string {
    return this.#caller.authenticate()?.user ?? '';
  }

  get clusterVersion(): number {
    return this.#options.clusterVersion();
  }

  /** The caller's user, host and gRPC library. Unlike its connection, these are the same at every store. */
  get origin(): string {
    const host = this.#grpc.getPeer().replace(/:\d+$/, '');
    return JSON.stringify([this.user, host, this.#grpc.metadata.get('user-agent')[0]?.toString()]);
  }

  /** The time until the caller's deadline, or Infinity. @throws SkerryError DEADLINE_EXCEEDED */
  leftMs(): number {
    return this.#leftUntil(this.#endMs);
  }

  /** The options for an operation of a unary call. @throws SkerryError DEADLINE_EXCEEDED */
  operationOptions(): OperationOptions & { readonly timeoutMs: number } {
    return { timeoutMs: this.timeoutMs(), signal: this.signal };
  }

  /** @throws SkerryError DEADLINE_EXCEEDED */
  timeoutMs(): number {
    return Math.min(this.#leftUntil(this.#operationEndMs), timeoutMsMax);
  }

  /** The options for an operation of several requests, each of which would otherwise get its own `timeoutMs`. */
  pagedOptions(): OperationOptions {
    const { timeoutMs, signal } = this.operationOptions();
    return { deadline: new Date(this.#options.runtime.wallMs() + timeoutMs), signal };
  }

  /** Moves the deadline to this long after the arrival of the call, unless it is earlier. */
  limitTime(timeoutMs: number): void {
    this.#endMs = Math.min(this.#endMs, this.#startMs + timeoutMs);
  }

  get #operationEndMs(): number {
    return this.#endMs === Infinity ? this.#startMs + timeoutMsDefault : this.#endMs;
  }

  #leftUntil(endMs: number): number {
    const leftMs = endMs - this.#options.runtime.nowMs();
    if (leftMs > 0) return leftMs;
    throw new SkerryError('DEADLINE_EXCEEDED', 'the deadline passed before the call could start', { retryable: true });
  }

  /** The client of the keyspace, once open() has returned it. */
  get client(): KeyspaceClient | null {
    return this.#pooled?.scope?.client ?? null;
  }

  /** Authenticates the caller, and returns the client of its keyspace. @throws SkerryError */
  async open(keyspace: string, waitMsMax = Infinity): Promise<Scope> {
    const isRestricted = this.#caller.authenticate() !== null;
    const name = keyspace === '' ? 'default' : keyspace;
    // Without TLS a store cannot prove to the others that it is one, so it uses the caller's token.
    const needsToken = isRestricted && this.#options.cluster().tls === undefined;
    const pooled = (this.#pooled = this.#pool.acquire(name, needsToken ? (this.#token ?? '') : undefined));
    let scope: Scope;
    try {
      scope = pooled.scope ?? (await this.#waitForClient(pooled, waitMsMax));
    } catch (error) {
      // A user without a grant gets the same error whether or not the keyspace exists.
      const isRevealing = error instanceof SkerryError && revealingCodes.has(error.code);
      if (isRevealing) this.#caller.require({ id: 0, name }, anyGrant);
      throw error;
    }
    this.#keyspace = { id: scope.client.keyspaceId, name };
    this.check(anyGrant);
    return scope;
  }

  #waitForClient({ opened }: PooledKeyspace, waitMsMax: number): Promise<Scope> {
    return new Promise((resolve, reject) => {
      const message = 'this store has no routes for the keyspace yet; are the placement members reachable?';
      const timer = this.#options.runtime.after(Math.min(this.operationOptions().timeoutMs, waitMsMax), () =>
        reject(new SkerryError('PLACEMENT_UNAVAILABLE', message, { retryable: true })),
      );
      this.signal.addEventListener('abort', () => reject(this.signal.reason as Error));
      opened.then(resolve, reject).finally(() => timer.cancel());
    });
  }

  /** Requires a grant, now and whenever the call is authorized again. @throws SkerryError */
  require(need: AccessNeed): void {
    this.#needs.push(need);
    this.authorize();
  }

  /** Requires a grant for one request of a stream, which may have any number of them. @throws SkerryError */
  check(need: AccessNeed): void {
    this.#caller.require(this.#keyspace, need);
  }

  /** The shards see the store's identity, so they cannot check whose session it uses. @throws SkerryError */
  checkSession(sessionId: number): void {
    const permissions = this.#caller.authenticate();
    if (permissions === null || mayUseSession(sessionId, permissions)) return;
    const message = 'the session of the ticket belongs to another user: connect again';
    throw new SkerryError('PERMISSION_DENIED', message, { details: { user: permissions.user } });
  }

  mayHold(key: Buffer): boolean {
    return this.#caller.mayHold(this.#keyspace.id, key);
  }

  auditDeletion(run: () => Promise<void>): Promise<void> {
    return this.#caller.auditDeletion(this.#options.audit, 'Gateway.DeleteRange', this.#keyspace.id, run);
  }

  /** Checks the caller and the required grants against the current rules. @throws SkerryError */
  authorize(): void {
    const permissions = this.#caller.authenticate();
    if (permissions === null) return;
    // A watch is authorized for each response, and may have thousands of keys.
    if (this.#granted?.permissions !== permissions) this.#granted = { permissions, needs: 0 };
    for (const need of this.#needs.slice(this.#granted.needs)) this.#caller.require(this.#keyspace, need);
    this.#granted.needs = this.#needs.length;
  }

  abort(reason: SkerryError): void {
    this.#abortController.abort(reason);
  }

  /** Lets the pool close the keyspace's client. */
  finish(): void {
    if (this.#pooled !== null) this.#pooled.users--;
    this.#pooled = null;
  }
}
