import { recentRetryMsMax } from '../../base/limits.js';
import { validateKey } from '../../client/core/arguments.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import type { Ticket } from '../../client/core/router/ticket.js';
import { invalidArgument } from '../../client/errors.js';
import type * as wire from '../../gen/skerry/gateway/v1/gateway.js';
import type { GatewayCall } from './gateway_call.js';

/**
 * Validates and authorizes a caller's ticket. `written` has the keys of its commit, if the call makes one.
 * @throws SkerryError
 */
export function acceptTicket(
  call: GatewayCall,
  { runtime }: KeyspaceClient,
  ticket: wire.Ticket,
  written?: readonly Buffer[],
): Ticket {
  const { sessionId, sequence, ackedBelow, issuedAtMs } = ticket;
  if (sessionId === 0 || sequence === 0 || ackedBelow > sequence) {
    throw invalidArgument('ticket', 'OUT_OF_RANGE', 'a ticket needs a session, and a sequence of at least acked_below');
  }
  const key = validateKey(ticket.key);
  if (written?.some((one) => one.equals(key)) === false) {
    throw invalidArgument('ticket', 'CONTRADICTORY', 'the key of a ticket must be one that its commit writes');
  }
  call.check({ of: 'keys', grant: 'write', keys: [key] });
  call.checkSession(sessionId);
  // The request may have waited at a frozen store, so its arrival does not tell its age.
  const isRecent = (): boolean => Math.abs(runtime.wallMs() - issuedAtMs) <= recentRetryMsMax;
  return { sessionId, sequence, ackedBelow, key, isRecent };
}
