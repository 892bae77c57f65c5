import t from 'tap';
import { describeBuild, fillPage, measuredBuild, type Result, updatePage } from '../../bench/support/page.js';
import { packageVersion } from '../../src/base/package_root.js';
import { assertThrows } from '../support/assertions.js';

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

t.test('a partial report keeps the other sections, which name only the conditions that differ', async (t) => {
  const template = '{{conditions}}\n## A\n\n{{a; group; rate}}\n## B\n\n{{b; group; rate}} {{c; group; rate}}\n';
  const update = (page: string, machine: string, ...names: string[]): string => {
    const run = { ...put, machine, groups: { group: [{ rate: 7 }] } };
    return updatePage(page, template, new Map(names.map((name) => [name, run])));
  };
  const start = (machine: string): string => `measured with ${measuredBuild} on ${machine}.\n## A\n\n7\n`;
  const old = 'measured with Skerry 0.1.0 on X.\n## A\n\n1\n## B\n\n2 3\n';
  const onX = `${start('X')}## B\n\nThis section was measured with Skerry 0.1.0.\n\n2 3\n`;
  const onY = `${start('Y')}## B\n\nThis section was measured with Skerry 0.1.0 on X.\n\n2 3\n`;
  for (const page of [old, onX, onY]) {
    t.equal(update(page, 'X'), page);
    t.equal(update(page, 'X', 'a'), onX);
    t.equal(update(page.replaceAll(' on ', '\non '), 'Y', 'a'), onY);
  }
  t.equal(update(onX, 'X', 'b', 'c'), `${start('X')}## B\n\n7 7\n`);
  t.equal(update('', 'X', 'a'), start('X'), 'a section that was never measured is left out');
  assertThrows(t, () => update(old, 'X', 'b'), { message: /--measure c$/ });
});

t.test('does not credit a release with the results of later changes', async (t) => {
  t.equal(describeBuild('# Changelog\n\n## 1.0.0\n'), `Skerry ${packageVersion}`);
  t.equal(describeBuild('## Unreleased\n\n## 1.0.0\n'), `Skerry ${packageVersion} with unreleased changes`);
});
