import {
  collectDefaultMetrics,
  Counter,
  type CounterConfiguration,
  Gauge,
  type GaugeConfiguration,
  Histogram,
  type Registry,
} from '@prometheus-io/client';
import type { BucketCounts } from '../../../base/bucket_counts.js';
import type { Logger } from '../../../base/logger.js';
import { packageVersion } from '../../../base/package_root.js';
import { metricsConnectionsMax } from '../limits.js';
import { startHttpServer } from './http_server.js';
import type { SocketServer } from './socket_server.js';
import type { ServerTls } from './tls_acceptor.js';

/** The bucket bounds, the cumulative counts (whose last element is the total), and the sum of all values. */
export type HistogramCounts = Pick<BucketCounts, 'bounds' | 'cumulative' | 'sum'>;

export type LabelledValues = readonly (readonly [labels: Readonly<Record<string, string>>, value: number])[];

/** Registers a metric that is read on each scrape. With labels, `read` returns one value per label set. */
export type AddMetric = (
  name: string,
  help: string,
  read: () => number | LabelledValues,
  labelNames?: readonly string[],
) => void;

export type Meter = ReturnType<typeof createMeter>;

/** Returns functions that register metrics whose names start with the prefix. */
export function createMeter(registry: Registry, prefix = 'skerry') {
  type Config = CounterConfiguration<string> & GaugeConfiguration<string>;
  const adder = (make: (config: Config) => Pick<Gauge<string>, 'inc' | 'reset'>): AddMetric => {
    return (name, help, read, labelNames = []) => {
      const collect = (): void => {
        metric.reset();
        const found = read();
        if (typeof found === 'number') metric.inc(found);
        else for (const [labels, value] of found) metric.inc(labels, value);
      };
      const metric = make({ name: `${prefix}_${name}`, help, labelNames, registers: [registry], collect });
    };
  };
  return {
    counter: adder((config) => new Counter(config)),
    gauge: adder((config) => new Gauge(config)),
    histogram: (name: string, help: string, read: () => HistogramCounts): void =>
      addHistogram(registry, `${prefix}_${name}`, help, read),
  };
}

/** Adds a histogram whose counts are kept elsewhere. */
function addHistogram(registry: Registry, name: string, help: string, read: () => HistogramCounts): void {
  /** An unregistered histogram that supplies the metadata, without any values. */
  const empty = new Histogram<string>({ name, help, registers: [] });
  const get: Histogram<string>['get'] = async () => {
    const { bounds, cumulative, sum } = read();
    const values = [
      ...cumulative.map((value, i) => ({ metricName: `${name}_bucket`, labels: { le: bounds[i] ?? '+Inf' }, value })),
      { metricName: `${name}_sum`, labels: {}, value: sum },
      { metricName: `${name}_count`, labels: {}, value: cumulative.at(-1) ?? 0 },
    ];
    return { ...(await empty.get()), values };
  };
  // The registry prefers getForPromString(), which would otherwise return the histogram's own empty counts.
  Object.assign(new Histogram({ name, help, registers: [registry] }), { get, getForPromString: get });
}

/**
 * Serves a registry at /metrics for Prometheus, and adds the process, version and certificate metrics that
 * all servers share. With `tls`, it requires a client certificate.
 * @throws AddressInUseError, BindError
 */
export function startMetricsServer(
  address: string,
  registry: Registry,
  logger: Logger,
  tls: ServerTls | null = null,
): Promise<SocketServer> {
  collectDefaultMetrics({ register: registry });
  const { gauge } = createMeter(registry);
  gauge('build_info', 'Always 1. The label holds the Skerry version.', () => [[{ version: packageVersion }, 1]], [
    'version',
  ]);
  gauge(
    'certificate_expiry_timestamp_seconds',
    'Unix time at which the certificate of this server expires, or 0 without TLS.',
    () => (tls?.files.current().validity?.untilMs ?? 0) / 1_000,
  );
  gauge(
    'certificate_overdue',
    '1 if less than 10% of the validity period of the certificate remains and it should be renewed.',
    () => ((tls?.files.overdueMs() ?? 0) === 0 ? 0 : 1),
  );
  return startHttpServer({
    address,
    // A scraper needs no user.
    tls: tls && { ...tls, onPeer: undefined },
    logger,
    connectionsMax: metricsConnectionsMax,
    onRequest: (request, response) => {
      if (request.url !== '/metrics') {
        response.writeHead(404).end('see /metrics\n');
        return;
      }
      registry.metrics().then(
        (text) => response.writeHead(200, { 'content-type': registry.contentType }).end(text),
        (error: unknown) => response.writeHead(500).end(`${String(error)}\n`),
      );
    },
  });
}
