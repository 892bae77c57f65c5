import * as fc from 'fast-check';
import t from 'tap';
import { KeyCoverage, Permissions } from '../../src/access/permissions.js';
import { Permission } from '../../src/gen/skerry/v1/access.js';

const { ADMIN, CLUSTER, CLUSTER_READ, METADATA_READ, READ, WRITE } = Permission;
const key = fc.array(fc.constantFrom(0, 0x61, 0x62, 0xff), { maxLength: 4 }).map((bytes) => Buffer.from(bytes));
const prefixes = fc.array(key, { maxLength: 5 });
const begins = (one: Buffer, prefix: Buffer): boolean => one.subarray(0, prefix.length).equals(prefix);

t.test('a key is covered if it starts with one of the prefixes', async (t) => {
  await fc.assert(
    fc.property(prefixes, key, (granted, one) => {
      t.equal(
        new KeyCoverage(granted).has(one),
        granted.some((prefix) => begins(one, prefix)),
        '',
        { bail: true },
      );
    }),
  );
});

t.test('a range is covered only if all of its keys are', async (t) => {
  await fc.assert(
    fc.property(prefixes, key, key, key, (granted, start, end, one) => {
      const reach = new KeyCoverage(granted);
      if (!reach.hasRange(start, end)) return;
      const isInRange = one.compare(start) >= 0 && (end.length === 0 || one.compare(end) < 0);
      if (isInRange && !reach.has(one)) t.fail(`${one.toString('hex')} is in the range`);
    }),
    { numRuns: 2_000 },
  );
  const reach = new KeyCoverage([Buffer.from('a'), Buffer.from([0xff])]);
  t.ok(reach.hasRange(Buffer.from('a'), Buffer.from('b')));
  t.notOk(reach.hasRange(Buffer.from('a'), Buffer.from('b\0')));
  t.notOk(reach.hasRange(Buffer.from('a'), Buffer.alloc(0)));
  t.ok(reach.hasRange(Buffer.from([0xff]), Buffer.alloc(0)), 'no key sorts after it');
});

t.test('a keyspace grant applies only to that keyspace, and a global grant applies to all', async (t) => {
  const grant = (permission: Permission, keyspaceId = 0, prefix = '') => ({
    permission,
    keyspaceId,
    prefix: Buffer.from(prefix),
  });
  const permissions = new Permissions({ name: 'ada', number: 1 }, [
    grant(READ),
    grant(WRITE, 2, 'a'),
    grant(ADMIN, 3),
    grant(ADMIN, 4, 'a'),
    grant(CLUSTER),
  ]);
  const a = Buffer.from('a');
  const b = Buffer.from('b');
  t.strictSame(
    [1, 2, 3, 4].map((id) => permissions.forKeyspace(id).read.has(b)),
    [true, true, true, true],
  );
  t.strictSame(
    [1, 2, 3, 4].map((id) => permissions.forKeyspace(id).write.has(a)),
    [false, true, true, true],
  );
  t.strictSame(
    [1, 2, 3, 4].map((id) => permissions.forKeyspace(id).write.has(b)),
    [false, false, true, false],
  );
  t.strictSame(
    [1, 2, 3, 4].map((id) => permissions.forKeyspace(id).admin),
    [false, false, true, false],
  );
  t.strictSame(
    [CLUSTER, CLUSTER_READ, METADATA_READ].map((one) => permissions.has(one)),
    [true, true, false],
  );
});
