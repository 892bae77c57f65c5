import t from 'tap';
import { ConfigError, resolveConfig } from '../../src/base/config/config_schema.js';
import { loadConfig } from '../../src/base/config/load_config.js';
import { Schedules, windowProblem } from '../../placement/clock/schedules.js';
import { placementConfigProblems, placementConfigSchema } from '../../placement/placement_config.js';
import type { PlacementConfig } from '../../placement/placement_config.js';
import { transportClusterId } from '../../placement/placement_server.js';

function load(flags: Record<string, unknown>, environment: Record<string, string> = {}): PlacementConfig {
  return loadConfig({ schema: placementConfigSchema, environmentPrefix: 'SKERRY_PLACEMENT_', environment, flags });
}

const base = { memberId: '1', members: '1=h1:4000', dataDir: '/d', insecure: true };

function problemOf(flags: Record<string, unknown>): string {
  try {
    return placementConfigProblems(load({ ...base, ...flags })).join('\n');
  } catch (error) {
    if (error instanceof ConfigError) return error.problems.join('\n');
    throw error;
  }
}

t.test('members can be given by flag, environment variable, list or map', async (t) => {
  const expected = [
    { memberId: 1, address: 'h1:4000' },
    { memberId: 2, address: 'h2:4000' },
    { memberId: 3, address: 'h3:4000' },
  ];
  const text = '1=h1:4000,2=h2:4000,3=h3:4000';
  t.strictSame(load({ ...base, members: text }).members, expected);
  t.strictSame(load({ memberId: '1', dataDir: '/d' }, { SKERRY_PLACEMENT_MEMBERS: text }).members, expected);
  const parse = (members: unknown): unknown =>
    placementConfigSchema.parse({ memberId: 1, dataDir: '/d', members }).members;
  const listed = expected.map(({ memberId, address }) => ({ id: memberId, address }));
  t.strictSame(parse(listed), expected);
  t.strictSame(parse({ 1: 'h1:4000', 2: 'h2:4000', 3: 'h3:4000' }), expected);
});

t.test('rejects invalid settings and names them', async (t) => {
  t.equal(problemOf({}), '');
  t.match(
    problemOf({ insecure: false }),
    /address: h1:4000 can be reached from other machines, but TLS is not configured/,
  );
  t.match(problemOf({ memberId: '2' }), /member_id: 2 is not one of the members \(1\)/);
  t.match(problemOf({ members: '1=a:1,2=b:2' }), /1, 3 or 5 members, not 2/);
  t.match(problemOf({ members: '1=a:1,2=b:0,3=c:3' }), /member 2 needs a fixed port/);
  t.match(problemOf({ members: '1=a:1,1=b:2,3=c:3' }), /two members have the same id/);
  t.match(problemOf({ members: 'h1:4000' }), /id=host:port/);
  t.match(problemOf({ members: '1=h1' }), /is not host:port/);
  t.match(problemOf({ members: '1=0.0.0.0:4000' }), /member 1: 0.0.0.0:4000 is a wildcard address/);
  t.match(problemOf({ join: 'h1:4000', address: '[::]:4000' }), /address: .* is a wildcard address/);
  t.match(problemOf({ storeDownMs: '5', storeDisconnectMs: '10' }), /store_down_ms/);
  t.match(problemOf({ balanceWindows: '61 * * * * for 10' }), /its minute is "61"/);
  t.match(problemOf({ balanceWindows: 'midnight for 10' }), /five fields/);
  t.match(problemOf({ balanceWindows: '0 2 * * *' }), /five fields|must last 1 to 1440 minutes/);
  t.match(problemOf({ scrubSchedule: 'nightly' }), /scrub\.schedule.*five fields/);
  t.match(problemOf({ scrubSchedule: '0 25 * * *' }), /its hour is "25"/);
  t.equal(problemOf({ scrubSchedule: '' }), '', 'off');
  t.match(problemOf({ scrubBytesPerSecond: '1000' }), /scrub\.bytes_per_second/);
  t.match(problemOf({ raftElectionTicks: '4' }), /raft\.election_ticks/);
  t.match(problemOf({ limitsMovesPerStore: '0' }), /limits\.moves_per_store/);
});

t.test('a balance window opens at each match and lasts for its duration', async (t) => {
  const windows = new Schedules([{ start: '30 2 * * *', minutes: 90 }], '');
  const at = (hour: number, minute: number): boolean =>
    windows.isBalanceOpen(new Date(2024, 4, 6, hour, minute, 20).getTime());
  t.strictSame([at(2, 29), at(2, 30), at(3, 59), at(4, 0), at(14, 30)], [false, true, true, false, false]);
});

t.test('without windows, balancing is always allowed', async (t) => {
  t.ok(new Schedules([], '').isBalanceOpen(0));
});

t.test('a window over midnight is open on both days', async (t) => {
  const windows = new Schedules([{ start: '0 23 * * *', minutes: 120 }], '');
  t.ok(windows.isBalanceOpen(new Date(2024, 4, 6, 23, 30).getTime()));
  t.ok(windows.isBalanceOpen(new Date(2024, 4, 7, 0, 59).getTime()));
  t.notOk(windows.isBalanceOpen(new Date(2024, 4, 7, 1, 0).getTime()));
});

t.test('windows are checked when they are configured', async (t) => {
  t.equal(windowProblem({ start: '0 2 * * 1-5', minutes: 60 }), null);
  t.match(windowProblem({ start: '* * * * * *', minutes: 60 }), /five fields/);
  t.match(windowProblem({ start: '0 2 * * *', minutes: 1_441 }), /1 to 1440/);
  t.match(windowProblem({ start: '0 2 * * *', minutes: NaN }), /1 to 1440/);
});

t.test('the transport id depends on the members but not on their order', async (t) => {
  const one = { memberId: 1, address: 'a:1' };
  const two = { memberId: 2, address: 'b:1' };
  t.equal(transportClusterId([one, two]), transportClusterId([two, one]));
  t.not(transportClusterId([one, two]), transportClusterId([one, { ...two, address: 'b:2' }]));
  t.ok(Number.isSafeInteger(transportClusterId([one])));
});

t.test('times and sizes may have units', async (t) => {
  const values = new Map<string, unknown>([
    ['data_dir', '10m'],
    ['store_down_ms', '10m'],
    ['shards.split_bytes', '1GiB'],
  ]);
  const { dataDir, storeDownMs, shards } = resolveConfig(placementConfigSchema, [{ values, describe: () => 'a file' }]);
  t.strictSame([dataDir, storeDownMs, shards.splitBytes], ['10m', 600_000, 2 ** 30]);
});

t.test('open_access is refused with TLS, which implies access control', async (t) => {
  const config = load(base);
  const check = (cert?: string): string =>
    placementConfigProblems({ ...config, openAccess: true, tls: { ...config.tls, cert } }).join();
  t.match(check('placement.pem'), /open_access: TLS implies access control/);
  t.equal(check(), '');
});
