import t from 'tap';
import type { Runtime } from '../../../src/base/runtime.js';
import { closedError, type SkerryError } from '../../../src/client/errors.js';
import { waitingMsMax } from '../../../src/client/limits.js';
import { startsPerIterationMax, transactionWeight, waitingCallsMax } from '../../../src/frontends/gateway/limits.js';
import { StartQueue } from '../../../src/frontends/gateway/start_queue.js';

const turnMs = 20;
const timeoutMs = 10_000;

class World {
  nowMs = 0;
  readonly started: { readonly number: number; readonly waitedMs: number }[] = [];
  readonly errors: SkerryError[] = [];
  readonly #due: (() => void)[] = [];
  readonly #runtime: Pick<Runtime, 'nowMs' | 'nextTurn'> = {
    nowMs: () => this.nowMs,
    nextTurn: (fn) => void this.#due.push(fn),
  };
  readonly queue = new StartQueue(this.#runtime);
  #calls = 0;

  arrive(count: number, weight = 1): void {
    for (let at = 0; at < count; at++) {
      const [number, arrivedMs] = [this.#calls++, this.nowMs];
      const start = (): void => void this.started.push({ number, waitedMs: this.nowMs - arrivedMs });
      this.queue.enter({ weight, arrivedMs, timeoutMs, start, refuse: (error) => this.errors.push(error) });
    }
  }

  turn(): void {
    this.nowMs += turnMs;
    for (const fn of this.#due.splice(0)) fn();
  }
}

t.test('a burst of transactions starts in order, a few in each iteration', async (t) => {
  const world = new World();
  const perTurn = startsPerIterationMax / transactionWeight;
  world.arrive(400 * perTurn, transactionWeight);
  t.equal(world.started.length, perTurn);
  world.turn();
  t.equal(world.started.length, 2 * perTurn);
  for (let turn = 0; turn < 400; turn++) world.turn();
  t.equal(world.started.length, 400 * perTurn);
  t.ok(world.started.every(({ number }, at) => number === at));
});

t.test(
  'under overload, every iteration starts calls that have not waited long, and the rest are refused',
  async (t) => {
    const world = new World();
    for (let turn = 0; turn < 1_050; turn++) {
      if (world.nowMs === 2 * timeoutMs) world.started.length = 0;
      world.arrive(3 * startsPerIterationMax);
      world.turn();
    }
    t.equal(world.started.length, (1_000 / turnMs) * startsPerIterationMax);
    t.ok(world.started.every(({ waitedMs }) => waitedMs <= waitingMsMax + 2 * turnMs));
    t.strictSame([...new Set(world.errors.map(({ code }) => code))], ['CLIENT_OVERLOADED']);
  },
);

t.test('no spike is refused whose backlog fits into the timeout', async (t) => {
  for (const factor of [2, 3, 4, 5]) {
    const world = new World();
    while (world.nowMs * (factor - 1) < 0.95 * timeoutMs) {
      world.arrive(factor * startsPerIterationMax);
      world.turn();
    }
    for (let ms = 0; ms < timeoutMs; ms += turnMs) world.turn();
    t.equal(world.errors.length, 0, `${factor} times the capacity`);
  }
});

t.test('a stall alone refuses no call, because a transaction may have more time than is assumed', async (t) => {
  const world = new World();
  world.arrive(startsPerIterationMax + 1);
  world.nowMs += timeoutMs;
  world.turn();
  t.strictSame([world.started.length, world.errors], [startsPerIterationMax + 1, []]);
});

t.test('once calls expire in the queue, an earlier high rate no longer delays shedding', async (t) => {
  const world = new World();
  while (world.nowMs < 2 * timeoutMs) {
    if (world.nowMs < 500) world.arrive(startsPerIterationMax + 4);
    else world.arrive(3, startsPerIterationMax);
    world.turn();
  }
  t.ok(world.started.slice(-50).every(({ waitedMs }) => waitedMs < timeoutMs / 5));
});

t.test('the queue is bounded, and a stopping store refuses the waiting calls', async (t) => {
  const world = new World();
  world.arrive(startsPerIterationMax + waitingCallsMax + 1);
  t.strictSame(
    world.errors.map(({ details }) => details['limit']),
    ['gateway_calls'],
  );
  world.queue.refuseAll(closedError());
  world.turn();
  t.strictSame([world.started.length, world.errors.length], [startsPerIterationMax, waitingCallsMax + 1]);
});
