import type { ServerUnaryCall } from '@grpc/grpc-js';
import type { AuthResult, Credentials } from '../../access/authenticator.js';
import type { KeyCoverage, Permissions } from '../../access/permissions.js';
import { authorizationKey, hashToken, parseBearerToken } from '../../access/token.js';
import type { Logger } from '../../base/logger.js';
import { realWallMs } from '../../base/real_time.js';
import type { Runtime } from '../../base/runtime.js';
import type { OperationOptions } from '../../client/core/arguments.js';
import type { ConnectOptions } from '../../client/core/connect_options.js';
import { toSkerryError } from '../../client/core/router/retry_table.js';
import { SkerryError } from '../../client/errors.js';
import type { Scope } from '../../client/kv/entry.js';
import { timeoutMsDefault, timeoutMsMax } from '../../client/limits.js';
import { permissionDenied } from '../../model/wire_errors.js';
import { getCallIdentity } from '../../net/transport/port/tls_acceptor.js';
import type { KeyspacePool, PooledKeyspace } from './keyspace_pool.js';
import { deadlineMarginMs, deadlineMarginShare } from './limits.js';

export interface GatewayOptions {
  /** Says how to reach the cluster. The addresses of placement can change. */
  readonly cluster: () => ConnectOptions;
  readonly admit: (caller: Credentials) => AuthResult;
  readonly runtime: Runtime;
  readonly logger: Logger;
}

export type GrpcCall = Pick<ServerUnaryCall<unknown, unknown>, 'metadata' | 'getAuthContext' | 'getDeadline'>;

type Grant = 'read' | 'write';

/** One call of the service: its caller, its keyspace, its deadline and its cancellation. */
export class GatewayCall {
  readonly #options: GatewayOptions;
  readonly #pool: KeyspacePool;
  readonly #token: string | null;
  readonly #caller: Credentials;
  /** The time by which the response must be sent, on the monotonic clock, or Infinity. */
  readonly #endMs: number;
  readonly #startMs: number;
  readonly #abortController = new AbortController();
  readonly #required: { readonly grant: Grant; readonly isCovered: (coverage: KeyCoverage) => boolean }[] = [];
  #keyspace = '';
  #keyspaceId = 0;
  #pooled: PooledKeyspace | null = null;

  constructor(options: GatewayOptions, pool: KeyspacePool, grpc: GrpcCall) {
    this.#options = options;
    this.#pool = pool;
    this.#token = parseBearerToken(grpc.metadata.get(authorizationKey)[0]?.toString() ?? '');
    this.#caller = { identity: getCallIdentity(grpc), tokenHash: this.#token === null ? null : hashToken(this.#token) };
    // grpc-js derives the deadline from the machine's wall clock, which may differ from the cluster time.
    const leftMs = Number(grpc.getDeadline()) - realWallMs();
    this.#startMs = options.runtime.nowMs();
    this.#endMs = this.#startMs + leftMs - Math.min(deadlineMarginMs, leftMs * deadlineMarginShare);
  }

  /** Fires when the call is cancelled or must end. Its reason is the error for the caller. */
  get signal(): AbortSignal {
    return this.#abortController.signal;
  }

  /** The name of the caller, or empty if access control is disabled. @throws SkerryError */
  get user(): string {
    return this.#authenticate()?.user ?? '';
  }

  /** The time until the caller's deadline, or Infinity. @throws SkerryError DEADLINE_EXCEEDED */
  leftMs(): number {
    return this.#leftUntil(this.#endMs);
  }

  /** The options for an operation of a unary call. @throws SkerryError DEADLINE_EXCEEDED */
  operationOptions(): OperationOptions & { readonly timeoutMs: number } {
    return { timeoutMs: Math.min(this.#leftUntil(this.#operationEndMs), timeoutMsMax), signal: this.signal };
  }

  get #operationEndMs(): number {
    return this.#endMs === Infinity ? this.#startMs + timeoutMsDefault : this.#endMs;
  }

  #leftUntil(endMs: number): number {
    const leftMs = endMs - this.#options.runtime.nowMs();
    if (leftMs > 0) return leftMs;
    throw new SkerryError('DEADLINE_EXCEEDED', 'the deadline passed before the call could start', { retryable: true });
  }

  /** Authenticates the caller, and returns the client of its keyspace. @throws SkerryError */
  async open(keyspace: string): Promise<Scope> {
    const permissions = this.#authenticate();
    this.#keyspace = keyspace === '' ? 'default' : keyspace;
    // Without TLS a store cannot prove to the others that it is one, so it uses the caller's token.
    const needsToken = permissions !== null && this.#options.cluster().tls === undefined;
    const pooled = (this.#pooled = this.#pool.acquire(this.#keyspace, needsToken ? (this.#token ?? '') : undefined));
    try {
      const scope = pooled.scope ?? (await this.#waitForClient(pooled));
      this.#keyspaceId = scope.client.keyspaceId;
      return scope;
    } catch (error) {
      // Like placement, the gateway does not reveal to a user without grants which keyspaces exist.
      const isMissing = error instanceof SkerryError && error.code === 'KEYSPACE_NOT_FOUND';
      if (isMissing) this.require('read', () => permissions?.forKeyspace(0).hasAnyAccess !== false);
      throw error;
    }
  }

  #waitForClient({ opened }: PooledKeyspace): Promise<Scope> {
    return new Promise((resolve, reject) => {
      const message = 'this store has no routes for the keyspace yet; are the placement members reachable?';
      const timer = this.#options.runtime.after(this.operationOptions().timeoutMs, () =>
        reject(new SkerryError('PLACEMENT_UNAVAILABLE', message, { retryable: true })),
      );
      this.signal.addEventListener('abort', () => reject(this.signal.reason as Error));
      opened.then(resolve, reject).finally(() => timer.cancel());
    });
  }

  /** Requires a grant, now and whenever the call is authorized again. @throws SkerryError */
  require(grant: Grant, isCovered: (coverage: KeyCoverage) => boolean): void {
    this.#required.push({ grant, isCovered });
    this.authorize();
  }

  requireKeys(grant: Grant, keys: readonly Buffer[]): void {
    this.require(grant, (coverage) => coverage.isAll || keys.every((key) => coverage.has(key)));
  }

  /** Checks the required grants against the current rules. @throws SkerryError */
  authorize(): void {
    const permissions = this.#authenticate();
    if (permissions === null) return;
    const inKeyspace = permissions.forKeyspace(this.#keyspaceId);
    const missing = this.#required.find(({ grant, isCovered }) => !isCovered(inKeyspace[grant]));
    if (missing === undefined) return;
    // The id would reveal whether the keyspace exists.
    const { message } = permissionDenied(permissions.user, missing.grant, -1, `keyspace ${this.#keyspace}`);
    throw new SkerryError('PERMISSION_DENIED', message, { details: { user: permissions.user, grant: missing.grant } });
  }

  #authenticate(): Permissions | null {
    const { permissions, error } = this.#options.admit(this.#caller);
    if (error !== undefined) throw toSkerryError(error);
    return permissions;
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
