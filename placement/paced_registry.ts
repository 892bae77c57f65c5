import { type MetricObjectWithValues, type MetricValueWithName, Registry } from '@prometheus-io/client';
import { must } from '../src/base/assert.js';
import { inOneStep, type PacedWork, type Steps } from './paced_work.js';

/** A metric may have series for every keyspace or store, and the library formats them without a pause. */
export class PacedRegistry extends Registry {
  readonly #paced: PacedWork;
  readonly #onScrape: () => void;

  constructor(paced: PacedWork, onScrape: () => void) {
    super();
    this.#paced = paced;
    this.#onScrape = onScrape;
  }

  override async metrics(): Promise<string> {
    this.#onScrape();
    const parts = this.getMetricsAsArray().map(async ({ name }) => {
      const metric = must(this.getSingleMetric(name), 'a listed metric');
      const collected = await this.#paced.run(inOneStep(() => metric.get()));
      return this.#paced.run(formatMetric(collected));
    });
    return (await Promise.all(parts)).join('\n');
  }
}

function* formatMetric({
  name,
  help,
  type,
  values,
}: MetricObjectWithValues<MetricValueWithName<string>>): Steps<string> {
  let text = `# HELP ${name} ${escapeText(help)}\n# TYPE ${name} ${type}\n`;
  for (const { metricName = name, labels, value } of values) {
    // Despite their type, the sum and the count of a summary have no labels.
    const pairs = Object.entries({ ...labels }).map(
      ([key, label]) => `${key}="${escapeText(String(label)).replaceAll('"', '\\"')}"`,
    );
    text += `${metricName}${pairs.length > 0 ? `{${pairs.join()}}` : ''} ${formatValue(value)}\n`;
    yield 1;
  }
  return text;
}

function escapeText(text: string): string {
  return text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n');
}

function formatValue(value: number): string {
  if (Math.abs(value) !== Infinity) return String(value);
  return value > 0 ? '+Inf' : '-Inf';
}
