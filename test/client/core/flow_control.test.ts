import * as fc from 'fast-check';
import t from 'tap';
import { waitingOpBytes } from '../../../src/client/limits.js';
import { FlowWorld, type Request } from '../support/flow_world.js';

const shards = 3;
const limits = { inFlightOps: 4, inFlightBytes: 100, waitingBytes: 8 * waitingOpBytes };

/** A call whose next request may wait for a nested call, as the callback of a transaction does. */
interface Call {
  isAdmitted: boolean;
  readonly parent: Call | null;
  readonly seed: number;
  stepsLeft: number;
  hasStarted: boolean;
}

/** Runs calls of several steps through flow control, and throws if one is refused after it has started. */
class Calls {
  readonly world = new FlowWorld(shards, limits);
  readonly open = new Set<Call>();
  readonly inFlight: Request[] = [];
  readonly locked: Request[] = [];
  readonly #callOf = new Map<Request, Call>();
  readonly #dropped: Request[] = [];

  constructor() {
    this.world.onDropped = (request) => void this.#dropped.push(request);
  }

  begin(seed: number, parent: Call | null = null): void {
    const call = { isAdmitted: false, parent, seed, stepsLeft: 1 + (seed % 3), hasStarted: false };
    this.open.add(call);
    if (this.world.beginCall(Infinity)) this.#step(call);
    else this.#end(call);
  }

  /** Ends a request in flight with a result, with a lock, or by turning it into a commit of several steps. */
  respond(seed: number): void {
    const { flow } = this.world;
    const [request] = this.inFlight.splice(seed % Math.max(1, this.inFlight.length), 1);
    if (request === undefined) return;
    request.hasBegun = true;
    if (seed % 7 === 1) {
      flow.admit(request, 'key', request.storeId);
      this.locked.push(request);
    } else if (seed % 7 === 2) {
      flow.admit(request, 'steps', 0);
      this.inFlight.push(request);
    } else {
      flow.finish(request, 'completed');
      const call = this.#find(request);
      if (--call.stepsLeft === 0) this.#end(call);
      else if (seed % 2 === 0 && call.parent === null) this.begin(call.seed + 1, call);
      else this.#step(call);
    }
  }

  unlock(): void {
    for (const request of this.locked.splice(0)) this.#admit(request);
  }

  /** Does what the router does after each event. */
  settle(): void {
    for (;;) {
      const request = this.#dropped.shift();
      if (request !== undefined) {
        if (this.#find(request).hasStarted) throw new Error('a call that had started was refused');
        this.#end(this.#find(request));
        continue;
      }
      const next = this.world.flow.next();
      if (next === null) return;
      this.#admit(next);
    }
  }

  #step(call: Call): void {
    const storeId = 1 + ((call.seed + call.stepsLeft) % shards);
    const lane = call.hasStarted && call.seed % 2 === 0 ? 'continued' : 'queued';
    const request = this.world.createRequest(Infinity, { call, lane, storeId, bytes: call.seed });
    this.#callOf.set(request, call);
    this.#admit(request);
  }

  #admit(request: Request): void {
    const moreShardIds = request.bytes % 5 === 0 ? [1, 2] : undefined;
    if (this.world.flow.admit(request, 'leader', request.storeId, moreShardIds) === 'start') this.#start(request);
  }

  #start(request: Request): void {
    this.#find(request).hasStarted = true;
    this.inFlight.push(request);
  }

  #end(call: Call): void {
    this.open.delete(call);
    if (call.parent !== null) this.#step(call.parent);
  }

  #find(request: Request): Call {
    const call = this.#callOf.get(request);
    if (call === undefined) throw new Error('flow control has returned an unknown request');
    return call;
  }
}

/** Fills flow control with equal requests. The verdicts show how many slots and bytes were free. */
function listVerdicts(world: FlowWorld): string {
  const admit = (at: number): string =>
    world.flow.admit(world.createRequest(Infinity, { bytes: at < 2 ? 40 : 9 }), 'leader', 1 + (at % shards));
  return Array.from({ length: 20 }, (_, at) => admit(at)).join();
}

t.test('calls that have started finish despite nested calls, and return every slot and byte', async (t) => {
  const unused = listVerdicts(new FlowWorld(shards, limits));
  t.match(unused, /start.*wait.*refuse/);
  const event = fc.tuple(fc.constantFrom('begin', 'begin', 'respond', 'respond', 'unlock', 'tick'), fc.nat(120));
  await fc.assert(
    fc.property(fc.array(event, { maxLength: 300, size: 'max' }), (events) => {
      const calls = new Calls();
      const { world } = calls;
      const tick = (): void => {
        world.endTurn();
        world.flow.tick((world.nowMs += 100));
      };
      for (const [kind, seed] of events) {
        if (kind === 'begin') calls.begin(seed);
        else if (kind === 'respond') calls.respond(seed);
        else if (kind === 'unlock') calls.unlock();
        else tick();
        calls.settle();
        if (world.flow.inFlight !== calls.inFlight.length || calls.inFlight.length > limits.inFlightOps) return false;
      }
      while (calls.inFlight.length + calls.locked.length > 0) {
        calls.unlock();
        calls.respond(0);
        tick();
        calls.settle();
      }
      return calls.open.size + world.flow.inFlight + world.flow.waiting === 0 && listVerdicts(world) === unused;
    }),
  );
});
