import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { AdminClient, SkerryError } from '../../../src/client/index.js';
import { keyRow } from '../../../src/frontends/redis/data/rows.js';
import { inRange } from '../../../src/model/encoded_key.js';
import type { TestCluster } from '../../../src/testing/index.js';
import { isSettled, leaderOf, shardId, shardsOf } from '../../cluster/support.js';
import { firstSeed } from '../../support/seeds.js';
import { isExplained, type Step } from './pipeline_model.js';
import { redisFor } from './support.js';
import { WireClient } from './wire_client.js';

/*
 * Connections at three stores send random pipelines while leaders move and stores pause. The test searches for
 * one order of all commands in which a single Redis server would have given the same replies. SEED chooses the
 * commands and the faults, but not their timing, so a failure prints its whole history. EPISODES sets the
 * number of histories.
 */
const seed = firstSeed;
const episodes = Number(process.env['EPISODES'] ?? 12);
const connections = 5;
/** It only detects a lost command. */
const hangSeconds = 20;

type Command = Pick<Step, 'line' | 'queued'>;
type Mix = 'reads' | 'transactions' | 'early closes';

const plain = (line: string): Command => ({ line, queued: [] });
const toLines = ({ line, queued }: Command): string[] => (line === 'EXEC' ? ['MULTI', ...queued, line] : [line]);
const encode = (pipeline: readonly Command[]): string => [...pipeline.flatMap(toLines), ''].join('\r\n');

/** A short history on keys of its own. */
class Episode {
  readonly keys: Readonly<Record<'a' | 'b' | 'c' | 'lock' | 'hash' | 'list', string>>;
  readonly #prng: Prng;
  readonly #mix: Mix;
  #ticks = 0;

  constructor(prng: Prng, mix: Mix) {
    const id = prng.nextU32();
    this.keys = { a: `a${id}`, b: `b${id}`, c: `c${id}`, lock: `lock${id}`, hash: `hash${id}`, list: `list${id}` };
    this.#prng = prng;
    this.#mix = mix;
  }

