import t from 'tap';
import { FlowWorld, type Request } from '../support/flow_world.js';

const timeoutMs = 1_000;

/** Drives the load control of one shard whose writes wait for keys, at three times their service rate. */
function overloadKeys(turnsPerSweep: number) {
  const world = new FlowWorld(1);
  const { flow } = world;
  const waiting: Request[] = [];
  const call = (): string => {
    if (!world.beginCall(timeoutMs)) return 'refused early';
    const request = world.createRequest(timeoutMs);
    if (flow.admit(request, 'key', 1) === 'refuse') return 'refused by its queue';
    waiting.push(request);
    return 'accepted';
  };
  /** Returns the outcome of the last call of an iteration of the event loop. */
  const runTurn = (calls: number, durationMs: number): string | undefined => {
    const outcomes = Array.from({ length: calls }, () => ((world.nowMs += durationMs / calls), call()));
    world.endTurn();
    for (let served = 0; served < turnsPerSweep && waiting.length > 0;) {
      world.unblocked.push(...waiting.splice(0, 1));
      const request = flow.next();
      if (request === null) continue;
      flow.admit(request, 'leader', 1);
      flow.finish(request, 'completed');
      served++;
    }
    flow.tick(world.nowMs);
    return outcomes.at(-1);
  };
  for (let sweep = 0; sweep < 20; sweep++) runTurn(3 * turnsPerSweep, 101);
  return runTurn;
}

t.test('a backlog at many keys gets calls refused before they are encoded', async (t) => {
  t.equal(overloadKeys(500)(1_500, 100), 'refused early');
});

t.test('a backlog at a few keys affects other calls only while its refusals block the event loop', async (t) => {
  const runTurn = overloadKeys(50);
  t.equal(runTurn(5_000, 100), 'refused by its queue');
  t.equal(runTurn(150, 400), 'refused by its queue');
  t.equal(runTurn(5_000, 400), 'refused early');
  t.equal(runTurn(5_000, 100), 'refused by its queue');
});

/** Offers each store 9 calls per millisecond, and observes the last two seconds. */
function overloadStores(servedPerMs: readonly number[], turnMs: number) {
  const world = new FlowWorld(servedPerMs.length);
  const { flow } = world;
  const inFlight = servedPerMs.map((): Request[] => []);
  const start = (request: Request | null): unknown => request && inFlight[request.storeId - 1]?.push(request);
  let counts = { served: 0, waitingMax: 0 };
  const call = (storeId: number): void => {
    if (!world.beginCall(timeoutMs)) return;
    const request = world.createRequest(timeoutMs, { storeId });
    if (flow.admit(request, 'leader', storeId) === 'start') start(request);
  };
  for (; world.nowMs < 5_000; world.nowMs += turnMs) {
    if (world.nowMs === 3_000) counts = { served: 0, waitingMax: 0 };
    for (let at = 0; at < 9 * turnMs; at++) for (const store of inFlight.keys()) call(store + 1);
    counts.waitingMax = Math.max(counts.waitingMax, flow.waiting);
    for (const [at, requests] of inFlight.entries()) {
      for (let left = (servedPerMs[at] ?? 0) * turnMs; left > 0; left--) {
        const request = requests.shift();
        if (request === undefined) break;
        // Without a latency sample, the windows keep their first size.
        flow.finish(request, 'completed');
        counts.served++;
        start(flow.next());
      }
    }
    world.endTurn();
    if (world.nowMs % 100 === 0) flow.tick(world.nowMs);
  }
  return counts;
}

t.test('a saturated client keeps shedding, although responses empty its queues before a sweep', async (t) => {
  const { waitingMax } = overloadStores([3, 3, 3], 200);
  t.ok(waitingMax < 1_000, `${waitingMax} calls waited`);
});

t.test('the slowest store of a saturated client does not set the pace for the others', async (t) => {
  const { served } = overloadStores([0.3, 3, 3], 10);
  t.ok(served >= 0.9 * 6.3 * 2_000, `${served} calls were served`);
});
