import t from 'tap';
import { describeBuild, fillPage, measuredBuild, type Result, updatePage } from '../../bench/support/page.js';
import { packageVersion } from '../../src/base/package_root.js';
import { assertMatch, assertThrows } from '../support/assertions.js';

const put: Result = {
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
      `${measuredBuild} was measured on 2026-01-02, on a machine. etcd 3 200`,
    ],
    ['`{{command; put}}`', '`npm run bench -- put`'],
    ['{{median; put; skerry,\n1; rate}}', '200'],
    ['{{put; skerry, 1; rate}}', '200 (100 to 300)'],
    ['{{ratio; put; skerry, 1; etcd*, 1; rate}}', '2.5 (2 to 3)'],
  ] as const) {
    t.equal(fill(template), expected);
  }
});

t.test('shows a missing result as "not run"', async (t) => {
  for (const fields of [
    'none; skerry, 1; rate',
    'put; none*, 1; rate',
    'put; skerry, 1; none',
    'put; odd; rate',
    'ratio; put; skerry, 1; none; rate',
    'median; put; none; rate',
    'command; none',
  ]) {
    t.equal(fill(`{{${fields}}}`), 'not run', fields);
  }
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

t.test('a partial report keeps the other sections, and states its own conditions', (t) => {
  const template = '{{conditions}}\n## A\n{{a; group; rate}}\n## B\n{{b; group; rate}} {{c; group; rate}}\n';
  const page = 'Old machine.\n## A\n1\n## B\n2 3\n';
  const run = { machine: 'new', commit: 'abc', date: '2027-01-05', command: '', groups: { group: [{ rate: 7 }] } };
  const update = (...names: string[]) => updatePage(page, template, new Map(names.map((name) => [name, run])));
  t.equal(update(), page);
  assertMatch(t, update('a'), /^Old machine\.\n## A\n\nFor this section, .* on new\.\n7\n## B\n2 3\n$/);
  assertMatch(t, update('a', 'b', 'c'), /^Skerry .* on new\.\n## A\n7\n## B\n7 7\n$/);
  assertThrows(t, () => update('b'), { message: /--measure c$/ });
  t.end();
});

t.test('does not credit a release with the results of later changes', async (t) => {
  t.equal(describeBuild('# Changelog\n\n## 1.0.0\n'), `Skerry ${packageVersion}`);
  t.equal(describeBuild('## Unreleased\n\n## 1.0.0\n'), `Skerry ${packageVersion} with unreleased changes`);
});
