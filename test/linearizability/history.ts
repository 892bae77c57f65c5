import { assert, must } from '../../src/base/assert.js';

/*
 * The calls of clients to a key-value store, with their times and responses. A key holds a string or nothing
 * (null).
 *
 * The recorder chooses the unit of time: event numbers, virtual or real milliseconds; ties are allowed.
 * Operation A precedes operation B, and must take effect before it, if and only if A.returnAt < B.invokeAt
 * (Herlihy and Wing 1990, section 2.3). Operations that definitely failed are left out of a history. An
 * operation with an unknown outcome has returnAt null: it may take effect at any time after its invocation,
 * once, or never.
 */

/**
 * A request. A swap replaces `expected` with `value` if the key holds `expected`. For both, null means that
 * the key has no value.
 */
export type Call =
  | { readonly kind: 'get' }
  | { readonly kind: 'exists' }
  | { readonly kind: 'set'; readonly value: string }
  | { readonly kind: 'delete' }
  | { readonly kind: 'swap'; readonly expected: string | null; readonly value: string | null };

/** A response. `current` is the value that a failed swap found. It is meaningless if the swap was applied. */
export type Answer =
  | { readonly kind: 'get'; readonly value: string | null }
  | { readonly kind: 'exists'; readonly exists: boolean }
  | { readonly kind: 'set' }
  | { readonly kind: 'delete' }
  | { readonly kind: 'swap'; readonly applied: boolean; readonly current: string | null };

export interface Operation {
  /** Unique in its history. */
  readonly id: number;
  readonly client: number;
  readonly key: string;
  readonly call: Call;
  /** Null if and only if `returnAt` is null. Otherwise it has the same kind as the call. */
  readonly answer: Answer | null;
  readonly invokeAt: number;
  readonly returnAt: number | null;
}

export type Verdict =
  | { readonly kind: 'ok' }
  | { readonly kind: 'violation'; readonly key: string; readonly detail: string }
  /** The check was inconclusive within its limits. This never counts as a pass. */
  | { readonly kind: 'unknown'; readonly key: string; readonly reason: string };

/** Collects a history. */
export class HistoryRecorder {
  readonly #operations = new Map<number, Operation>();
  #lastId = 0;

  /** Records an invocation and returns its id. The outcome is unknown until `end` is called. */
  begin(client: number, key: string, call: Call, atTime: number): number {
    const id = ++this.#lastId;
    this.#operations.set(id, { id, client, key, call, answer: null, invokeAt: atTime, returnAt: null });
    return id;
  }

  /** Records the response of an operation. */
  end(id: number, answer: Answer, atTime: number): void {
    const operation = must(this.#operations.get(id), `operation ${id}`);
    assert(operation.answer === null, () => `operation ${id} was answered twice`);
    this.#operations.set(id, { ...operation, answer, returnAt: atTime });
  }

  /** Leaves out an operation that certainly had and will have no effect. */
  leaveOut(id: number): void {
    assert(this.#operations.delete(id), () => `operation ${id} is unknown`);
  }

  history(): readonly Operation[] {
    return [...this.#operations.values()];
  }
}

/**
 * The operations of each key, in order of invocation. Throws AssertionError for a history that contradicts
 * itself.
 */
export function operationsByKey(history: readonly Operation[]): ReadonlyMap<string, readonly Operation[]> {
  const ids = new Set<number>();
  const byKey = new Map<string, Operation[]>();
  for (const operation of history) {
    checkShape(operation);
    assert(!ids.has(operation.id), () => `two operations have the id ${operation.id}`);
    ids.add(operation.id);
    const operations = byKey.get(operation.key);
    if (operations === undefined) byKey.set(operation.key, [operation]);
    else operations.push(operation);
  }
  for (const operations of byKey.values()) operations.sort((a, b) => a.invokeAt - b.invokeAt || a.id - b.id);
  return byKey;
}

function checkShape(operation: Operation): void {
  const { id, call, answer, invokeAt, returnAt } = operation;
  assert(
    (answer === null) === (returnAt === null),
    () => `operation ${id} has an answer or a time of return, not both`,
  );
  assert(answer === null || answer.kind === call.kind, () => `operation ${id} has the answer of another kind`);
  assert(returnAt === null || returnAt >= invokeAt, () => `operation ${id} returned before it was invoked`);
}

/** Formats an operation as one line with its id, client, times and content. */
export function describeOperation({ id, client, call, answer, invokeAt, returnAt }: Operation): string {
  return `#${id} client ${client} [${invokeAt}, ${returnAt ?? '?'}] ${describeCall(call)}${describeAnswer(answer)}`;
}

function describeCall(call: Call): string {
  switch (call.kind) {
    case 'set':
      return `set ${describeValue(call.value)}`;
    case 'swap':
      return `swap ${describeValue(call.expected)} for ${describeValue(call.value)}`;
    case 'get':
    case 'exists':
    case 'delete':
      return call.kind;
  }
}

function describeAnswer(answer: Answer | null): string {
  if (answer === null) return ' (no answer)';
  switch (answer.kind) {
    case 'get':
      return ` = ${describeValue(answer.value)}`;
    case 'exists':
      return ` = ${answer.exists}`;
    case 'swap':
      return answer.applied ? ' applied' : ` refused, found ${describeValue(answer.current)}`;
    case 'set':
    case 'delete':
      return '';
  }
}

export function describeValue(value: string | null): string {
  return value === null ? 'nothing' : JSON.stringify(value);
}
