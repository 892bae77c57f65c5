import t from 'tap';
import { fillPage, type Result } from '../../bench/support/page.js';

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
      'Measured at commit abc on 2026-01-02, on a machine. etcd 3 200',
    ],
    ['`{{command; put}}`', '`npm run bench -- put`'],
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

t.test('each section has its own conditions, and keeps its published text if it has no results', async (t) => {
  const section = (name: string): string => `## ${name}\n{{conditions}} {{median; ${name}; skerry, 1; rate}}\n`;
  const results = new Map([
    ['put', put],
    ['get', { ...put, commit: 'def' }],
  ]);
  const published = 'old introduction\n## put\nold puts\n## watch\nold watches\n## get\nold gets\n';
  t.strictSame(
    fillPage(
      `introduction\n${section('put')}${section('watch')}${section('get')}${section('new')}`,
      results,
      published,
    ).split('\n'),
    [
      'introduction',
      '## put',
      'Measured at commit abc on 2026-01-02, on a machine. 200',
      '## watch',
      'old watches',
      '## get',
      'Measured at commit def on 2026-01-02, on a machine. 200',
      '',
    ],
  );
});
