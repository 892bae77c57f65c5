import * as fc from 'fast-check';
import t from 'tap';
import { KeyLocks } from '../../../src/gen/skerry/v1/kv.js';
import { encodeKeyLocks } from '../../../src/net/wire/lock_codec.js';
import { bytes, id, record, same, uint32 } from './arbitraries.js';

const name = record({ sessionId: id, number: id });
const write = record({
  value: fc.option(bytes, { nil: undefined }),
  tag: uint32,
  revision: id,
  expireInMs: id,
  expiresAtMs: id,
});
const locks = fc.array(
  record({ id: name, primaryKey: bytes, revision: id, timeMs: id, write: fc.option(write, { nil: undefined }) }),
  { maxLength: 3 },
);
const records = fc.array(record({ id: name, revision: id, keys: fc.array(bytes, { maxLength: 3 }) }), { maxLength: 2 });

t.test('locks are encoded as the generated code does it', async () => {
  await fc.assert(
    fc.property(record({ locks, records }), (row) =>
      same(encodeKeyLocks(row), KeyLocks.encode({ ...row, ranges: [] }).finish()),
    ),
  );
});
