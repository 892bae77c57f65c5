import t from 'tap';
import { describeBuild, fillPage, measuredBuild, type Result } from '../../bench/support/page.js';
import { packageVersion } from '../../src/base/package_root.js';
import { assertThrows } from '../support/assertions.js';

const put: Result = {
  version: packageVersion,
  machine: 'a machine',
  commit: 'abc',
  date: '2026-01-02T03:04:05Z',
  command: 'npm run bench -- put',
  groups: {
    'skerry, 1': [{ rate: 100 }, { rate: 300 }],
    'etcd 3, 1': [{ rate: 50 }, { rate: 100 }],
    odd: [{ rate: null }],
  },
};

const fill = (template: string, other: Partial<Result> = {}): string =>
  fillPage(
    template,
    new Map([
      ['put', put],
      ['get', { ...put, ...other }],
    ]),
  );

t.test('fills in figures, ratios and run metadata', async (t) => {
  for (const [template, expected] of [
    [
      '{{conditions}} {{etcd}} {{median; put; skerry, 1; rate}}',
      `measured with ${measuredBuild} on a machine. etcd 3 200`,
    ],
    ['`{{command; put}}`', '`npm run bench -- put`'],
    ['{{median; put; skerry,\n1; rate}}', '200'],
    ['{{put; skerry, 1; rate}}', '200 (100 to 300)'],
    ['{{ratio; put; skerry, 1; etcd*, 1; rate}}', '2.5 (2 to 3)'],
  ] as const) {
    t.equal(fill(template), expected);
  }
});

t.test('rejects a page that would lack a figure', async (t) => {
  for (const fields of [
    'put; none*, 1; rate',
    'put; skerry, 1; none',
    'put; odd; rate',
    'ratio; put; skerry, 1; none; rate',
    'median; put; none; rate',
    'Valkey',
  ]) {
    assertThrows(t, () => fill(`{{${fields}}}`), { message: `the results have no figure for {{${fields}}}` });
  }
});

t.test('names the runs that are missing or of another version', async (t) => {
  const template = '{{none; skerry, 1; rate}} {{command; put}} {{command; get}}';
  assertThrows(t, () => fill(template), { message: /--measure none$/ });
  assertThrows(t, () => fill(template, { version: '0.0.1' }), { message: /--measure none,get$/ });
});

t.test('rejects results from different commits or machines within a section', async (t) => {
  const both = '{{conditions}} {{command; put}} {{command; get}}';
  t.throws(() => fill(both, { commit: 'def' }), /more than one commit: abc; def/);
  t.throws(() => fill(both, { machine: 'another' }), /more than one machine/);
});

t.test('sections may come from different commits, but not from different machines', async (t) => {
  const sections = '## puts\n{{median; put; skerry, 1; rate}}\n## gets\n{{median; get; etcd*; rate}}\n';
  t.equal(fill(sections, { commit: 'def' }), '## puts\n200\n## gets\n75\n');
  t.throws(() => fill(`{{conditions}}\n${sections}`, { machine: 'another' }), /more than one machine/);
});

t.test('does not credit a release with the results of later changes', async (t) => {
  t.equal(describeBuild('# Changelog\n\n## 1.0.0\n'), `Skerry ${packageVersion}`);
  t.equal(describeBuild('## Unreleased\n\n## 1.0.0\n'), `Skerry ${packageVersion} with unreleased changes`);
});
