import t from 'tap';
import { LoadControl } from '../../../src/client/core/load/load_control.js';

const timeoutMs = 10_000;

/** A client that serves 1,000 calls per second, and whose clock and event loop the test drives. */
function createLoad() {
  let nowMs = 0;
  const ticks: (() => void)[] = [];
  const load = new LoadControl(4_096, { nowMs: () => nowMs, nextTurn: (fn) => void ticks.push(fn) });
  const stall = (ms: number): void => void (nowMs += ms);
  const tick = (): void => ticks.splice(0).forEach((fn) => fn());
  const serve = (): void => {
    for (let at = 0; at < 100; at++) {
      stall(1);
      load.shedder.recordServed();
    }
    tick();
  };
  const admits = (waiting: number, continued = 0): boolean => {
    const isAdmitted = load.admits(timeoutMs, { waiting, continued, inFlight: load.window.ops });
    if (!isAdmitted) load.shedder.refuse(() => undefined);
    return isAdmitted;
  };
  return { load, stall, serve, admits, tick };
}

void t.test('an overload outlasts the time that the process needs to drop its backlog', (t) => {
  const { load, stall, serve, admits } = createLoad();
  for (let waiting = 1_000; admits(waiting); waiting += 1_000) serve();
  serve();
  load.shedder.refuse(() => stall(1_500));
  stall(1_500);
  serve();
  t.equal(admits(1_000), false);
  serve();
  stall(1_500);
  t.equal(admits(1_000), true, 'it ends when the callers pause');
  t.end();
});

void t.test('an overload outlasts an iteration of the event loop that only refuses calls', (t) => {
  const { stall, serve, admits, tick } = createLoad();
  let waiting = 1_000;
  for (; admits(waiting); waiting += 1_000) serve();
  serve();
  for (let at = 0; at < 1_000; at++) admits(waiting - 100);
  stall(1_500);
  tick();
  t.equal(admits(waiting), false);
  t.end();
});

void t.test('shedding begins on time in an iteration that the callers keep from ending', (t) => {
  const { stall, serve, admits } = createLoad();
  let waiting = 0;
  for (let at = 0; at < 16; at++) {
    t.ok(admits((waiting += 1_000)));
    serve();
  }
  stall(900);
  t.equal(admits(waiting + 9_000), false);
  t.end();
});

void t.test('the pause between two bursts does not get the second one refused', (t) => {
  const { load, serve } = createLoad();
  t.ok(load.shedder.admits(2_000, 300));
  for (let at = 0; at < 6; at++) serve();
  t.ok(load.shedder.admits(2_000, 1_000));
  t.end();
});

void t.test('after an earlier stall, calls for an unavailable shard still do not count as waiting', (t) => {
  let nowMs = 0;
  const load = new LoadControl(4_096, { nowMs: () => nowMs, nextTurn: (fn) => fn() });
  const serve = (tookMs: number): void =>
    load.recordCompleted({ lane: 'queued', isBackground: false, queuedMs: ++nowMs - tookMs });
  for (let at = 0; at < 400; at++) serve(500);
  let parked = 0;
  for (; parked < 4_000 && load.admits(timeoutMs, { waiting: 0, continued: 0, inFlight: parked }); parked++) serve(100);
  t.equal(parked, 4_000);
  t.end();
});

void t.test('transactions that queue at the stores count as waiting', (t) => {
  const findRefusal = (areTransactions: boolean): boolean => {
    const { load, serve, admits } = createLoad();
    while (load.window.ops < 12_000) {
      for (let at = 0; at < 100; at++) load.window.enter();
      if (!admits(0, areTransactions ? load.window.ops : 0)) return true;
      serve();
    }
    return false;
  };
  t.equal(findRefusal(true), true);
  t.equal(findRefusal(false), false, 'single operations may be waiting for one frozen store');
  t.end();
});
