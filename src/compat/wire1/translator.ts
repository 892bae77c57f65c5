import { invalidArgument, type TypedError } from '../../model/wire_errors.js';
import {
  decodeErrorResult,
  decodeRowsResult,
  decodeValueResult,
  encodeErrorResult,
  encodeRowsResult,
  encodeValueResult,
  OpKind,
  ResultKind,
  type WireResult,
} from '../../net/wire/kv_codec.js';
import { decodeRow } from '../../net/wire/row_codec.js';

type Result = Pick<WireResult, 'kind' | 'body'>;

const upgradeAdvice = 'upgrade the client, which uses wire version 1';

/** Adapts a batch stream to wire version 1 (src/net/wire/wire_version.ts). */
export class Version1Translator {
  readonly #resultBytesMax: number;

  constructor(resultBytesMax: number) {
    this.#resultBytesMax = resultBytesMax;
  }

  /** Returns the error for an operation that this version does not have, or null. */
  checkOp(kind: OpKind): TypedError | null {
    if (kind !== OpKind.watch && kind !== OpKind.copy) return null;
    return invalidArgument('op', 'CLIENT_TOO_OLD', `this operation needs wire version 2: ${upgradeAdvice}`);
  }

  /** The results of writes and of `exists` only gained fields, which an old client skips. */
  translateResult(opKind: OpKind | undefined, kind: ResultKind, body: Buffer): Result {
    if (kind === ResultKind.get) {
      const row = decodeValueResult(body);
      return { kind, body: encodeValueResult(row === null ? null : decodeRow(row).value) };
    }
    if (kind === ResultKind.rows) return this.#translateRows(opKind, body);
    if (kind === ResultKind.error) return { kind, body: encodeErrorResult(toVersion1Error(decodeErrorResult(body))) };
    return { kind, body };
  }

  #translateRows(opKind: OpKind | undefined, body: Buffer): Result {
    const result = decodeRowsResult(body);
    // An old client ignores `more` in a batch read, and would report the remaining keys as missing.
    if (result.more && opKind !== OpKind.scan) {
      const message = `the values exceed ${this.#resultBytesMax} bytes: request fewer keys, or ${upgradeAdvice}`;
      return { kind: ResultKind.error, body: encodeErrorResult(invalidArgument('keys', 'RESULT_TOO_LARGE', message)) };
    }
    const rows = result.rows.map(({ key, row }) => ({ key, row: decodeRow(row).value }));
    return { kind: ResultKind.rows, body: encodeRowsResult({ ...result, rows }) };
  }
}

/** An old client treats an unknown error as final, with an unknown outcome. These errors had no effect. */
function toVersion1Error(error: TypedError): TypedError {
  const { message, detail } = error;
  // The client backs off and retries after this error. `serverIsBusy` would also throttle its other keys.
  if (detail?.$case === 'keyLocked') return { message, detail: { $case: 'deadlineExceeded', value: {} } };
  if (detail?.$case === 'unauthenticated' || detail?.$case === 'permissionDenied') {
    return invalidArgument('token', 'CLIENT_TOO_OLD', `${message}; to authenticate, ${upgradeAdvice}`);
  }
  return error;
}
