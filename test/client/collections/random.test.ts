import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { hasErrorCode } from '../../../src/client/errors.js';
import { codecs, connect, type Entry, type Kv } from '../../../src/client/index.js';
import { KeyCodec, type KeyPart } from '../../../src/client/kv/key_codec.js';
import { rounds } from '../../support/rounds.js';
import { listSeeds } from '../../support/seeds.js';
import { SimWorld } from '../support/sim_world.js';

/* Indexes are built and dropped while clients write and die, and shards split. All times are virtual. */

interface User {
  readonly id: number;
  readonly email: string | null;
  /** No two documents share one, so the build of its unique index must succeed. */
  readonly badge: string;
  readonly team: number | null;
}

const oldIndexes = { byEmail: { on: ['email'], unique: true } } as const;
const indexes = { ...oldIndexes, byBadge: { on: ['badge'], unique: true }, byTeam: { on: ['team', 'badge'] } } as const;
/** A build needs two batches for them. */
const initialUsers = 210;
const ttlMsMax = 400;
/** Each attempt of a transaction can wait five seconds for the locks of another dead client. */
const patientTimeoutMs = 30_000;

async function collect<T>(list: AsyncIterable<Entry<T>>): Promise<Entry<T>[]> {
  const entries: Entry<T>[] = [];
  for await (const entry of list) entries.push(entry);
  return entries;
}

function allowTakenAddress(error: unknown): void {
  if (!hasErrorCode(error, 'ALREADY_EXISTS') || error.details.index !== 'byEmail') throw error;
}

class Trial {
  readonly problems: string[] = [];
  /** The acknowledged writes. */
  writes = 0;
  readonly #world: SimWorld;
  readonly #prng: Prng;
  #isOver = false;

  constructor(world: SimWorld, seed: number) {
    this.#world = world;
    this.#prng = new Prng(seed);
  }

