/**
 * The wire version of a batch stream, which decides the format of read results. In version 2, they carry rows:
 * tag, revision and expiry, then the value. A client announces the highest version that it reads, and the store
 * replies with the version that it uses. It rejects a client that announces a lower version, or none.
 */
export const currentWireVersion = 2;
