import { readFile } from 'node:fs/promises';
import { type Command, Option } from 'commander';
import type { AdminClient, KeyspacePolicy, PolicyOptions, PolicyRange, PolicyResult } from '../../../client/index.js';
import { adminCommand, type ClientCommand, noun } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { message, print, wantsJson, writeLines } from '../output.js';
import type * as PolicyText from '../placement_policy.js';
import { followPolicy, reportEffect, statusCommand } from './policy_status.js';

/** `skerry keyspace policy` and `skerry keyspace range`. */

interface EditFlags {
  readonly dryRun?: boolean;
  readonly wait?: boolean;
  readonly ifRevision?: string;
}

interface RangeFlags extends EditFlags {
  readonly prefix?: string;
  readonly start?: string;
  readonly end?: string;
  readonly rules?: string;
  readonly file?: string;
}

/** The released name of --dry-run. */
export function planOption(): Option {
  return new Option('--plan', 'the same as --dry-run').implies({ dryRun: true });
}

function editCommand(name: string, description: string): ClientCommand<AdminClient> {
  return adminCommand(name)
    .description(description)
    .argument('<keyspace>')
    .option('--dry-run', 'change nothing; show what would change')
    .option('--wait', 'wait until the policy is in effect, and fail if it cannot be met')
    .option('--if-revision <revision>', 'fail unless the policy has this revision, which policy get shows');
}

export function describeEdit({ differences, changes }: PolicyResult): string[] {
  const lines = [...differences, ...changes];
  return lines.length > 0 ? lines : ['nothing to change'];
}

async function runEdit(
  admin: AdminClient,
  keyspace: string,
  { dryRun = false, wait = false, ifRevision }: EditFlags,
  edit: (options: PolicyOptions) => Promise<PolicyResult>,
): Promise<void> {
  // A cluster that cannot report the status must fail before the change.
  if (wait) await admin.getPolicyStatus(keyspace);
  const result = await edit({ dryRun, expectedRevision: ifRevision });
  if (!wantsJson()) await writeLines(describeEdit(result));
  let inEffect = false;
  if (dryRun) message('nothing was changed');
  else if (wait) {
    await followPolicy(admin, keyspace);
    message(`the policy of ${keyspace} is now in effect`);
    inEffect = true;
  } else inEffect = await reportEffect(admin, keyspace);
  await print({ plan: dryRun, ...result, inEffect }, '');
}

export function policyCommand(): Command {
  const set = editCommand('set', "replace a keyspace's policy, with all of its ranges, from a YAML file")
    .requiredOption('--file <path>', 'the policy')
    .addOption(planOption())
    .run(async (admin, keyspace: string, flags: EditFlags & { file: string }) => {
      // The file is the whole policy, so one without ranges removes them.
      const policy = { ranges: [], ...(await readPolicy(flags.file)) };
      await runEdit(admin, keyspace, flags, (options) => admin.applyKeyspacePolicy(keyspace, policy, options));
    });
  const get = adminCommand('get')
    .description("show a keyspace's policy and its revision")
    .argument('<keyspace>')
    .run(async (admin, keyspace: string) => {
      const { policyView } = await import('../placement_policy.js');
      const { stringify } = await import('yaml');
      const { policy, revision } = await admin.getKeyspacePolicyEntry(keyspace);
      const view = policyView(policy);
      await print(view, stringify(view));
      // Standard output must remain a policy file.
      if (revision !== '' && !wantsJson()) message(`# revision ${revision}`);
    });
  return noun('policy', 'manage the number and placement of the replicas of a keyspace', [set, get, statusCommand()]);
}

export function rangeCommand(): Command {
  const withKeys = (name: string, description: string): ClientCommand<AdminClient> =>
    editCommand(name, description)
      .addOption(
        new Option('--prefix <prefix>', `a string, or a tuple such as '["tenant", "acme"]'`).conflicts([
          'start',
          'end',
        ]),
      )
      .option('--start <key>', 'the first key of the range')
      .option('--end <key>', 'the first key after the range');
  const set = withKeys('set', 'add a range to the policy, or replace the range with the same keys')
    .addOption(new Option('--rules <yaml>', "its rules, such as '{ voters: 5, on: { region: eu } }'").conflicts('file'))
    .option('--file <path>', 'YAML file with its rules')
    .run(async (admin, keyspace: string, flags: RangeFlags) => {
      if ((flags.rules ?? flags.file) === undefined)
        throw new CommandError(exitCodes.usage, 'the range needs rules: pass --rules or --file');
      const range = await readRange(flags);
      await runEdit(admin, keyspace, flags, (options) => admin.setKeyspaceRange(keyspace, range, options));
    });
  const remove = withKeys(
    'remove',
    'remove a range from the policy; its keys are kept, and get the enclosing rules',
  ).run(async (admin, keyspace: string, flags: RangeFlags) => {
    const range = await readRange(flags);
    await runEdit(admin, keyspace, flags, (options) => admin.removeKeyspaceRange(keyspace, range, options));
  });
  return noun('range', "change one range of a keyspace's policy, and keep the others", [set, remove]);
}

/** @throws CommandError with a line per problem */
export async function readPolicy(path: string): Promise<KeyspacePolicy> {
  const text = await readYaml(path);
  return parseText(path, ({ parsePolicy }) => parsePolicy(text));
}

async function readRange({ prefix, start, end, rules = '{}', file }: RangeFlags): Promise<PolicyRange> {
  const text = file === undefined ? rules : await readYaml(file);
  const keys = {
    ...(prefix !== undefined && { prefix }),
    ...(start !== undefined && { start }),
    ...(end !== undefined && { end }),
  };
  return parseText(file, ({ parseRange }) => parseRange(text, keys));
}

async function readYaml(path: string): Promise<string> {
  const { decodeYaml } = await import('../../../base/config/yaml_text.js');
  try {
    return decodeYaml(await readFile(path));
  } catch (error) {
    throw new CommandError(exitCodes.usage, `cannot read ${path}: ${(error as Error).message}`);
  }
}

/** Without a path, the text comes from flags, and has no lines to name. */
async function parseText<T>(path: string | undefined, parse: (parser: typeof PolicyText) => T): Promise<T> {
  // The YAML library is slow to load, and only the policy commands need it.
  const parser = await import('../placement_policy.js');
  try {
    return parse(parser);
  } catch (error) {
    if (!(error instanceof parser.PolicyError)) throw error;
    throw new CommandError(
      exitCodes.usage,
      path === undefined ? error.message.replace(/^line 1: /gm, '') : `${path}: ${error.message}`,
    );
  }
}
