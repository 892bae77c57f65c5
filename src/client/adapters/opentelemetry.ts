import { tracingChannel } from 'node:diagnostics_channel';
import {
  type Attributes,
  context,
  type Histogram,
  type MeterProvider,
  metrics,
  type Span,
  SpanKind,
  SpanStatusCode,
  trace,
  type Tracer,
  type TracerProvider,
} from '@opentelemetry/api';
import { libraryRuntime } from '../../base/node_runtime.js';
import { formatKey } from '../../model/text_form/keys.js';
import { SkerryError } from '../errors.js';
import { type TracedOperation, tracingChannelName } from '../core/tracing.js';

export interface SkerryInstrumentationConfig {
  /** If false, the instrumentation does nothing until enable() is called. Default: true. */
  readonly enabled?: boolean;
  /**
   * If true, only operations within another span get a span. This omits background work such as lease
   * renewals. Default: false.
   */
  readonly requireParentSpan?: boolean;
  /** If true, `db.query.text` has the keys of each operation. Values are never recorded. Default: false. */
  readonly recordKeys?: boolean;
}

interface RunningOperation {
  readonly span: Span | null;
  readonly attributes: Attributes;
  readonly startedAtMs: number;
}

/** The buckets that the conventions advise for db.client.operation.duration, in seconds. */
const durationBuckets = [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10];
/** The keys of a batch that are recorded, and the characters of each. A key can have 4 KiB. */
const recordedKeysMax = 10;
const keyCharactersMax = 200;

/**
 * Creates spans and a duration histogram for the operations of all Skerry clients in this process, by the
 * semantic conventions for database clients.
 *
 *     import { SkerryInstrumentation } from 'skerry/adapters/opentelemetry';
 *
 *     new NodeSDK({ instrumentations: [new SkerryInstrumentation()] }).start();
 *
 * It subscribes to the client's diagnostics channel and patches no module, so it needs no loader hook and may
 * be created at any time. It has the shape of `Instrumentation` without depending on that package.
 * No other module imports this one, so the client itself does not depend on OpenTelemetry.
 */
export class SkerryInstrumentation implements Disposable {
  readonly instrumentationName = 'skerry';
  /** The version of the spans and metrics that it produces. */
  readonly instrumentationVersion = '1.0.0';
  readonly #channel = tracingChannel<TracedOperation, unknown>(tracingChannelName);
  readonly #running = new WeakMap<TracedOperation, RunningOperation>();
  readonly #clock = libraryRuntime();
  readonly #subscribers = {
    start: (message: TracedOperation): void => this.#begin(message),
    end: (): void => undefined,
    error: (): void => undefined,
    asyncStart: (message: TracedOperation): void => this.#finish(message),
    asyncEnd: (): void => undefined,
  };
  #config: SkerryInstrumentationConfig = {};
  #tracer: Tracer = trace.getTracer(this.instrumentationName, this.instrumentationVersion);
  #duration: Histogram = this.#createHistogram(metrics.getMeterProvider());
  #isEnabled = false;

  constructor(config: SkerryInstrumentationConfig = {}) {
    this.setConfig(config);
    if (config.enabled !== false) this.enable();
  }

  enable(): void {
    if (!this.#isEnabled) this.#channel.subscribe(this.#subscribers);
    this.#isEnabled = true;
  }

  /** The spans of operations that are still running are never ended, and therefore not exported. */
  disable(): void {
    if (this.#isEnabled) this.#channel.unsubscribe(this.#subscribers);
    this.#isEnabled = false;
  }

  [Symbol.dispose](): void {
    this.disable();
  }

  getConfig(): SkerryInstrumentationConfig {
    return this.#config;
  }

  setConfig(config: SkerryInstrumentationConfig): void {
    this.#config = { enabled: true, ...config };
  }

  setTracerProvider(provider: TracerProvider): void {
    this.#tracer = provider.getTracer(this.instrumentationName, this.instrumentationVersion);
  }

  setMeterProvider(provider: MeterProvider): void {
    this.#duration = this.#createHistogram(provider);
  }

  #createHistogram(provider: MeterProvider): Histogram {
    const meter = provider.getMeter(this.instrumentationName, this.instrumentationVersion);
    return meter.createHistogram('db.client.operation.duration', {
      description: 'Duration of database client operations.',
      unit: 's',
      advice: { explicitBucketBoundaries: durationBuckets },
    });
  }

  #begin(message: TracedOperation): void {
    const { operation, keyspace, address, keys } = message;
    const { requireParentSpan = false, recordKeys = false } = this.#config;
    const colon = address.lastIndexOf(':');
    const attributes = {
      'db.system.name': 'skerry',
      'db.namespace': keyspace,
      'db.operation.name': operation,
      'server.address': address.slice(0, colon).replace(/^\[|\]$/g, ''),
      'server.port': Number(address.slice(colon + 1)),
    };
    let span: Span | null = null;
    if (!requireParentSpan || trace.getSpan(context.active()) !== undefined) {
      span = this.#tracer.startSpan(`${operation} ${keyspace}`, { kind: SpanKind.CLIENT, attributes });
      // The keys have not been validated, and an exception in a subscriber would crash the process.
      const listed: readonly unknown[] = Array.isArray(keys) ? keys : [];
      if (listed.length > 1) span.setAttribute('db.operation.batch.size', listed.length);
      if (recordKeys && span.isRecording()) span.setAttribute('db.query.text', describeQuery(operation, listed));
    }
    this.#running.set(message, { span, attributes, startedAtMs: this.#clock.nowMs() });
  }

  #finish(message: TracedOperation): void {
    const running = this.#running.get(message);
    // The operation began before this instrumentation was enabled.
    if (running === undefined) return;
    const { span, attributes, startedAtMs } = running;
    const outcome = 'error' in message ? describeFailure(message.error) : {};
    this.#duration.record((this.#clock.nowMs() - startedAtMs) / 1_000, { ...attributes, ...outcome });
    span?.setAttributes(outcome);
    // The status has no description, because the message of an error may quote a key or a value.
    if ('error' in message) span?.setStatus({ code: SpanStatusCode.ERROR });
    span?.end();
  }
}

function describeFailure(error: unknown): Attributes {
  if (error instanceof SkerryError) return { 'error.type': error.code, 'db.response.status_code': error.code };
  // The callback of a transaction may throw anything.
  return { 'error.type': error instanceof Error ? error.name : '_OTHER' };
}

function describeQuery(operation: string, keys: readonly unknown[]): string {
  const texts = keys.slice(0, recordedKeysMax).map((key) => {
    const bytes = typeof key === 'string' ? Buffer.from(key) : key;
    return bytes instanceof Uint8Array ? formatKey(bytes).slice(0, keyCharactersMax) : '?';
  });
  return [operation, ...texts, ...(keys.length > recordedKeysMax ? ['...'] : [])].join(' ');
}
