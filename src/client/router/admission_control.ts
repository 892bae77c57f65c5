import type { Runtime } from '../../base/runtime.js';
import type { TimingWheel } from '../../base/timing_wheel.js';
import type { SkerryError } from '../errors.js';
import { ClientAdmission } from '../load/client_admission.js';
import type { LoadControl } from '../load/load_control.js';
import { KeyQueues } from './key_queues.js';
import { type Operation, WriteOperation } from './operation.js';
import { overloadedError } from './operation_errors.js';
import type { RouterLimits } from './router_port.js';

/** What the admissionControl asks of the router behind it. */
interface Inside {
  /** The operation has its room and its turn. */
  start(operation: Operation): void;
  fail(operation: Operation, error: SkerryError): void;
}

/**
 * Who may go to a store now. An operation needs room, and writes to one key go one after the other.
 *
 *   enter() ─▶ room ─▶ turn ─▶ start ... leave() ─▶ letIn()
 */
export class AdmissionControl {
  readonly #inside: Inside;
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  readonly #load: LoadControl;
  /** Ends each operation at its deadline. */
  readonly #wheel: TimingWheel<Operation>;
  /** Who has room. The router says when an operation waits for something else than a store's answer. */
  readonly admission: ClientAdmission<Operation>;
  readonly #turns = new KeyQueues<WriteOperation>();
  /** True while waiting operations are admitted. Who ends meanwhile leaves its room to the same loop. */
  #lettingIn = false;

  constructor(
    inside: Inside,
    runtime: Pick<Runtime, 'nowMs'>,
    load: LoadControl,
    wheel: TimingWheel<Operation>,
    { inFlightBytes, waitingBytes, waitingOps = Infinity }: RouterLimits,
  ) {
    this.#inside = inside;
    this.#runtime = runtime;
    this.#load = load;
    this.#wheel = wheel;
    this.admission = new ClientAdmission(load.window, inFlightBytes, waitingBytes, waitingOps);
  }

  /** Admits an operation or lets it wait. Returns an error if neither is possible. */
  enter(operation: Operation): SkerryError | null {
    const nowMs = this.#runtime.nowMs();
    const refusal = this.#load.waitsTooLong(operation, this.admission.waiting, nowMs);
    if (refusal !== null) return refusal;
    const entry = this.admission.enter(operation);
    if (entry === 'refused')
      return overloadedError(this.admission.isQueueFull ? 'waitingOpsMax' : 'waitingBytesMax', 0);
    this.#wheel.add(operation, operation.deadlineMs);
    if (entry === 'admitted') this.#begin(operation);
    else this.#load.waiting.begin(nowMs);
    return null;
  }

  /** Ends an operation that has too little time left. False: it has enough. */
  endsTooLate(operation: Operation, nowMs: number): boolean {
    const error = this.#load.comesTooLate(operation, nowMs);
    if (error !== null) this.#inside.fail(operation, error);
    return error !== null;
  }

  /** An operation that needs no room of its own: it is a part of one that has some. */
  add(part: Operation): void {
    this.admission.add(part);
    this.#wheel.add(part, part.deadlineMs);
  }

  /** Parts take the whole write's place in the turns of its keys. */
  divide(whole: WriteOperation, groups: readonly (readonly number[])[], parts: readonly WriteOperation[]): void {
    if (whole.takesTurns) this.#turns.divide(whole, groups, parts);
  }

  /** The writes that wait behind one at its key. */
  behind(write: WriteOperation): Iterable<WriteOperation> {
    return this.#turns.behind(write);
  }

  /** Later writes to its keys may go. */
  endTurn(write: WriteOperation): void {
    this.#turns.leave(write);
  }

  /** The operation is over, and leaves its room and its turn. letIn() follows. */
  leave(operation: Operation): void {
    if (operation instanceof WriteOperation && !operation.isCoordinated) this.#turns.leave(operation);
    this.admission.leave(operation);
  }

  /** Starts waiting operations that have their turn and room. Those past their deadline end instead. */
  letIn(): void {
    if (this.#lettingIn) return;
    this.#lettingIn = true;
    const nowMs = this.#runtime.nowMs();
    for (;;) {
      const write = this.#turns.next();
      const next = write ?? this.admission.next();
      if (next === null) break;
      if (next.done || this.endsTooLate(next, nowMs)) continue;
      if (write === null) this.#begin(next);
      else this.#inside.start(write);
    }
    this.#lettingIn = false;
    if (this.admission.waiting === 0) this.#load.waiting.end(nowMs);
  }

  /** Waiting operations do not start any more when others end. */
  close(): void {
    this.#lettingIn = true;
  }

  #begin(operation: Operation): void {
    const waits = operation instanceof WriteOperation && operation.takesTurns && !this.#turns.enter(operation);
    if (waits) this.admission.stepAside(operation);
    else this.#inside.start(operation);
  }
}
