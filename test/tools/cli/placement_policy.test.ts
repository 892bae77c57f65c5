import t from 'tap';
import { describeEdit } from '../../../src/tools/cli/commands/policy_command.js';
import { PolicyError, parsePolicy, parseRange, policyView } from '../../../src/tools/cli/placement_policy.js';
import { assertThrows } from '../../support/assertions.js';

t.test('a policy round-trips through parsing and display', async (t) => {
  const text = `
voters: 3
on: { disk: [ssd, nvme] }
spread: { over: zone, at_least: 3 }
leader: { zone: a }
learners:
  - count: 1
    on: { zone: c }
`;
  const policy = parsePolicy(text);
  t.strictSame(policy, {
    voters: 3,
    votersOn: [{ key: 'disk', values: ['ssd', 'nvme'] }],
    spread: 'zone',
    spreadOver: 3,
    leaderOn: [{ key: 'zone', values: ['a'] }],
    learners: [{ count: 1, on: [{ key: 'zone', values: ['c'] }] }],
  });
  t.strictSame(policyView(policy), {
    voters: 3,
    on: { disk: ['ssd', 'nvme'] },
    spread: { over: 'zone', at_least: 3 },
    leader: { zone: 'a' },
    learners: [{ count: 1, on: { zone: 'c' } }],
  });
});

t.test('lists of leader preferences, stores that never lead and nested labels round-trip', async (t) => {
  const written = {
    voters: 5,
    spread: { over: ['region', 'zone', 'host'], at_least: 3 },
    leader: [{ zone: 'a' }, { zone: ['b', 'c'], disk: 'ssd' }],
    never_lead: { zone: 'tie' },
  };
  const policy = parsePolicy(JSON.stringify(written));
  t.strictSame([policy.spread, policy.spreadWithin], ['region', { keys: ['zone', 'host'] }]);
  t.strictSame(policy.leaderOn, [{ key: 'zone', values: ['a'] }]);
  t.equal(policy.leaderFallbacks?.selectors.length, 1);
  t.strictSame(policy.neverLead, { selectors: [{ on: [{ key: 'zone', values: ['tie'] }] }] });
  t.strictSame(policyView(policy), written);
  t.strictSame(
    parsePolicy('{ voters: 3, spread: { over: [zone] }, leader: [{ zone: a }], never_lead: [] }'),
    parsePolicy('{ voters: 3, leader: { zone: a } }'),
    'a list of one needs no new cluster version',
  );
});

t.test('a problem names its line and its path', async (t) => {
  const problem = (text: string): string => {
    try {
      parsePolicy(text);
    } catch (error) {
      if (error instanceof PolicyError) return error.message;
      throw error;
    }
    return 'none';
  };
  t.match(problem('voters: 3\nleader:\n  zone: 7\n'), /^line 3: leader\.zone: /);
  t.match(problem('voters: 3\nleader:\n  - zone: a\n  - zone: 7\n'), /^line 4: leader\.1\.zone: .*in quotes/);
  t.match(problem('voters: 3\nleader: [a, b]\n'), /^line 2: leader\.0: .*such as \{ zone: a \}/);
  t.match(problem('voters: 3\nnever_lead: zone=tie\n'), /^line 2: never_lead: .*such as \{ zone: a \}/);
  t.match(problem('voters: 3\nspread: { over: [] }\n'), /^line 2: spread\.over: must name a label/);
  t.match(problem('voters: many\n'), /^line 1: voters: /);
  t.match(problem('ranges: [{ prefix: a/, voters: 5 }]\n'), /^line 1: voters: is required/);
  t.match(problem('voters: 3\nleaders: { zone: a }\n'), /^line 1: policy: .*leaders/);
  t.match(problem('voters: 3\nlearners:\n  - count: 0\n'), /^line 3: learners\.0\.count: /);
  t.match(problem('voters: [\n'), / at line \d+, column /);
  t.match(problem('voters: "3"\n'), /^line 1: voters: .*remove the quotes/);
  t.match(problem('voters: *three\n'), /^Unresolved alias/);
});

t.test('an edit without differences is called empty', async (t) => {
  const empty = { differences: [], changes: [] };
  t.strictSame(describeEdit({ ...empty, revision: 'r' }), ['nothing to change']);
});

t.test('a part of a tuple that YAML and the command line read differently is an error', async (t) => {
  const readKey = (field: string, key: string): unknown =>
    parsePolicy(`voters: 3\nranges:\n  - { ${field}: ${key} }`).ranges?.[0];
  for (const field of ['prefix', 'start', 'end']) {
    for (const part of ['7n', '-7n', '007', '-01', '00.5', '0x00ff', '0x']) {
      const message = new RegExp(`^line 3: ranges.0.${field}.1: is ambiguous: put it in quotes`);
      assertThrows(t, () => readKey(field, `[tenant, ${part}]`), { name: 'PolicyError', message }, part);
      t.strictSame(readKey(field, `[tenant, "${part}"]`), readKey(field, `'["tenant", "${part}"]'`));
    }
    for (const part of ['7', '0', '-7', '0.5', '1e3', 'true'])
      t.strictSame(readKey(field, `[tenant, ${part}]`), readKey(field, `'["tenant", ${part}]'`), part);
    for (const part of ['7north', 'n', '007a', 'Infinity'])
      t.strictSame(readKey(field, `[tenant, ${part}]`), readKey(field, `'["tenant", "${part}"]'`), part);
  }
  t.strictSame(readKey('prefix', '[!!str 007]'), readKey('prefix', '["007"]'), 'a tag decides');
  assertThrows(t, () => parseRange('{ on: { id: &id 7n }, prefix: [*id] }', {}), { message: /prefix.0: is ambiguous/ });
  t.strictSame(parseRange('on: { prefix: [7n] }', { prefix: 'a' }).votersOn, [{ key: 'prefix', values: ['7n'] }]);
  t.ok(parseRange('prefix: [7n]', { prefix: 'a' }).prefix, 'a flag replaces the key');
});
