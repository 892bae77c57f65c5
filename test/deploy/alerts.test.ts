import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { parse, stringify } from 'yaml';
import { packageRoot } from '../../src/base/package_root.js';
import { testDirectory } from '../support/test_directory.js';

const skip = spawnSync('promtool', ['--version']).error === undefined ? false : 'there is no promtool on the PATH';

const read = (path: string): string => readFileSync(join(packageRoot, path), 'utf8');
const casesPath = 'test/deploy/alert_cases.yml';

/** Returns the output of promtool if it fails, and otherwise an empty string. */
function promtool(...args: readonly string[]): string {
  const { status, stdout, stderr } = spawnSync('promtool', args, { cwd: packageRoot, encoding: 'utf8' });
  return status === 0 ? '' : `exit code ${status}: ${stdout}${stderr}`;
}

t.test('each alert fires in its case, and none fires in a healthy cluster', { skip }, async (t) => {
  t.equal(promtool('check', 'rules', 'deploy/prometheus/alerts.yml'), '');
  t.equal(promtool('test', 'rules', casesPath), '');
});

t.test('each alert has a case and a remedy', async (t) => {
  const { groups } = parse(read('deploy/prometheus/alerts.yml')) as { groups: { rules: { alert: string }[] }[] };
  const cases = read(casesPath);
  const remedies = read('docs/troubleshooting.md');
  for (const { alert } of groups.flatMap(({ rules }) => rules)) {
    t.ok(cases.includes(`alertname="${alert}"`), `${alert} has a case`);
    t.ok(remedies.includes(`\`${alert}\``), `${alert} has a remedy`);
  }
});

t.test('no alert and no panel mixes the series of several clusters', async (t) => {
  const aggregations = read('deploy/prometheus/alerts.yml').match(/\b(max|min|sum|avg|count)( by)? ?\([^)]*\)/g) ?? [];
  t.ok(aggregations.length > 10);
  t.strictSame(
    aggregations.filter((text) => !text.includes(' by (skerry_cluster')),
    [],
  );
  const selectors =
    read('deploy/grafana/skerry.json').match(/(?<="expr": .*)\b(skerry|process)_\w+(\{[^}]*\})?/g) ?? [];
  t.ok(selectors.length > 50);
  t.strictSame(
    selectors.filter((text) => !text.includes('{skerry_cluster=~')),
    [],
  );
});

t.test('the queries of the Grafana dashboard are valid', { skip }, async (t) => {
  const { panels } = JSON.parse(read('deploy/grafana/skerry.json')) as { panels: { targets?: { expr: string }[] }[] };
  const queries = panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr));
  const rules = queries.map((query, n) => ({ record: `query_${n}`, expr: query.replaceAll('$__rate_interval', '1m') }));
  const directory = testDirectory(t, { 'queries.yml': stringify({ groups: [{ name: 'grafana', rules }] }) });
  t.ok(rules.length > 50);
  t.equal(promtool('check', 'rules', join(directory, 'queries.yml')), '');
});
