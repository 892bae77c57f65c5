import { Counter, Gauge, Registry } from 'prom-client';
import type { Runtime } from '../src/base/runtime.js';
import { scrapeSliceSeriesMax, sliceMsMax } from './limits.js';

/** Formats a scrape in slices, because a metric may have series for every keyspace or store. */
export class PacedRegistry extends Registry {
  readonly #runtime: Pick<Runtime, 'nextTurn' | 'nowMs'>;
  readonly #onScrape: () => void;

  constructor(runtime: Pick<Runtime, 'nextTurn' | 'nowMs'>, onScrape: () => void) {
    super();
    this.#runtime = runtime;
    this.#onScrape = onScrape;
  }

  override async metrics(): Promise<string> {
    this.#onScrape();
    const runtime = this.#runtime;
    let untilMs = runtime.nowMs() + sliceMsMax;
    const pauseIfDue = async (): Promise<void> => {
      if (runtime.nowMs() < untilMs) return;
      await new Promise<void>((resolve) => runtime.nextTurn(resolve));
      untilMs = runtime.nowMs() + sliceMsMax;
    };
    const parts: string[] = [];
    for (const { name } of this.getMetricsAsArray()) {
      const metric = this.getSingleMetric(name);
      const isSimple = metric instanceof Gauge || metric instanceof Counter;
      parts.push(await (isSimple ? formatInSlices(metric, pauseIfDue) : this.getSingleMetricAsString(name)));
      await pauseIfDue();
    }
    return `${parts.join('\n\n')}\n`;
  }
}

/** The library formats only whole metrics, so each slice of the series is formatted as a separate metric. */
async function formatInSlices(metric: Gauge | Counter, pauseIfDue: () => Promise<void>): Promise<string> {
  const { values, ...description } = await metric.get();
  const registry = new Registry();
  const slice = new Gauge({ name: description.name, help: description.help, registers: [registry] });
  const format = (some: typeof values): Promise<string> => {
    slice.get = () => Promise.resolve({ ...description, values: some });
    return registry.getSingleMetricAsString(description.name);
  };
  const header = await format([]);
  let text = header;
  for (let at = 0; at < values.length; at += scrapeSliceSeriesMax) {
    await pauseIfDue();
    text += (await format(values.slice(at, at + scrapeSliceSeriesMax))).slice(header.length);
  }
  return text;
}
