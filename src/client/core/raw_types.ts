import type { MutationResult } from '../../net/wire/kv_codec.js';
import type { DecodedRow } from '../../net/wire/row_codec.js';
import type { KeyLike, OperationOptions } from './arguments.js';
import type { ClientMutation } from './mutations.js';

/** The requests and results of the byte-level client. Its common options are in arguments.ts. */

export interface KeyEntry extends DecodedRow {
  readonly key: Buffer;
}

export interface SwapResult {
  readonly swapped: boolean;
  /** The current value if the swap failed, or null if there is none. */
  readonly current: Buffer | null;
}

export interface WriteRequest {
  /** The revisions that these keys must have. Revision 0 requires that the key does not exist. */
  readonly checks?: readonly { readonly key: KeyLike; readonly revision: number }[];
  readonly mutations?: readonly ClientMutation[];
  /** If true, the result's `findings` has the result of each mutation. */
  readonly report?: boolean;
  /** The write's revision will be greater than this revision, which may belong to any key. Default: 0. */
  readonly after?: number;
}

export interface RawTransactionOptions extends OperationOptions {
  /** Keys that the transaction will read and write. It queues for them before its first attempt. */
  readonly keys?: readonly KeyLike[] | undefined;
  /** See WriteRequest. */
  readonly report?: boolean | undefined;
  readonly after?: number | undefined;
}

/** The result of write(). */
export type WriteAnswer =
  | { readonly ok: true; readonly revision: number; readonly findings: readonly MutationResult[] }
  /** A condition failed, and nothing was applied. */
  | {
      readonly ok: false;
      /** The keys of the checks that failed. */
      readonly conflicts: readonly Buffer[];
    };

/** Receives each change of the bytes that a watch or feed buffers. A frontend bounds their sum with it. */
export type BufferMeter = (bytes: number) => void;
