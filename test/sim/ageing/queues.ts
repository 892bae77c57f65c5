import { must } from '../../../src/base/assert.js';
import type { Kv } from '../../../src/client/index.js';
import * as wire from '../../../src/gen/skerry/gateway/v1/gateway.js';
import type { SimCluster } from '../cluster.js';
import type { Plan } from '../plan.js';
import { LivenessError, SafetyError } from '../verdict.js';
import type { SimClient } from '../workload.js';
import { GatewayExchange } from './gateway_port.js';
import { awaitStatus, Lanes, openKv, workKeyspace, type WriteStatus } from './lanes.js';

const queues = ['first', 'second'];
const visibilityTimeout = 2_000;
/** No message may become a dead letter. */
const maxAttempts = 1_000;
const backoff = [100];
const consumerLifeMs = { least: 2_000, most: 10_000 };
/** The cluster time may differ from the true time by this much, unless the clocks of the stores are faulty. */
const timeSlackMs = 500;

interface Message {
  status: WriteStatus;
  readonly attempts: Set<number>;
  isHandled: boolean;
  /** The true time before which it is not due. */
  readonly dueMs: number;
  /** The handler that runs in a client, and the true time of its start. */
  holder: { readonly client: SimClient; readonly signal: AbortSignal; readonly sinceMs: number } | null;
}

/**
 * A producer, and consumers that fail, stop and crash. If the plan uses the gateway, half of the consumers
 * run through it. The wall clocks of the clients are wrong, and jump. The checks are:
 *
 * - Every acknowledged message is handled, and a refused one is never delivered.
 * - No two deliveries of a message have the same attempt number.
 * - While the clocks of the stores are right, no message comes early or is taken from a running handler.
 * - The queues become empty.
 */
export class Queues extends Lanes {
  readonly #usesGateway: boolean;
  readonly #hasTrueTime: boolean;
  readonly #messages: Message[] = [];
  #producer: Promise<Kv> | null = null;

  constructor(cluster: SimCluster, seed: number, { age, clockFault, clockDrift }: Plan) {
    super('queuer', cluster, seed);
    this.#usesGateway = age.usesGateway;
    this.#hasTrueTime = clockFault === 'none' && clockDrift === 0;
  }

