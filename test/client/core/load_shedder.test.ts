import t from 'tap';
import { LoadShedder } from '../../../src/client/core/load/load_shedder.js';
import { waitingOpsMin } from '../../../src/client/limits.js';

const timeoutMs = 10_000;

/** A client that serves 1,000 calls per second, and whose clock and event loop the test drives. */
function createLoad() {
  let nowMs = 0;
  const ticks: (() => void)[] = [];
  const shedder = new LoadShedder({ nowMs: () => nowMs, nextTurn: (fn) => void ticks.push(fn) }, waitingOpsMin);
  const stall = (ms: number): void => void (nowMs += ms);
  const tick = (): void => ticks.splice(0).forEach((fn) => fn());
  const serve = (): void => {
    for (let at = 0; at < 100; at++) {
      stall(1);
      shedder.recordServed();
    }
    tick();
  };
  const admits = (waiting: number): boolean => {
    const isAdmitted = shedder.admits(timeoutMs, waiting);
    if (!isAdmitted) shedder.refuse(() => undefined);
    return isAdmitted;
  };
  return { shedder, stall, serve, admits, tick };
}

void t.test('an overload outlasts the time that the process needs to drop its backlog', (t) => {
  const { shedder, stall, serve, admits } = createLoad();
  for (let waiting = 1_000; admits(waiting); waiting += 1_000) serve();
  serve();
  shedder.refuse(() => stall(1_500));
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
  const { shedder, serve } = createLoad();
  t.ok(shedder.admits(2_000, 300));
  for (let at = 0; at < 6; at++) serve();
  t.ok(shedder.admits(2_000, 1_000));
  t.end();
});

void t.test('the calls that are served in an unfinished interval count towards the rate', (t) => {
  const { shedder, stall } = createLoad();
  shedder.recordServed();
  t.ok(shedder.admits(565, 70, 290));
  // The first response of a distant store ends an interval, and the others follow it closely.
  stall(400);
  for (let at = 0; at < 120; at++) shedder.recordServed();
  stall(130);
  t.ok(shedder.admits(565, 70, 320));
  t.end();
});

void t.test('a flood is shed in the iteration in which it reaches its size', (t) => {
  const { stall, serve, admits } = createLoad();
  serve();
  for (const waiting of [4_000, 20_000, 80_000]) {
    t.ok(admits(waiting));
    serve();
  }
  stall(500);
  t.equal(admits(120_000), false);
  t.end();
});
