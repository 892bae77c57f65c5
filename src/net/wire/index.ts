/**
 * Hand-written protobuf codecs for the hot path.
 *
 * A client's operation passes from its frame into the Raft entry, the frames to other hosts and the state
 * machine without being encoded again. The generated code cannot do that cheaply, because it copies every
 * byte string and converts numbers through BigInt. The format is still that of the .proto files, and tests
 * compare both directions with the generated code. All other messages (administration, placement) use the
 * generated code.
 *
 *     client            store                                   peer
 *     BatchOp ────▶ BatchRequest      EntryPayload ────▶ RaftMessage in Envelope
 *               kv_codec.ts │ body     ▲ entry_codec.ts        raft_codec.ts
 *                           └──────────┘                      snapshot_codec.ts
 *                          (same bytes)
 *
 * Reader decodes one frame, including its nested messages, and allocates only the values themselves. Byte
 * strings are views that retain the whole frame, so copy any that you keep for long. Unknown fields are
 * skipped, as are known fields with an unexpected wire type. If a singular field occurs twice, the last one
 * wins.
 *
 * Encoders compute the size first, and Writer then fills one buffer per frame. As in proto3, zeros are
 * omitted. Writer asserts that the content matches the computed size.
 *
 * Invariants:
 *
 * - A decoder returns a value or throws WireError. No input makes it read outside its buffer.
 * - The number of elements per frame is bounded (limits.ts), which bounds memory use.
 * - Numbers are exact. A number above 2^53 - 1 is rejected, never rounded.
 * - The code is pure, with no I/O, clock or randomness.
 *
 * Limitations: groups (wire types 3 and 4, which proto3 does not have) are rejected even in unknown fields,
 * and a singular message field that occurs twice is replaced instead of merged.
 */
export type * from './heartbeat_codec.js';
export * from './entry_codec.js';
export * from './kv_codec.js';
export * from './raft_codec.js';
export * from './row_codec.js';
export * from './snapshot_codec.js';
