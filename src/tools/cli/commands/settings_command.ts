import { type Command, InvalidArgumentError } from 'commander';
import type { ClusterSetting } from '../../../gen/skerry/v1/admin.js';
import { adminCommand, noun } from '../command_context.js';
import { type Column, printRows } from '../output.js';

const columns: readonly Column<ClusterSetting>[] = [
  { title: 'NAME', value: (s) => s.name },
  { title: 'VALUE', value: (s) => s.value },
  { title: 'SOURCE', value: (s) => (s.changed ? `set; configured: ${s.configured}` : 'configured') },
  { title: 'DESCRIPTION', value: (s) => s.description },
];

function addAssignment(text: string, earlier: Readonly<Record<string, string>> = {}): Record<string, string> {
  const [, name, value] = /^([^=]+)=(.+)$/.exec(text) ?? [];
  if (name === undefined || value === undefined) {
    throw new InvalidArgumentError('It must have the form NAME=VALUE, such as pause.balancing=30m.');
  }
  return { ...earlier, [name]: value };
}

function printChanged(settings: readonly ClusterSetting[], names: readonly string[]): Promise<void> {
  return printRows(
    settings.filter(({ name }) => names.includes(name)),
    columns,
  );
}

export function settingsCommand(): Command {
  const list = adminCommand('list')
    .description('list the settings (the default)')
    .run(async (admin) => printRows(await admin.getSettings(), columns));
  const set = adminCommand('set')
    .description('change settings, all or none')
    .argument('<name=value...>', 'for example pause.balancing=30m or shards.split_bytes=16MiB', addAssignment)
    .run(async (admin, values: Record<string, string>) =>
      printChanged(await admin.setSettings(values), Object.keys(values)),
    );
  const reset = adminCommand('reset')
    .description('return settings to their configured values')
    .argument('<name...>')
    .run(async (admin, names: string[]) => {
      await printChanged(await admin.setSettings(Object.fromEntries(names.map((name) => [name, null]))), names);
    });
  return noun('settings', 'show and change the settings of the running cluster', [set, reset]).addCommand(list, {
    isDefault: true,
  });
}
