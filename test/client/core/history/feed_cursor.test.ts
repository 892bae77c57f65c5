import t from 'tap';
import { CursorCodec } from '../../../../src/client/core/history/feed_cursor.js';
import { noKey, wholeKeyspace } from '../../../../src/client/core/history/history_calls.js';
import { cursorSpansMax } from '../../../../src/client/core/history/limits.js';

const codec = new CursorCodec(1, 1, { ...wholeKeyspace, prefix: noKey });
const count = 4 * cursorSpansMax;
const boundary = (at: number): Buffer => (at === 0 || at === count ? noKey : Buffer.from([at]));

t.test('a cursor of many shards still shows that one of them is ahead', async (t) => {
  for (const ahead of [0, 1, 6, count - 1]) {
    const spans = Array.from({ length: count }, (_, at) => ({
      startKey: boundary(at),
      endKey: boundary(at + 1),
      after: at === ahead ? 20 : 10,
    }));
    const saved = codec.decode(codec.encode({ spans, snapshotFrom: null }, null));
    t.strictSame(
      saved.spans.filter(({ after }) => after !== 10),
      [spans[ahead]],
    );
  }
});