  async play(ports: readonly number[]): Promise<Step[][]> {
    const playing = Array.from({ length: connections }, (_, at) => this.#playConnection(at, ports));
    const histories = await Promise.all(playing);
    const last = new WireClient(must(ports[0], 'a port'));
    return [...histories, await this.#send(last, this.#listReads().map(plain)).finally(() => last.close())];
  }

  async #playConnection(at: number, ports: readonly number[]): Promise<Step[]> {
    const port = must(ports[at % ports.length], 'a port');
    // The blocked clients of one store take turns, so one of them can time out beside another one's element.
    const pipelines = this.#repeat(5, 5, () => this.#makePipelines(at < ports.length)).flat();
    const unread = this.#mix === 'early closes' ? this.#makeUnread(`${this.keys.list}.${at}`) : null;
    const client = new WireClient(port);
    try {
      const steps: Step[] = [];
      for (const pipeline of pipelines) steps.push(...(await this.#send(client, pipeline)));
      if (unread === null) return steps;
      const began = this.#ticks++;
      const done = `${this.keys.list}.${at}.done`;
      const socket = connect({ port, host: '127.0.0.1' });
      socket.end(encode([...unread, plain(`RPUSH ${done} 1`)]), () => socket.destroy());
      assert.notEqual(
        await client.call('BLPOP', done, String(hangSeconds)),
        '*-1',
        `lost the end of ${encode(unread)}`,
      );
      return [...steps, ...unread.map((command) => ({ ...command, reply: null, began, ended: this.#ticks++ }))];
    } finally {
      client.close();
    }
  }

  async #send(client: WireClient, pipeline: readonly Command[]): Promise<Step[]> {
    const began = this.#ticks++;
    client.write(encode(pipeline));
    const steps: Step[] = [];
    for (const command of pipeline) {
      const replies = await Promise.all(toLines(command).map(() => client.next()));
      steps.push({ ...command, reply: must(replies.at(-1), 'a reply'), began, ended: this.#ticks++ });
    }
    return steps;
  }

  #makePipelines(mayBlock: boolean): Command[][] {
    const { a, lock, list } = this.keys;
    const kinds: (() => Command[][])[] = [
      () => this.#repeat(1, 3, () => this.#repeat(2, 8, () => plain(this.#pick(this.#listReads().slice(0, 5))))),
      () => [this.#repeat(2, 8, () => plain(this.#pick(this.#listReads())))],
      () => this.#repeat(1, 4, () => [plain(this.#makeWrite())]),
      () => [this.#repeat(2, 6, () => plain(this.#makeAny()))],
    ];
    if (this.#mix === 'reads') return this.#pick(kinds)();
    const watch = (): Command[] => [plain(`WATCH ${this.#pick([lock, lock, a, list])}`), plain(`GET ${a}`)];
    const useLock = (): Command[] => [`SET ${lock} 1`, `SET ${a} ${this.#ticks++}`, `DEL ${lock}`].map(plain);
    kinds.push(
      () => [watch(), [plain(`GET ${a}`), this.#makeTransaction()]],
      () => [[...watch(), this.#makeTransaction(), plain(this.#makeAny())]],
      () => [useLock()],
      () => useLock().map((command) => [command]),
    );
    if (mayBlock) kinds.push(() => [[this.#makeAny(), `BLPOP ${list} 0.05`, this.#makeAny()].map(plain)]);
    return this.#pick(kinds)();
  }

  /** Its blocking commands find an element, because no other client uses their list. */
  #makeUnread(list: string): Command[] {
    const kinds = [
      () => [plain(this.#makeAny())],
      () => [this.#makeTransaction()],
      () => [`RPUSH ${list} 1`, `BLPOP ${list} 0`].map(plain),
    ];
    return this.#repeat(1, 4, () => this.#pick(kinds)()).flat();
  }

  #makeTransaction(): Command {
    return { line: 'EXEC', queued: this.#repeat(1, 3, () => this.#makeAny()) };
  }

  #makeAny(): string {
    return this.#prng.chance(0.5) ? this.#makeWrite() : this.#pick(this.#listReads());
  }

  #makeWrite(): string {
    const { a, b, c, hash, list } = this.keys;
    if (this.#prng.chance(0.15)) return `DEL ${this.#pick([a, b, c, hash, list])}`;
    return `${this.#pick([`SET ${a}`, `SET ${b}`, `SET ${c}`, `HSET ${hash} f`, `RPUSH ${list}`])} ${this.#ticks++}`;
  }

  /** The first five need no transaction. */
  #listReads(): string[] {
    const { a, b, c, lock, hash, list } = this.keys;
    const ofRows = [...[a, b, c, lock].map((key) => `GET ${key}`), `LLEN ${list}`];
    return [...ofRows, `HGET ${hash} f`, `LRANGE ${list} 0 -1`, `MGET ${a} ${b}`];
  }

  #pick<T>(items: readonly T[]): T {
    return must(items[Math.floor(this.#prng.random() * items.length)], 'an item');
  }

  #repeat<T>(min: number, max: number, make: () => T): T[] {
    return Array.from({ length: min + Math.floor(this.#prng.random() * (max - min + 1)) }, make);
  }
}

/** Moves the leaders of some keys, and pauses a store. Returns the number of moves that have begun. */
async function disturb(cluster: TestCluster, admin: AdminClient, keys: readonly string[], prng: Prng): Promise<number> {
  const rows = keys.filter(() => prng.chance(0.3)).map((key) => keyRow(Buffer.from(key), 0));
  let moves = 0;
  for (const status of (await shardsOf(admin, 'redis')).filter(isSettled)) {
    const { startKey, endKey } = must(status.route?.shard, 'a shard');
    if (!rows.some((row) => inRange(row, Buffer.from(startKey), Buffer.from(endKey)))) continue;
    try {
      await admin.transferLeader({ shardId: shardId(status), storeId: (leaderOf(status) % 3) + 1, wait: false });
      moves++;
    } catch (error) {
      // Placement may have begun to move the same leader.
      if (!(error instanceof SkerryError && error.code === 'FAILED_PRECONDITION')) throw error;
    }
  }
  const store = must(cluster.stores[prng.nextU32() % 3], 'a store');
  await store.stall();
  await sleep(60 * prng.random());
  await store.start();
  return moves;
}

t.test('the model rejects reads out of order, and a WATCH that has missed a change', async (t) => {
  const toSteps = (...steps: string[]): Step[] =>
    steps
      .map((step) => step.split(' = '))
      .map(([line = '', reply = null]) => ({ ...plain(line), reply, began: 0, ended: 1 }));
  const writer = toSteps('SET data 1', 'SET flag 1', 'DEL flag');
  t.ok(isExplained([writer, toSteps('GET data = $-1', 'GET flag = $1 1')]));
  t.notOk(isExplained([writer, toSteps('GET flag = $1 1', 'GET data = $-1')]));
  const watching = ['WATCH flag', 'GET data = $-1', 'GET flag = $1 1'];
  t.ok(isExplained([writer, toSteps(...watching, 'EXEC = *-1')]));
  t.notOk(isExplained([writer, toSteps(...watching, 'EXEC = *0')]));
});

for (const mix of ['reads', 'transactions', 'early closes'] as const) {
  t.test(`one order explains the replies to pipelines with ${mix}, seed ${seed}`, { timeout: 300_000 }, async (t) => {
    const { cluster, ports } = await redisFor(t, {}, 3);
    const admin = await AdminClient.connect(cluster.connection);
    const prng = new Prng(seed);
    let moves = 0;
    try {
      for (let at = 0; at < episodes; at++) {
        const episode = new Episode(new Prng(prng.nextU32()), mix);
        const faults = disturb(cluster, admin, Object.values(episode.keys), new Prng(prng.nextU32()));
        const [history, moved] = await Promise.all([episode.play(ports), faults]);
        moves += moved;
        const shown = history.map((steps) =>
          steps.map((one) => `${one.began}-${one.ended} ${toLines(one).join('; ')} = ${one.reply}`),
        );
        t.ok(isExplained(history), `episode ${at}`, { history: shown });
      }
    } finally {
      admin.close();
    }
    t.ok(moves > 0, `${moves} leaders were moved`);
  });
}
