import { readFileSync } from 'node:fs';
import t from 'tap';
import { toClusterStatus, toShardInfo, toShardVerification } from '../../../src/client/admin/results.js';
import { parseKey } from '../../../src/model/text_form/keys.js';
import { textToBytes, bytesToJson, entryToJson } from '../../../src/tools/cli/byte_text.js';
import { parseQuota } from '../../../src/tools/cli/commands/limits_command.js';
import { clusterView, describeHealth } from '../../../src/tools/cli/commands/cluster_command.js';
import { eventColumns, eventView } from '../../../src/tools/cli/commands/events_command.js';
import { CommandError, errorJson, chooseExitCode, exitCodes } from '../../../src/tools/cli/command_errors.js';
import { table } from '../../../src/tools/cli/output.js';
import { formatSize } from '../../../src/base/format_size.js';
import { rangeText, shardView } from '../../../src/tools/cli/commands/shard_view.js';
import { SkerryError } from '../../../src/client/index.js';
import { verifyColumns, verifyView } from '../../../src/tools/cli/commands/shard_verify.js';
import { packageRoot } from '../../../src/base/package_root.js';
import {
  ClusterEvent,
  GetClusterStatusResponse,
  ReplicaCheckState,
  ShardStatus,
  VerifyOutcome,
} from '../../../src/gen/skerry/v1/admin.js';
import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { toEnumName } from '../../../src/model/enum_names.js';
import { assertMatch, assertThrows } from '../../support/assertions.js';

t.test('a range is shown as slots, keys or bytes, as appropriate', async (t) => {
  const text = (partitioning: string, start: Buffer, end: Buffer): string =>
    rangeText({ partitioning, startKey: start.toString('hex'), endKey: end.toString('hex') });
  const none = Buffer.alloc(0);
  const token = (slot: number): Buffer => Buffer.from([(slot * 4) >> 8, (slot * 4) & 255]);
  t.equal(text('hash', none, none), 'slots 0-16383');
  t.equal(text('hash', token(1024), token(2048)), 'slots 1024-2047');
  t.equal(text('hash', token(1024), Buffer.from([1, 2, 3])), '0x1000 to 0x010203');
  t.equal(text('range', none, Buffer.from('m')), 'start to m');
  t.equal(text('range', Buffer.from([0]), none), 'text("\\u0000") to end');
});

t.test('cluster health is healthy ("sound"), unhealthy ("unsound") or not known yet', async (t) => {
  const healthOf = (status: Partial<GetClusterStatusResponse>): string =>
    clusterView(toClusterStatus({ ...GetClusterStatusResponse.create({ clusterVersion: {} }), ...status })).health;
  t.equal(healthOf({}), 'sound');
  t.equal(healthOf({ findings: ['store 1 has a full disk'] }), 'unsound');
  t.strictSame([describeHealth('sound', true), describeHealth('sound', false)], ['healthy', 'sound']);
  t.equal(healthOf({ storesUnheard: true }), 'not known yet');
  t.equal(healthOf({ storesUnheard: true, findings: ['4 shards have no leader'] }), 'not known yet');
});

t.test('each problem of a cluster comes with its command, if it has one', async (t) => {
  const status = {
    ...GetClusterStatusResponse.create({ clusterVersion: {} }),
    findings: ['store 1 has a full disk', 'another'],
  };
  t.strictSame(clusterView(toClusterStatus({ ...status, cures: ['skerry store list'] })).findings, [
    { problem: 'store 1 has a full disk', command: 'skerry store list' },
    { problem: 'another', command: '' },
  ]);
});

t.test('a shard is shown with what is known of each replica', async (t) => {
  const view = shardView(
    toShardInfo(
      ShardStatus.fromPartial({
        keyspace: 'default',
        route: {
          shard: {
            shardId: 7,
            epoch: { confVer: 3, version: 2 },
            replicas: [
              { replicaId: 71, storeId: 1, role: ReplicaRole.VOTER },
              { replicaId: 72, storeId: 2, role: ReplicaRole.INCOMING_VOTER },
            ],
          },
          leaderStoreId: 1,
        },
        progress: [{ replicaId: 72, pending: true }],
      }),
    ),
  );
  assertMatch(t, view, {
    shardId: 7,
    leaderStoreId: 1,
    epoch: { confVer: 3, version: 2 },
    replicas: [
      { storeId: 1, role: 'voter', pending: false },
      { storeId: 2, role: 'incoming-voter', pending: true },
    ],
    operator: null,
  });
  assertMatch(t, shardView(toShardInfo(ShardStatus.fromPartial({ route: { shard: {} } }))), {
    shardId: 0,
    replicas: [],
  });
});

t.test('a consistency check lists every replica that does not agree', async (t) => {
  const { ODD, AGREES, UNCHECKED } = ReplicaCheckState;
  const view = verifyView(
    toShardVerification({
      error: undefined,
      shardId: 4,
      outcome: VerifyOutcome.INCONSISTENT,
      index: 99,
      replicas: [
        { replicaId: 41, storeId: 1, state: AGREES, reason: '', checksum: 0xabc, rows: 5, bytes: 50 },
        { replicaId: 42, storeId: 2, state: ODD, reason: '', checksum: 1, rows: 4, bytes: 40 },
        { replicaId: 43, storeId: 3, state: UNCHECKED, reason: 'its store is away', checksum: 0, rows: 0, bytes: 0 },
      ],
    }),
  );
  assertMatch(t, view, {
    outcome: 'inconsistent',
    replicas: [{ checksum: '00000abc' }, { state: 'odd' }, { checksum: '' }],
  });
  t.strictSame(
    verifyColumns.map((column) => column.value(view)),
    [4, 'INCONSISTENT', 99, '2/3', 5, '42 on store 2: odd; 43 on store 3: unchecked, its store is away'],
  );
});

