import t from 'tap';
import { Shard } from '../../src/gen/skerry/v1/meta.js';
import { must } from '../../src/base/assert.js';
import { toShardRecord } from '../../placement/state/state_records.js';
import { EmptySpans } from '../../src/storage/empty_spans.js';
import { scanCheckpointStride } from '../../src/storage/limits.js';

const key = (text: string): Buffer => Buffer.from(text);

await t.test('a key that is kept for long keeps no shared pool in memory', (t) => {
  const spans = new EmptySpans();
  for (let i = 0; i < 2 * scanCheckpointStride; i++) spans.noteDelete(key('b'));
  spans.noteRange(key('c'), key('f'));
  spans.notePut(key('d'));
  const shard = Shard.create({ startKey: key('g'), endKey: key('h'), epoch: {} });
  const { startKey, endKey } = must(toShardRecord(shard), 'a record');
  const kept = [
    spans.stopUp(key('a'), key('z')),
    ...[key('c1'), key('e')].flatMap((inside) => [spans.skipDown(inside), spans.skipUp(inside)]),
    startKey,
    endKey,
  ];
  t.strictSame(kept.map(String), ['b', 'c', 'd', 'd\0', 'f', 'g', 'h']);
  t.strictSame(
    kept.map(({ buffer }) => buffer.byteLength),
    kept.map(({ length }) => length),
  );
  t.end();
});