  start(): void {
    const client = this.newClient();
    const producer = (this.#producer = openKv(client, workKeyspace));
    this.repeat(1_000, async () => {
      if (this.prng.chance(0.2)) client.jumpClock();
      await this.#produce(await producer);
    });
    for (const queue of [...queues, ...queues]) {
      this.repeat(500, () => {
        const lifeMs = this.prng.int(consumerLifeMs.least, consumerLifeMs.most);
        const isRemote = this.#usesGateway && this.prng.chance(0.5);
        return isRemote ? this.#consumeRemotely(queue, lifeMs) : this.#consume(queue, lifeMs);
      });
    }
  }

  async check(): Promise<void> {
    const { clock } = this.cluster;
    const kv = await clock.resolve(must(this.#producer, 'the producer'));
    for (const name of queues) {
      const queue = kv.queue<number>(name);
      const consumer = queue.consume(({ value, attempt }) => this.#deliver(value, attempt, true), { concurrency: 4 });
      for (const untilMs = clock.nowMs + 30_000; (await clock.resolve(queue.count())) > 0;) {
        if (clock.nowMs >= untilMs) throw new LivenessError(`the queue ${name} does not become empty`);
        await clock.advance(300);
      }
      await clock.resolve(consumer.stop());
    }
    for (const [number, { status, attempts, isHandled }] of this.#messages.entries()) {
      if (status === 'applied' && !isHandled) throw new SafetyError(`message ${number} was never handled`);
      if (status === 'refused' && attempts.size > 0)
        throw new SafetyError(`message ${number} was refused and delivered`);
    }
  }

  async #produce(kv: Kv): Promise<void> {
    const delay = this.prng.chance(0.3) ? this.prng.int(1, 3_000) : 0;
    const dueMs = this.cluster.clock.nowMs + delay;
    const message: Message = { status: 'open', attempts: new Set(), isHandled: false, dueMs, holder: null };
    const number = this.#messages.push(message) - 1;
    message.status = await awaitStatus(kv.enqueue(this.pick(queues), number, { delay }));
    this.note(`message ${number} is ${message.status}`);
  }

  #deliver(number: number, attempt: number, succeeds: boolean): void {
    const message = must(this.#messages[number], 'a message that was enqueued');
    if (message.attempts.has(attempt)) {
      this.cluster.environment.unexpected(new SafetyError(`attempt ${attempt} of message ${number} runs twice`));
    }
    const problem = this.#hasTrueTime ? findEarlyDelivery(message, this.cluster.clock.nowMs) : null;
    if (problem !== null) this.cluster.environment.unexpected(new SafetyError(`message ${number} ${problem}`));
    message.attempts.add(attempt);
    message.isHandled ||= succeeds;
    this.note(`attempt ${attempt} of message ${number} ${succeeds ? 'succeeds' : 'fails'}`);
  }

  async #consume(name: string, lifeMs: number): Promise<void> {
    const client = this.newClient();
    const kv = await openKv(client, workKeyspace);
    const consumer = kv.queue<number>(name).consume(
      async ({ value, attempt, signal }) => {
        const succeeds = this.prng.chance(0.8);
        this.#deliver(value, attempt, succeeds);
        const message = must(this.#messages[value], 'a message that was enqueued');
        const holder = (message.holder = { client, signal, sinceMs: this.cluster.clock.nowMs });
        if (this.prng.chance(0.2)) client.jumpClock();
        await client.pause(this.prng.random() * 1_000);
        if (message.holder === holder) message.holder = null;
        if (!succeeds) throw new Error('the handler fails');
      },
      { concurrency: 3, visibilityTimeout, maxAttempts, backoff, onError: () => undefined },
    );
    this.guard(consumer.done);
    await this.pause(lifeMs);
    if (this.prng.chance(0.5)) await consumer.stop();
    client.kill();
  }

  async #consumeRemotely(name: string, lifeMs: number): Promise<void> {
    const options = { concurrency: 3, visibilityTimeoutMs: visibilityTimeout, maxAttempts, backoffMs: backoff };
    const value = wire.StartConsumer.create({ keyspace: workKeyspace, queue: Buffer.from(name), ...options });
    const first = wire.ConsumeRequest.create({ request: { $case: 'start', value } });
    const call = GatewayExchange.open(this.cluster, this.prng, 'consume', first);
    if (call === null) return;
    const { clock } = this.cluster;
    for (let atMs = 0; atMs < lifeMs; atMs += visibilityTimeout / 2) {
      clock.addTimer(atMs, () => call.send(wire.ConsumeRequest.create({ request: { $case: 'confirm', value: true } })));
    }
    clock.addTimer(lifeMs, () => call.cancel());
    for (let next = await call.receive(); next !== null; next = await call.receive()) {
      if (next.response?.$case !== 'delivery') continue;
      const { deliveryId, attempt, value: payload } = next.response.value;
      const succeeds = this.prng.chance(0.8);
      this.#deliver(Number(Buffer.from(payload).toString()), attempt, succeeds);
      const request = succeeds
        ? ({ $case: 'ack', value: deliveryId } as const)
        : ({ $case: 'fail', value: { deliveryId, error: 'the handler fails' } } as const);
      clock.addTimer(this.prng.random() * 1_000, () => call.send(wire.ConsumeRequest.create({ request })));
    }
  }
}

function findEarlyDelivery({ dueMs, holder }: Message, nowMs: number): string | null {
  if (nowMs < dueMs - timeSlackMs) return `comes ${Math.round(dueMs - nowMs)} ms early`;
  if (holder === null || holder.signal.aborted || !holder.client.runtime.isAlive) return null;
  // The holder's own estimate of the time can be late by the delay of a response.
  if (nowMs - holder.sinceMs > visibilityTimeout - timeSlackMs) return null;
  return `is taken from ${holder.client.name}, whose claim is valid`;
}
