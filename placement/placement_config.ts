import { z } from 'zod';
import { pathSetting } from '../src/base/config/path_setting.js';
import { must } from '../src/base/assert.js';
import { securityProblems, serverSettings } from '../src/server/tls_settings.js';
import { engineSelectionSchema } from '../src/storage/open_engine.js';
import { isWildcard, parseHostPort, wildcardProblem } from '../src/net/transport/port/host_port.js';
import { cronProblem } from './clock/cron.js';
import { scrubBytesPerSecondDefault } from './limits.js';
import { scrubBytesPerSecondMin } from '../src/base/limits.js';
import { type BalanceWindow, windowProblem } from './clock/schedules.js';
import type { MemberAddress } from '../src/gen/skerry/v1/members.js';
import { findSizeProblems, moveLimits, shardSizes } from './planning/planning_settings.js';

/**
 * Configuration of a placement server; src/base/config/config_schema.ts says how keys are spelled. Members
 * may be a map (`1: host:port`), a list of `{ id, address }`, or a list of `id=host:port`.
 */
const memberEntry = z.union([z.string(), z.object({ id: z.int(), address: z.string() })]);
const members = z
  .union([z.array(memberEntry), z.record(z.string(), z.string())])
  .transform((provided): MemberAddress[] => (Array.isArray(provided) ? provided.map(parseMember) : parseMap(provided)))
  .superRefine(refineWith(memberProblems));

const windowEntry = z.union([z.string(), z.object({ start: z.string(), minutes: z.number() })]);
const windows = z
  .array(windowEntry)
  .transform((provided): BalanceWindow[] => provided.map(parseWindow))
  .superRefine(refineWith((list) => list.map(windowProblem)));

const milliseconds = z.int().min(1);

export const placementConfigSchema = z.object({
  memberId: z
    .int()
    .min(0)
    .default(0)
    .describe('id of this member in the member list; leave it at 0 when joining, because the group assigns the id'),
  members: members.default([]).describe('initial members of the placement group, each as id=host:port'),
  join: z
    .array(z.string())
    .default([])
    .describe('host:port of members of a running group to join; requires a listen address and an empty data directory'),
  address: z
    .string()
    .default('')
    .describe('host:port to listen on; defaults to the address of this member in the member list'),
  dataDir: pathSetting.min(1).describe('directory in which the member keeps its data'),
  metricsAddress: z
    .string()
    .default('127.0.0.1:0')
    .describe('host:port of the /metrics endpoint; port 0 selects a free port, and an empty value disables it'),
  dashboardAddress: z
    .string()
    .default('127.0.0.1:0')
    .describe('host:port of the web dashboard; port 0 selects a free port, and an empty value disables it'),
  clusterName: z
    .string()
    .default('')
    .describe('name of the cluster in the dashboard, which otherwise shows its id; set it on all members'),
  openAccess: z
    .boolean()
    .default(false)
    .describe(
      'without TLS, disable access control, like skerry access open; use it when no administrator has a valid token',
    ),
  auditLog: pathSetting
    .default('')
    .describe('file for the audit log, or stderr for standard error; an empty value disables the audit log'),
  ...serverSettings,
  storeDisconnectMs: milliseconds
    .default(10_000)
    .describe('time without a report after which a store is considered disconnected, in milliseconds'),
  storeDownMs: milliseconds
    .default(30 * 60_000)
    .describe('time without a report after which the replicas of a store are rebuilt elsewhere, in milliseconds'),
  balance: z.boolean().default(true).describe('balance replicas and leaders across the stores'),
  balanceWindows: windows
    .default([])
    .describe('time windows for balancing, each as "CRON for MINUTES"; an empty list allows balancing at any time'),
  patrolIntervalMs: milliseconds
    .default(250)
    .describe('interval between checks of shards and operators, in milliseconds'),
  scheduleIntervalMs: milliseconds.default(500).describe('interval between balancing rounds, in milliseconds'),
  engine: engineSelectionSchema.prefault({}),
  limits: moveLimits.prefault({}),
  shards: shardSizes.prefault({}),
  scrub: z
    .object({
      schedule: z
        .string()
        .default('0 3 * * *')
        .superRefine(refineWith((text) => [text.trim() === '' ? null : cronProblem(text)]))
        .describe('cron schedule for comparing the replicas of all shards; an empty value disables scheduled scrubs'),
      bytesPerSecond: z
        .int()
        .min(scrubBytesPerSecondMin)
        .default(scrubBytesPerSecondDefault)
        .describe('maximum rate at which a store reads data to compare replicas, in bytes per second'),
    })
    .prefault({}),
  raft: z
    .object({
      tickMs: milliseconds
        .default(100)
        .describe('length of a Raft tick, in milliseconds; must be the same on all members'),
      electionTicks: z
        .int()
        .min(5)
        .default(10)
        .describe('minimum election timeout, in ticks; must be the same on all members'),
      leases: z
        .boolean()
        .optional()
        .describe(
          'serve reads under a leader lease, which saves a round trip but trusts the clocks and slows failover; ' +
            'defaults to false',
        ),
    })
    .prefault({}),
});

