import t from 'tap';
import { fillPage, type Result } from '../../bench/support/page.js';

const put: Result = {
  machine: 'a machine',
  commit: 'abc',
  date: '2026-01-02T03:04:05Z',
  load: { before: 0.5 },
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

t.test('fills in figures, ratios, goals and run metadata', async (t) => {
  for (const [template, expected] of [
    ['{{machine}}, {{commit}}, {{date}}, {{load}}, {{peer}}', 'a machine, abc, 2026-01-02, 0.5 (0.5 to 0.5), etcd 3'],
    ['`{{command; put}}`', '`npm run bench -- put`'],
    ['{{put; skerry, 1; rate}}', '200 (100 to 300)'],
    ['{{ratio; put; skerry, 1; etcd*, 1; rate}}', '2.5 (2 to 3)'],
    ['{{goal; put; skerry, 1; rate; at least 201}}', '200, **missed**'],
    ['{{goal; put; skerry, 1; rate; at most 200}}', '200, met'],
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
    'goal; put; none; rate; at least 1',
    'command; none',
  ]) {
    t.equal(fill(`{{${fields}}}`), 'not run', fields);
  }
});

t.test('rejects results from different commits or machines', async (t) => {
  t.throws(() => fill('{{commit}}', { commit: 'def' }), /more than one commit: abc; def/);
  t.throws(() => fill('{{machine}}', { machine: 'another' }), /more than one machine/);
});
