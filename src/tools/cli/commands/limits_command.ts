import { type Command, InvalidArgumentError } from 'commander';
import { parseSize } from '../../../base/size_text.js';
import type { KeyspaceLimitsStatus } from '../../../gen/skerry/v1/admin.js';
import { adminCommand, noun } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { type Column, printOne } from '../output.js';
import { formatSize } from '../../../base/format_size.js';

const rateMax = 2 ** 32 - 1;

/** Parses a size such as `500MiB`, `10GB` or `4096`. `none` gives 0, which removes a limit. */
export function parseQuota(text: string): number {
  if (text === 'none') return 0;
  const bytes = parseSize(text);
  if (bytes !== null && bytes > 0) return bytes;
  throw new InvalidArgumentError('It must be a size above 0, such as 500MiB or 10GB, or `none` to remove the quota.');
}

function parseRate(text: string): number {
  if (text === 'none') return 0;
  const rate = Number(/^(\d+)(?:\/s)?$/.exec(text)?.[1]);
  if (rate >= 1 && rate <= rateMax) return rate;
  throw new InvalidArgumentError(`It must be a whole number from 1 to ${rateMax}, or \`none\` to remove the limit.`);
}

type LimitsView = KeyspaceLimitsStatus & { readonly keyspace: string };

function describeUse({ storageBytes, usedBytes }: LimitsView): string {
  const share = storageBytes === 0 ? '' : ` (${Math.floor((100 * usedBytes) / storageBytes)}%)`;
  return `${formatSize(usedBytes)}${share}`;
}

function describeRequests({ requestsPerSecond, admittedPerSecond, throttledPerSecond }: LimitsView): string {
  if (requestsPerSecond === 0) return '-';
  return `${Math.round(admittedPerSecond)}/s admitted, ${Math.round(throttledPerSecond)}/s throttled`;
}

const columns: readonly Column<LimitsView>[] = [
  { title: 'KEYSPACE', value: (l) => l.keyspace },
  { title: 'STORAGE QUOTA', value: (l) => (l.storageBytes === 0 ? 'none' : formatSize(l.storageBytes)) },
  { title: 'STORAGE USED', value: describeUse },
  { title: 'RATE LIMIT', value: (l) => (l.requestsPerSecond === 0 ? 'none' : `${l.requestsPerSecond}/s`) },
  { title: 'REQUESTS', value: describeRequests },
];

export function limitsCommand(): Command {
  const set = adminCommand('set')
    .description('set the storage quota or the request rate limit of a keyspace; an omitted limit is kept')
    .argument('<keyspace>')
    .option('--storage <size>', 'the size of its entries without replicas, such as 10GiB, or none', parseQuota)
    .option('--rate <count>', 'requests per second over all clients, or none', parseRate)
    .run(async (admin, keyspace: string, { storage, rate }: { storage?: number; rate?: number }) => {
      if (storage === undefined && rate === undefined) {
        throw new CommandError(exitCodes.usage, 'specify --storage, --rate or both');
      }
      const status = await admin.setKeyspaceLimits(keyspace, { storageBytes: storage, requestsPerSecond: rate });
      await printOne({ keyspace, ...status }, columns);
    });
  const show = adminCommand('show')
    .description('show the limits of a keyspace and how much of them it uses')
    .argument('<keyspace>')
    .run(async (admin, keyspace: string) =>
      printOne({ keyspace, ...(await admin.getKeyspaceLimits(keyspace)) }, columns),
    );
  return noun('limits', 'manage the storage quota and the request rate limit of a keyspace', [set, show]);
}