export type PlacementConfig = z.output<typeof placementConfigSchema>;

/** Builds a zod refinement that adds an issue for each non-null problem of a value. */
function refineWith<T>(
  findProblems: (value: T) => readonly (string | null)[],
): (value: T, ctx: z.RefinementCtx) => void {
  return (value, ctx) => {
    for (const message of findProblems(value)) if (message !== null) ctx.addIssue({ code: 'custom', message });
  };
}

/** These sizes tolerate 0, 1 and 2 failed members. An even size adds cost but no fault tolerance. */
const groupSizes = [1, 3, 5];

/** Checks the relations between keys that the schema cannot express, and returns the violations. */
export function placementConfigProblems(config: PlacementConfig): string[] {
  const { metricsAddress, dashboardAddress } = config;
  const listening = {
    address: listenAddress(config),
    metrics_address: metricsAddress,
    dashboard_address: dashboardAddress,
  };
  const problems = securityProblems(config, Object.fromEntries(Object.entries(listening).filter(([, a]) => a !== '')));
  if (config.openAccess && config.tls.cert !== undefined)
    problems.push(
      "open_access: TLS implies access control; to repair the users, run skerry with a server's certificate",
    );
  if (config.join.length > 0) return [...problems, ...joinProblems(config)];
  if (config.members.length === 0)
    problems.push('members: list the initial members, or set join to the address of a running member');
  else if (!config.members.some((m) => m.memberId === config.memberId)) {
    const ids = config.members.map((m) => m.memberId).join(', ');
    problems.push(`member_id: ${config.memberId} is not one of the members (${ids})`);
  }
  if (config.storeDownMs < config.storeDisconnectMs) {
    problems.push('store_down_ms: must not be below store_disconnect_ms');
  }
  problems.push(...findSizeProblems(config.shards));
  if (config.members.length > 1) {
    for (const { memberId: id, address } of config.members) {
      if (address.endsWith(':0'))
        problems.push(`members: member ${id} needs a fixed port so that other servers can connect to it`);
    }
  }
  return problems;
}

/** Returns the host:port to listen on, or an empty string if the configuration is incomplete. */
export function listenAddress({ address, memberId, members }: PlacementConfig): string {
  return address !== '' ? address : (members.find((m) => m.memberId === memberId)?.address ?? '');
}

/** Returns the host:port at which others reach this member. The configuration must be valid. */
export function ownAddress(config: PlacementConfig): string {
  if (config.join.length > 0) return config.address;
  return must(
    config.members.find((m) => m.memberId === config.memberId),
    'this member',
  ).address;
}

function joinProblems(config: PlacementConfig): string[] {
  const problems: string[] = [];
  for (const address of config.join) {
    if (!parseHostPort(address)?.port) problems.push(`join: "${address}" is not host:port`);
  }
  if (!parseHostPort(config.address)?.port) {
    problems.push('address: a joining member needs the host:port under which it was added');
  }
  if (isWildcard(config.address)) problems.push(`address: ${wildcardProblem(config.address)}`);
  if (config.members.length > 0)
    problems.push('members: omit this setting, because a joining member gets the list from the others');
  return problems;
}

function parseMember(provided: z.output<typeof memberEntry>): MemberAddress {
  if (typeof provided !== 'string') return { memberId: provided.id, address: provided.address };
  const at = provided.indexOf('=');
  return { memberId: at === -1 ? NaN : Number(provided.slice(0, at)), address: provided.slice(at + 1) };
}

function parseMap(provided: Readonly<Record<string, string>>): MemberAddress[] {
  return Object.entries(provided).map(([id, address]) => ({ memberId: Number(id), address }));
}

function memberProblems(list: readonly MemberAddress[]): string[] {
  const problems: string[] = [];
  if (!groupSizes.includes(list.length)) problems.push(`a placement group has 1, 3 or 5 members, not ${list.length}`);
  for (const { memberId: id, address } of list) {
    if (!Number.isInteger(id) || id < 1)
      problems.push(`a member must have the form id=host:port with an id of at least 1, not "${address}"`);
    else if (parseHostPort(address) === null) problems.push(`member ${id}: "${address}" is not host:port`);
    else if (isWildcard(address)) problems.push(`member ${id}: ${wildcardProblem(address)}`);
  }
  if (new Set(list.map((m) => m.memberId)).size !== list.length) problems.push('two members have the same id');
  return problems;
}

function parseWindow(provided: z.output<typeof windowEntry>): BalanceWindow {
  if (typeof provided !== 'string') return provided;
  const match = /^(.*?)\s+for\s+(\d+)$/.exec(provided.trim());
  return { start: match?.[1] ?? provided, minutes: Number(match?.[2] ?? NaN) };
}
