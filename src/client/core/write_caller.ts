/**
 * The caller for which a client makes a checked write. A frontend shares one client among its users, and the
 * shards see only the store's identity, so the client has to apply the grants of the user itself.
 */
export interface WriteCaller {
  /** Whether a failed check of this key may delay its other writers, through a retry hold or a round. */
  mayHold(key: Buffer): boolean;
}

/** The owner of the client. The leaders know its grants, and a round delays only its own calls. */
export const clientOwner: WriteCaller = Object.freeze({ mayHold: () => true });
