import { Command } from 'commander';
import t from 'tap';
import { type ReadFlags, withReadOptions } from '../../../src/tools/cli/commands/kv_read_options.js';

function parseStaleness(text: string): number | undefined {
  const command = withReadOptions(new Command().exitOverride().configureOutput({ writeErr: () => undefined }));
  return command.parse(['--max-staleness', text], { from: 'user' }).opts<ReadFlags>().maxStaleness;
}

t.test('a flag in milliseconds also accepts a unit', async (t) => {
  const texts = ['0', '1500', '250ms', '5s', '2m', '1h', '1d'];
  t.strictSame(texts.map(parseStaleness), [0, 1_500, 250, 5_000, 120_000, 3_600_000, 86_400_000]);
  for (const text of ['', 's', '5x', '1.5s', '-1', '5 s', '9007199254740991s']) {
    t.throws(() => parseStaleness(text), /such as 5s/, text);
  }
});
