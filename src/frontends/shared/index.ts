/**
 * What the gateway, Redis and Deno KV have in common. Each of them serves its callers through a client with
 * the store's identity, so the shards neither authorize those callers nor notice that they do not read.
 *
 *     gateway ──┐   FrontendCaller   who the caller is, and whether it has a grant (caller.ts)
 *     Redis ────┼─▶
 *     Deno KV ──┘   OpenStreams      the memory that waits for readers, and when a stream must end
 *
 * Both report a SkerryError, which each frontend converts to the error of its protocol.
 */
export { type AccessNeed, type Admit, type AuditDeletion, FrontendCaller } from './caller.js';
export { type StreamAccount, OpenStreams, type StreamOwner } from './open_streams.js';