  /** Rejects if a live client gets any error but that of a taken address. */
  async run(kv: Kv<User>): Promise<void> {
    const load = kv.atomic();
    for (let id = 0; id < initialUsers; id++) load.set(['users', id], { ...this.#makeUser(id), email: null });
    await load.commit();
    await kv.collection('users', { key: 'id', indexes: oldIndexes });
    const dieOften = async (): Promise<void> => {
      while (!this.#isOver) await this.#runProcess((own) => this.#write(own, oldIndexes), this.#prng.int(50, 600));
    };
    await Promise.all([
      this.#runProcess((own) => this.#write(own, {})),
      this.#runProcess((own) => this.#write(own, oldIndexes)),
      dieOften(),
      this.#observe(kv),
      Promise.all([this.#migrate(kv), this.#split()]).finally(() => (this.#isOver = true)),
    ]);
  }

  /** Runs a client until it finishes, or until it is killed without closing its connections. */
  async #runProcess(body: (kv: Kv<User>) => Promise<unknown>, lifeMs?: number): Promise<void> {
    const runtime = this.#world.newProcess();
    const kv = await connect<User>({ ...this.#world.options(runtime), timeoutMs: (lifeMs ?? patientTimeoutMs) + 200 });
    if (lifeMs === undefined) return body(kv).then(() => kv.close());
    await Promise.race([body(kv), this.#world.pass(lifeMs)]);
    runtime.kill();
  }

  #pick<T>(choices: readonly T[]): T {
    return must(choices[this.#prng.int(0, choices.length - 1)], 'a choice');
  }

  #makeUser(id: number): User {
    const prng = this.#prng;
    const email = prng.chance(0.7) ? `e${prng.int(0, 9)}` : null;
    return { id, email, badge: `${prng.int(0, 3)}-${id}`, team: prng.chance(0.8) ? prng.int(0, 3) : null };
  }

  async #write(kv: Kv<User>, declared: Partial<typeof indexes>, count = Infinity): Promise<void> {
    const prng = this.#prng;
    const users = await kv.collection('users', { key: 'id', indexes: declared, build: false });
    const pickId = (): number => (prng.chance(0.6) ? 41 * prng.int(0, 5) : prng.int(-20, initialUsers + 20));
    for (let left = count; left > 0 && !this.#isOver; left--) {
      const [user, otherId] = [this.#makeUser(pickId()), pickId()];
      const expiry = this.#pick([
        {},
        { keepExpiry: true },
        { expireIn: prng.int(1, ttlMsMax) },
        { expireIn: 3_600_000 },
      ]);
      const write = this.#pick<() => Promise<unknown>>([
        () => users.set(user, expiry),
        () => users.update(user.id, (old) => ({ ...(old ?? user), team: user.team }), expiry),
        () => users.delete(user.id),
        () =>
          kv.transaction(async (tx) => {
            const { value: other } = await users.in(tx).get(otherId);
            await users.in(tx).delete(otherId);
            await users.in(tx).set({ ...user, email: other?.email ?? user.email }, expiry);
          }),
      ]);
      try {
        await write();
        this.writes++;
      } catch (error) {
        allowTakenAddress(error);
      }
      await this.#world.pass(prng.int(0, 80));
    }
  }

  async #insertSlowly(kv: Kv<User>, user: User, pause: Promise<unknown>): Promise<void> {
    const users = await kv.collection('users', { key: 'id' });
    await kv
      .transaction((tx) => Promise.all([users.in(tx).set(user), pause]), { timeoutMs: 60_000 })
      .catch(allowTakenAddress);
  }

  async #migrate(kv: Kv<User>): Promise<void> {
    const prng = this.#prng;
    const build = (own: Kv<User>) => own.collection('users', { key: 'id', indexes });
    for (const dropped of [this.#pick(['byBadge', 'byTeam']), null]) {
      await this.#world.pass(prng.int(50, 200));
      const built = this.#world.pass(prng.int(30, 60)).then(async () => {
        await Promise.all([0, 1].map(() => this.#runProcess(build, prng.int(5, 200))));
        const newWriter = this.#runProcess((own) => this.#write(own, indexes, 10));
        return Promise.all([build(kv), this.#runProcess(build), newWriter]);
      });
      const ids = dropped === null ? [1_000, 1_001] : [1_002, 1_003];
      const insert = (id: number, email: string, pause: Promise<unknown>) =>
        this.#runProcess((own) => this.#insertSlowly(own, { ...this.#makeUser(id), email }, pause));
      // Two transactions span the whole build, and two others then race for one address.
      const [[users]] = await Promise.all([built, ...ids.map((id) => insert(id, `slow${id}`, built))]);
      await Promise.all(ids.map((id) => insert(-id, `raced${ids.join()}`, this.#world.pass(50))));
      if (dropped === null) return;
      await this.#runProcess(async (own) => (await build(own)).dropIndex(dropped), prng.int(5, 80));
      await users.dropIndex(dropped);
    }
  }

  async #split(): Promise<void> {
    const prng = this.#prng;
    const admin = await this.#world.cluster.admin();
    const keys = [
      ['users', prng.int(0, initialUsers)],
      ['users#indexes', prng.int(0, 1)],
      ['users#indexes', prng.int(2, 4), '2'],
    ];
    for (const splitKey of keys) {
      await this.#world.pass(prng.int(0, 400));
      await admin.splitShard({ shardId: must(this.#world.shardIds().at(-1), 'a shard'), splitKey, wait: true });
    }
    admin.close();
  }

  async #observe(kv: Kv<User>): Promise<void> {
    const users = await kv.collection('users', { key: 'id', indexes: oldIndexes });
    while (!this.#isOver) {
      const lists = await kv.transaction(
        (tx) => Promise.all([collect(users.in(tx).list()), collect(users.in(tx).index('byEmail').list())]),
        { timeoutMs: patientTimeoutMs },
      );
      const [stored = [], indexed = []] = lists.map((list) => list.flatMap(({ value }) => value.email ?? []).sort());
      if (new Set(stored).size < stored.length || stored.join() !== indexed.join()) {
        this.problems.push(`the documents have ${stored.join()}, and the unique index ${indexed.join()}`);
      }
      await this.#world.pass(this.#prng.int(300, 1_200));
    }
  }
}

/** Recomputes the entries from the documented layout, and returns how the stored ones differ. */
async function compareEntries(kv: Kv<User>, nowMs: number): Promise<string[]> {
  const layout = kv.at('users#indexes');
  const { value } = await layout
    .typed(codecs.json)
    .get<{ indexes: { id: number; name: string; state: string }[] }>([0]);
  const documents = await collect(kv.at('users').list({}));
  const expected = new Map<string, number>();
  for (const [name, index] of Object.entries(indexes)) {
    const { id } = must(
      value?.indexes.find((one) => one.name === name && one.state === 'ready'),
      `the complete index ${name}`,
    );
    for (const { value: user, expiresAt } of documents) {
      const key: (KeyPart | null)[] = [id, ...index.on.map((field) => user[field]), 'unique' in index || user.id];
      if (!key.includes(null)) expected.set(JSON.stringify([key, [user.id]]), expiresAt ?? Infinity);
    }
  }
  const problems: string[] = [];
  for await (const entry of layout.typed(codecs.bytes).list({ start: [0, 0] })) {
    const name = JSON.stringify([entry.key, KeyCodec.whole.decode(Buffer.from(entry.value))]);
    // The entry of an expired document stays for two minutes.
    const [endMs, documentEndMs] = [entry.expiresAt ?? Infinity, expected.get(name) ?? nowMs];
    if (endMs > documentEndMs + 180_000) problems.push(`${name} is stale, or will be`);
    if (expected.delete(name) && endMs < documentEndMs) problems.push(`${name} expires before its document`);
  }
  return [...problems, ...[...expected.keys()].map((name) => `${name} is missing`)];
}

async function check(t: Test, world: SimWorld, seed: number): Promise<void> {
  await using kv = await connect<User>({ ...world.options(), timeoutMs: 10_000 });
  const trial = new Trial(world, seed);
  await trial.run(kv);
  await world.pass(ttlMsMax);
  t.strictSame(trial.problems, []);
  t.strictSame(await compareEntries(kv, world.newProcess().wallMs()), []);
  t.ok(trial.writes > 20, `${trial.writes} writes succeeded in ${Math.round(world.clock.nowMs)} ms`);
}

for (const seed of listSeeds(rounds(6))) {
  await t.test(`the indexes equal a recomputation, seed ${seed}`, async (t) => {
    const world = await SimWorld.startSingle();
    world.cluster.net.setConditions(0, 0, 2);
    await world.clock.resolve(check(t, world, seed), 120_000);
  });
}
