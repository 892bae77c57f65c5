/** A read from the memory of a leader that does not know yet whether it still led at that time. */
export interface UnconfirmedRead {
  readonly leader: { confirmRead(term: number, done: (failure: object | null) => void, givesUp: boolean): void };
  readonly term: number;
}

/** The store whose process hosts an embedded client. The store trusts that client. */
export interface OwnStore {
  /**
   * Performs a synchronous read and returns the key's encoded row (row_codec.ts). The buffer is a view that the
   * caller must consume immediately. Returns null if the key has no value, and undefined if the store cannot serve
   * the read synchronously. The read is linearizable once confirmReads() has accepted what it adds to `unconfirmed`.
   */
  getNow(keyspaceId: number, userKey: Buffer, unconfirmed: UnconfirmedRead[]): Buffer | null | undefined;
}

/** Resolves with false if a leader is not confirmed promptly. Its reads must then be repeated in the ordinary way. */
export function confirmReads(reads: readonly UnconfirmedRead[]): Promise<boolean> {
  return new Promise((resolve) => {
    let missing = reads.length;
    if (missing === 0) resolve(true);
    const done = (failure: object | null): void => {
      if (failure !== null || --missing === 0) resolve(failure === null);
    };
    for (const { leader, term } of reads) leader.confirmRead(term, done, true);
  });
}
