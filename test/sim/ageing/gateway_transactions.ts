import { status } from '@grpc/grpc-js';
import { SkerryClient } from '../../../src/client/index.js';
import * as wire from '../../../src/gen/skerry/gateway/v1/gateway.js';
import { SafetyError } from '../verdict.js';
import { GatewayExchange } from './gateway_port.js';
import { Lanes, Tally, workKeyspace, type WriteStatus } from './lanes.js';

/** They are in different shards, and every transaction increments both. */
const keys = ['a-total', 'z-total'].map((key) => Buffer.from(key));
/** The gateway keeps the record of a commit for an hour, so a later question proves nothing. */
const resolveWithinMs = 30 * 60_000;

/**
 * Callers that run transactions through the gateways of random stores, and drop their connections during the
 * commit. They resolve each unknown outcome at another store, so the totals must count exactly the commits.
 */
export class GatewayTransactions extends Lanes {
  readonly #tally = new Tally();
  #number = 0;

  start(): void {
    for (let lanes = 0; lanes < 2; lanes++) {
      this.repeat(1_000, async () => {
        const id = `transaction-${++this.#number}`;
        const beganMs = this.cluster.clock.nowMs;
        const known = await this.#transact(id);
        const resolved = known === 'open' ? await this.#resolve(id, beganMs) : known;
        this.#tally.add(resolved);
        this.note(`${id} is ${known}, and then ${resolved}`);
      });
    }
  }

  async check(): Promise<void> {
    const { clock } = this.cluster;
    const client = this.newClient();
    const skerry = await clock.resolve(
      client.open((options) => SkerryClient.connect({ ...options, keyspace: workKeyspace })),
    );
    const [first = 0, second] = await clock.resolve(Promise.all(keys.map((key) => skerry.get(key).then(toNumber))));
    if (first !== second) throw new SafetyError(`the totals of the gateway's callers are ${first} and ${second}`);
    this.#tally.check("the total of the gateway's callers", first);
    client.kill();
  }

  async #transact(transactionId: string): Promise<WriteStatus> {
    const value = { keyspace: workKeyspace, timeoutMs: 4_000, transactionId, keys };
    const begin = wire.TransactionRequest.create({ request: { $case: 'begin', value } });
    const call = GatewayExchange.open(this.cluster, this.prng, 'transaction', begin);
    if (call === null) return 'refused';
    let totals: number[] | null = null;
    for (let next = await call.receive(); next !== null; next = await call.receive()) {
      const { response } = next;
      if (response?.$case === 'committed') {
        if (new Set(totals).size !== 1) throw new SafetyError(`${transactionId} has committed after ${String(totals)}`);
        call.cancel();
        return 'applied';
      }
      if (response?.$case !== 'attempt') continue;
      totals = response.value.results.map(({ entry }) => toNumber(entry?.value));
      const mutations = totals.map((total, at) => ({
        key: keys[at] ?? Buffer.alloc(0),
        op: { $case: 'put' as const, value: Buffer.from(String(total + 1)) },
      }));
      call.send(wire.TransactionRequest.create({ request: { $case: 'commit', value: true }, mutations }));
      if (this.prng.chance(0.2)) this.cluster.clock.addTimer(this.prng.random() * 20, () => call.cancel());
    }
    const isUnknown = call.failure === null || call.failure.code === status.UNKNOWN;
    return totals !== null && isUnknown ? 'open' : 'refused';
  }

  async #resolve(transactionId: string, beganMs: number): Promise<WriteStatus> {
    const request = { keyspace: workKeyspace, transactionId };
    for (;;) {
      const response = await GatewayExchange.open(this.cluster, this.prng, 'resolveTransaction', request)?.receive();
      if (this.cluster.clock.nowMs - beganMs > resolveWithinMs) return 'open';
      if (response !== undefined && response !== null) return response.committed ? 'applied' : 'refused';
      await this.pause(200);
    }
  }
}

function toNumber(value: Uint8Array | null | undefined): number {
  return Number(Buffer.from(value ?? '0').toString());
}
