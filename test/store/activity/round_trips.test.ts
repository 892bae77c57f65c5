import t from 'tap';
import { ClockSample } from '../../../src/gen/skerry/v1/raft.js';
import { RoundTrips } from '../../../store/activity/round_trips.js';

const generation = 7;

function measure(): { roundTrips: RoundTrips; echo: (durationsMs: number[], echoGeneration?: number) => void } {
  let nowMs = 5_000;
  const clock = { sample: () => ClockSample.create({ generation, sentMs: nowMs - 4_000 }), receive: () => undefined };
  const roundTrips = new RoundTrips({ nowMs: () => nowMs }, clock);
  const echo = (durationsMs: number[], echoGeneration = generation): void => {
    for (const durationMs of durationsMs) {
      const echoMs = roundTrips.sample(2).sentMs;
      nowMs += durationMs;
      roundTrips.receive(2, ClockSample.create({ echoMs, echoGeneration }));
    }
  };
  return { roundTrips, echo };
}

t.test('a retransmission makes a round trip late, but distance and jitter do not', async (t) => {
  const { roundTrips, echo } = measure();
  echo([160, 200, 240, 400]);
  t.strictSame(roundTrips.take(), [{ storeId: 2, count: 4, lateCount: 1, meanUs: 250_000 }]);
  echo([600, 400]);
  t.equal(roundTrips.take()[0]?.lateCount, 2, 'the previous interval gives the baseline after a stall');
  echo([400, 400]);
  t.equal(roundTrips.take()[0]?.lateCount, 0, 'a longer route becomes the new baseline');
});

t.test('a heartbeat without an echo for this process measures nothing', async (t) => {
  const { roundTrips, echo } = measure();
  echo([1], generation - 1);
  roundTrips.receive(2, undefined);
  roundTrips.receive(2, ClockSample.create({ echoGeneration: generation }));
  t.strictSame(roundTrips.take(), []);
});
