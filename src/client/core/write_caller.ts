/**
 * The caller for which a client makes a checked write. A frontend shares one client among its users, and the
 * shards see only the store's identity, so the client has to apply the grants of the user itself.
 */
export interface WriteCaller {
  /** Whether a failed check of this key may delay its other writers, through a retry hold. */
  mayHold(key: Buffer): boolean;
}

/** The owner of the client. The leaders know its grants. */
export const clientOwner: WriteCaller = Object.freeze({ mayHold: () => true });
