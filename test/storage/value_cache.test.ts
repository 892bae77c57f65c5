import t from 'tap';
import { cacheBytesMin, cachedRangesMax } from '../../src/storage/limits.js';
import { ValueCache } from '../../src/storage/value_cache.js';

const bytes = (text: string): Buffer => Buffer.from(text, 'latin1');
const value = Buffer.alloc(100, 7);

void t.test('a full cache evicts its oldest unread entries', (t) => {
  const cache = new ValueCache(cacheBytesMin);
  for (let i = 0; i < 10_000; i++) cache.put(bytes(`key-${String(i)}`), value);
  t.ok(cache.bytes <= cacheBytesMin, 'bounded in bytes');
  t.ok(cache.size > 50, 'and full');
  t.ok(cache.size < 300);
  t.equal(cache.get(bytes('key-0')), undefined);
  t.strictSame(cache.get(bytes('key-9999')), value);
  t.end();
});

void t.test('entries that are read survive while others are evicted', (t) => {
  const cache = new ValueCache(cacheBytesMin);
  cache.put(bytes('first'), value);
  cache.put(bytes('hot'), value);
  cache.put(bytes('warm'), Buffer.from('warm'));
  for (let i = 0; i < 10_000; i++) {
    cache.put(bytes(`key-${String(i)}`), value);
    if (i % 20 === 0) cache.get(bytes('hot'));
    if (i % 20 === 0) cache.get(bytes('warm'));
  }
  t.strictSame(cache.get(bytes('hot')), value);
  t.strictSame(cache.get(bytes('warm')), Buffer.from('warm'));
  t.end();
});

void t.test('a retained view is overwritten when its memory is reused', (t) => {
  const cache = new ValueCache(cacheBytesMin);
  cache.put(bytes('a'), value);
  const view = cache.get(bytes('a'));
  t.strictSame(view, value);
  for (let i = 0; i < 10_000; i++) cache.put(bytes(`key-${String(i)}`), Buffer.alloc(100, 9));
  t.not(view?.equals(value), true);
  t.end();
});

void t.test('an entry larger than entryBytesMax is not kept, nor is the value that it replaces', (t) => {
  const cache = new ValueCache(cacheBytesMin);
  cache.put(bytes('a'), value);
  cache.put(bytes('a'), Buffer.alloc(cache.entryBytesMax));
  t.equal(cache.get(bytes('a')), undefined);
  t.end();
});

void t.test('above cachedRangesMax range deletes, only entries older than the oldest one are dropped', (t) => {
  const cache = new ValueCache(cacheBytesMin);
  cache.put(bytes('before'), value);
  for (let i = 0; i <= cachedRangesMax; i++) cache.dropRange(bytes('x'), bytes('y'));
  t.equal(cache.get(bytes('before')), undefined, 'the entry is dropped although no tracked range contains it');
  cache.put(bytes('after'), value);
  for (let i = 0; i < cachedRangesMax; i++) cache.dropRange(bytes('x'), bytes('y'));
  t.strictSame(cache.get(bytes('after')), value);
  t.end();
});

void t.test('a range delete invalidates only its own keys, and later writes are visible', (t) => {
  const cache = new ValueCache(cacheBytesMin);
  for (const name of ['a', 'b', 'c', 'd']) cache.put(bytes(name), value);
  cache.dropRange(bytes('b'), bytes('d'));
  t.strictSame(cache.get(bytes('a')), value);
  t.equal(cache.get(bytes('b')), undefined);
  t.equal(cache.get(bytes('c')), undefined);
  t.strictSame(cache.get(bytes('d')), value);
  cache.put(bytes('b'), Buffer.from('new'));
  t.strictSame(cache.get(bytes('b')), Buffer.from('new'));
  cache.dropRange(bytes('c'), Buffer.alloc(0));
  t.equal(cache.get(bytes('d')), undefined, 'an empty end is the end of the data');
  t.end();
});

void t.test('a full bucket evicts an entry and never returns a wrong value', (t) => {
  const cache = new ValueCache(cacheBytesMin);
  const names = Array.from({ length: 20_000 }, (_, i) => `k${String(i)}`);
  for (const name of names) cache.put(bytes(name), null);
  let known = 0;
  let wrong = false;
  for (const name of names) {
    const found = cache.get(bytes(name));
    if (found === null) known++;
    else wrong ||= found !== undefined;
  }
  t.notOk(wrong, 'every cached value is correct');
  t.equal(known, cache.size, 'the entry count matches the table');
  t.ok(known > 100);
  t.end();
});
