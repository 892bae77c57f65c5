import type { ClientMutation } from './core/mutations.js';

/** @deprecated Use `ClientMutation`, which also has counters and expiry changes. */
export type BatchMutation = Extract<ClientMutation, { readonly type: 'set' | 'delete' | 'compareAndSwap' }>;

/** @deprecated Use `KeyEntry`, which also has the tag, the revision and the expiry. */
export interface KeyValue {
  readonly key: Buffer;
  readonly value: Buffer;
}