t.test('sizes and unknown enum values are readable', async (t) => {
  t.equal(formatSize(512), '512 B');
  t.equal(formatSize(1536), '1.5 KiB');
  t.equal(formatSize(3 * 1024 ** 4), '3.0 TiB');
  t.equal(toEnumName(ReplicaRole, 99), 'unknown');
});

t.test('columns line up', async (t) => {
  const rows = [
    { a: 'x', b: 1 },
    { a: 'longer', b: 22 },
  ];
  const text = table(rows, [
    { title: 'A', value: (r) => r.a },
    { title: 'B', value: (r) => r.b },
  ]);
  t.equal(text, 'A       B\nx       1\nlonger  22\n');
});

t.test('an exported record is text if both key and value are, and base64 otherwise', async (t) => {
  const plain = { key: Buffer.from('k'), value: Buffer.from('v'), tag: 0, expiresAtMs: 0, revision: 255 };
  t.strictSame(entryToJson(plain), { key: 'k', value: 'v', revision: '000000000000000000ff' });
  assertMatch(t, entryToJson({ ...plain, key: Buffer.from([255]) }), {
    key: '/w==',
    value: 'dg==',
    encoding: 'base64',
  });
  const tuple = { ...plain, key: Buffer.from(parseKey('["user", 7]')), value: Buffer.from('{"a":1}'), tag: 1 };
  assertMatch(t, entryToJson(tuple), { encoding: 'base64', keyText: '["user", 7]', valueText: /\{"a":1\}/ });
  t.notOk('keyText' in entryToJson(tuple, true));
  t.notOk('valueText' in entryToJson({ ...tuple, value: Buffer.from([255]), tag: 0 }));
});

t.test('every kind of failure has its exit code', async (t) => {
  t.equal(chooseExitCode(new SkerryError('UNDETERMINED', '')), exitCodes.undetermined);
  t.equal(chooseExitCode(new SkerryError('SHARD_NOT_FOUND', '')), exitCodes.notFound);
  t.equal(chooseExitCode(new SkerryError('ALREADY_EXISTS', '')), exitCodes.conflict);
  t.equal(chooseExitCode(new CommandError(42, '')), 42);
  t.equal(chooseExitCode(new Error('')), exitCodes.failure);
});

t.test('text that is invalid in its encoding is rejected, not partly decoded', async (t) => {
  t.strictSame(textToBytes('YWI=', 'base64'), Buffer.from('ab'));
  t.strictSame(textToBytes('YWI', 'base64'), Buffer.from('ab'), 'padding may be left out');
  t.strictSame(textToBytes('00fF', 'hex'), Buffer.from([0, 255]));
  for (const [text, encoding] of [
    ['not base64 !!', 'base64'],
    ['YWI=YWI=', 'base64'],
    ['zz', 'hex'],
    ['abc', 'hex'],
    ['\ud800', 'utf8'],
  ] as const) {
    assertThrows(t, () => textToBytes(text, encoding), { name: 'CommandError', exitCode: exitCodes.usage }, text);
  }
});

t.test('keys and values in JSON are text or marked as base64, and are unambiguous', async (t) => {
  t.strictSame(bytesToJson({ key: Buffer.from('k'), value: Buffer.from([0]) }), { key: 'k', value: '\u0000' });
  t.strictSame(bytesToJson({ key: Buffer.from('k'), value: Buffer.from('\\x00') }), { key: 'k', value: '\\x00' });
  const bytes = bytesToJson({ key: Buffer.from('k'), value: Buffer.from([255]) });
  t.strictSame(bytes, { key: 'aw==', value: '/w==', encoding: 'base64' });
  t.strictSame(bytesToJson({ value: Buffer.from('v') }, true), { value: 'dg==', encoding: 'base64' });
});

t.test('every JSON error has a code, whether or not it is a SkerryError', async (t) => {
  const busy = new SkerryError('SERVER_BUSY', 'later');
  t.strictSame(errorJson(busy), { error: { code: 'SERVER_BUSY', message: 'later', exitCode: exitCodes.unavailable } });
  const missing = new CommandError(exitCodes.notFound, 'no value');
  t.strictSame(errorJson(missing), { error: { code: 'NOT_FOUND', message: 'no value', exitCode: exitCodes.notFound } });
});

t.test('the documented exit codes match the code', async (t) => {
  const page = readFileSync(`${packageRoot}/docs/command_line.md`, 'utf8');
  const documented = [...page.matchAll(/^\| (\d+) +\| ([a-z ]+?) +\|/gm)].map(([, code, name]) => [name, Number(code)]);
  const words = (name: string): string => name.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
  t.strictSame(
    documented,
    Object.entries(exitCodes).map(([name, code]) => [words(name), code]),
  );
});

t.test('a quota is a size with an optional unit, or none', async (t) => {
  const sizes = ['4096', '10GB', '10G', '1.5 KiB', '2gi', 'none'];
  t.strictSame(sizes.map(parseQuota), [4_096, 1e10, 1e10, 1_536, 2 ** 31, 0]);
  for (const text of ['0', '-1', '', 'GB', '10 apples', '1,5GB', '9999PB']) t.throws(() => parseQuota(text), /such as/);
});

t.test('the table of events keeps the text in its third column, and names the user after it', async (t) => {
  const events = [{ user: 'root' }, {}].map((by) => ClusterEvent.create({ kind: 'store', text: 'it changed', ...by }));
  t.strictSame(table(events.map(eventView), eventColumns).split('\n'), [
    'TIME                  KIND   EVENT',
    '1970-01-01T00:00:00Z  store  it changed (requested by root)',
    '1970-01-01T00:00:00Z  store  it changed',
    '',
  ]);
});
