import t from 'tap';
import { toStoreInfo } from '../../../src/client/admin/results.js';
import { must } from '../../../src/base/assert.js';
import { Store, StoreState } from '../../../src/gen/skerry/v1/meta.js';
import { exitCodes } from '../../../src/tools/cli/command_errors.js';
import { shardCommand } from '../../../src/tools/cli/commands/shard_command.js';
import { parseStoreName, resolveStoreId } from '../../../src/tools/cli/store_argument.js';
import { assertRejects } from '../../support/assertions.js';

const stores = ['a', 'b', 'b', 'a', 'c'].map((host, at) =>
  Store.create({
    storeId: at + 1,
    address: `10.0.0.${at + 1}:4100`,
    labels: [{ key: 'host', value: host }],
    state: at === 0 || at === 4 ? StoreState.TOMBSTONE : StoreState.UP,
  }),
);
const resolve = (text: string): Promise<number> =>
  resolveStoreId({ listStores: () => Promise.resolve(stores.map(toStoreInfo)) }, parseStoreName(text));

t.test('a store is named by its id, its address or a host label that only it has', async (t) => {
  t.strictSame(await Promise.all(['7', '10.0.0.3:4100', 'a', 'c'].map(resolve)), [7, 3, 4, 5]);
  await assertRejects(t, resolve('b'), { exitCode: exitCodes.usage, message: /stores 2, 3/ });
  await assertRejects(t, resolve('d'), { exitCode: exitCodes.notFound });
  for (const text of ['0', '-1', '']) t.throws(() => parseStoreName(text), /at least 1/);
});

t.test('transfer-leader takes its store from --store or, like move-replica, from --to', async (t) => {
  for (const args of [['--store', '4'], ['--store=4'], ['--to', '4'], ['--to=4']]) {
    const found = shardCommand().commands.find((command) => command.name() === 'transfer-leader');
    const transfer = must(found, 'the command');
    transfer.parseOptions(args);
    t.equal(transfer.getOptionValue('store'), 4, args.join(' '));
  }
});
