import t from 'tap';
import type { Command } from '../../../src/net/wire/entry_codec.js';
import { ShardKeys } from '../../../store/shard/shard_keys.js';
import { ShardWrite } from '../../../store/shard/shard_write.js';
import { assertThrows } from '../../support/assertions.js';
import { delRange, set, testShard, write } from '../support/machine_driver.js';

t.test('a command is decoded once, and malformed bytes are not skipped', async (t) => {
  const keys = new ShardKeys(testShard());
  const good: Command = write([set('a', '1'), delRange('b', 'c')]);
  const decoded = ShardWrite.fromCommand(good, keys);
  t.strictSame(decoded?.keys, [keys.engineKey(Buffer.from('a')), keys.engineKey(Buffer.from('b'))]);
  t.equal(ShardWrite.fromCommand(good, keys), decoded);
  const bad: Command = { kind: 'write', bytes: Buffer.from([0xff]) };
  assertThrows(t, () => ShardWrite.fromCommand(bad, keys), { name: 'UnknownCommandError' });
});

t.test('a shard contains the keys from its start up to its end, in the order of their bytes', async (t) => {
  const common = 'a common start that is longer than what is compared byte by byte';
  const texts = ['', 'b', 'b\0', 'bc', 'b\xff', 'c', common, `${common}b`, `${common}b\0`, `${common}c`, 'd'];
  const bounds = texts.map((text) => Buffer.from(text, 'latin1'));
  for (const startKey of bounds) {
    for (const endKey of bounds) {
      const keys = new ShardKeys(testShard({ startKey, endKey }));
      const found = bounds.filter((key) => keys.contains(keys.fromEncoded(key)));
      const isIn = (key: Buffer): boolean =>
        Buffer.compare(key, startKey) >= 0 && (endKey.length === 0 || Buffer.compare(key, endKey) < 0);
      t.strictSame(found, bounds.filter(isIn), `${startKey.toString()} to ${endKey.toString()}`);
    }
  }
});
