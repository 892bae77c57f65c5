import { SkerryError } from '../../errors.js';

/**
 * A sequence number that a caller of the gateway has lent to one commit. The command at the commit point
 * carries it in place of this client's own, so the session table deduplicates the attempts of all gateways
 * (docs/internals/protocol.md, "Tickets").
 */
export interface Ticket {
  readonly sessionId: number;
  readonly sequence: number;
  /** The caller's low watermark, which holds for all shards. */
  readonly ackedBelow: number;
  /** A written key. The commit point is in its shard, however the shards change between attempts. */
  readonly key: Buffer;
  /** See WriteCommand. */
  isRecent(): boolean;
}

const expiredReason = 'TICKET_EXPIRED';

/** It says nothing about the attempts of other calls with the ticket. */
export function ticketExpiredError(): SkerryError {
  const message = 'the shard no longer accepts this ticket, so this call had no effect: use an idempotency key';
  return new SkerryError('FAILED_PRECONDITION', message, { details: { reason: expiredReason } });
}

export function isTicketExpired(error: unknown): boolean {
  return error instanceof SkerryError && error.details['reason'] === expiredReason;
}
