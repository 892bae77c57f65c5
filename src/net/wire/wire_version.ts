/**
 * The wire version of a batch stream, which decides the format of read results.
 *
 *   1   Results carry bare values. The preview of 0.1.0.
 *   2   Results carry rows: tag, revision and expiry, then the value. Release 0.1.0 and later.
 *
 * A client announces the highest version that it reads, and the store replies with the version that it uses.
 * The clients of both releases above announce nothing; src/compat/connections.ts tells them apart.
 */

export const valuesWireVersion = 1;
export const rowsWireVersion = 2;

/** The highest version that this release supports. Its client reads no other. */
export const currentWireVersion = rowsWireVersion;
