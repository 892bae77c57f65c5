import t from 'tap';
import { frameBytesMax } from '../../../src/base/limits.js';
import { envelopeBytesMax, outboxBytesMax, outboxMessagesMax } from '../../../src/net/transport/limits.js';
import { FrameQueue } from '../../../src/net/transport/frames/outbox.js';
import { HeartbeatFlag } from '../../../src/net/wire/heartbeat_codec.js';
import { decodeEnvelope, type Envelope } from '../../../src/net/wire/index.js';
import { assertMatch } from '../../support/assertions.js';
import { appendMessage } from './support/two_hosts.js';

function take(outbox: FrameQueue): Envelope {
  const frame = outbox.takeFrame();
  if (frame === null) throw new Error('nothing waits');
  return decodeEnvelope(frame);
}

const row = { groupId: 1, from: 2, to: 3, term: 4, commit: 5, context: 6, sleep: HeartbeatFlag.none };

t.test('an empty outbox has no frame', (t) => {
  t.equal(new FrameQueue().takeFrame(), null);
  t.end();
});

t.test('queued items are sent in one frame, which empties the outbox', (t) => {
  const outbox = new FrameQueue();
  t.ok(outbox.addMessage({ groupId: 1, message: appendMessage(1) }));
  t.ok(outbox.addForward('forwards', { id: 2, payload: Buffer.from('x') }));
  t.ok(outbox.addForward('forwardResponses', { id: 3, payload: Buffer.from('y') }));
  t.ok(outbox.addRemovalNotice({ groupId: 5, replicaId: 6, confVer: 7, version: 8 }));
  t.ok(
    outbox.addHeartbeats({
      sequence: 9,
      syncAgeMs: 1,
      diskFull: false,
      missingHostIds: [],
      heartbeats: [row],
      responses: [],
    }),
  );
  assertMatch(t, take(outbox), {
    messages: [{ groupId: 1 }],
    forwards: [{ id: 2 }],
    forwardResponses: [{ id: 3 }],
    removalNotices: [{ groupId: 5 }],
    beat: { sequence: 9 },
  });
  t.equal(outbox.length, 0);
  t.equal(outbox.takeFrame(), null);
  t.end();
});

t.test('queued heartbeats are merged, keeping all rows and the newer sequence number', (t) => {
  const outbox = new FrameQueue();
  outbox.addHeartbeats({
    sequence: 1,
    syncAgeMs: 10,
    diskFull: false,
    missingHostIds: [],
    heartbeats: [row],
    responses: [],
  });
  outbox.addHeartbeats({
    sequence: 2,
    syncAgeMs: 20,
    diskFull: true,
    missingHostIds: [],
    heartbeats: [{ ...row, groupId: 7 }],
    responses: [row],
  });
  t.strictSame(take(outbox).beat, {
    clock: undefined,
    sequence: 2,
    syncAgeMs: 20,
    diskFull: true,
    missingHostIds: [],
    heartbeats: [row, { ...row, groupId: 7 }],
    responses: [row],
  });
  t.end();
});

t.test('at the message limit, nothing is accepted until a frame is sent', (t) => {
  const outbox = new FrameQueue();
  const message = appendMessage(1);
  let taken = 0;
  while (outbox.addMessage({ groupId: 1, message })) taken++;
  t.equal(taken, outboxMessagesMax);
  t.notOk(
    outbox.addHeartbeats({
      sequence: 1,
      syncAgeMs: 1,
      diskFull: false,
      missingHostIds: [],
      heartbeats: [],
      responses: [],
    }),
  );
  t.equal(take(outbox).messages.length, outboxMessagesMax);
  t.ok(outbox.addMessage({ groupId: 1, message }));
  t.end();
});

t.test('the rows of a coalesced heartbeat count as messages', (t) => {
  const outbox = new FrameQueue();
  const heartbeats = Array.from({ length: outboxMessagesMax - 1 }, () => row);
  t.notOk(
    outbox.addHeartbeats({
      sequence: 1,
      syncAgeMs: 1,
      diskFull: false,
      missingHostIds: [],
      heartbeats,
      responses: [row],
    }),
  );
  t.ok(
    outbox.addHeartbeats({ sequence: 1, syncAgeMs: 1, diskFull: false, missingHostIds: [], heartbeats, responses: [] }),
  );
  t.end();
});

t.test('at the byte limit, nothing is accepted until a frame is sent', (t) => {
  const outbox = new FrameQueue();
  const large = Buffer.alloc((outboxBytesMax / 8) * 5);
  t.ok(outbox.addMessage({ groupId: 1, message: appendMessage(1, large) }));
  t.notOk(outbox.addMessage({ groupId: 1, message: appendMessage(2, large) }));
  take(outbox);
  t.ok(outbox.addMessage({ groupId: 1, message: appendMessage(3, large) }));
  t.end();
});

t.test('a full envelope is followed by another, in order', (t) => {
  const outbox = new FrameQueue();
  const data = Buffer.alloc((envelopeBytesMax / 8) * 3);
  for (let i = 1; i <= 5; i++) t.ok(outbox.addMessage({ groupId: 1, message: appendMessage(i, data) }));
  const indexes: number[][] = [];
  while (outbox.length > 0) indexes.push(take(outbox).messages.map(({ message }) => message.index));
  t.strictSame(indexes, [[1, 2], [3, 4], [5]]);
  t.end();
});

t.test('a message that fits no frame is rejected, the largest that does is sent', (t) => {
  const outbox = new FrameQueue();
  t.notOk(outbox.addMessage({ groupId: 1, message: appendMessage(1, Buffer.alloc(frameBytesMax)) }));
  t.ok(outbox.addMessage({ groupId: 1, message: appendMessage(1, Buffer.alloc(frameBytesMax - 2048)) }));
  t.ok((outbox.takeFrame()?.length ?? 0) < frameBytesMax);
  t.end();
});
