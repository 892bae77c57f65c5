import { deepStrictEqual, rejects, throws } from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect, isDeepStrictEqual } from 'node:util';
import { must } from '../../../../src/base/assert.js';
import { codecs, type Collection, type Entry, type Key, type KeyPart, type Kv } from '../../../../src/client/index.js';
import { KeyCodec } from '../../../../src/client/kv/key_codec.js';
import type { TestCluster } from '../../../../src/testing/index.js';
import { DocumentWriter } from '../../../../src/tools/cli/import/document_writer.js';
import { Draws, ids } from './draws.js';
import { type Call, compareParts, MapModel } from './map_model.js';
import { createSchema, defaultRole, type Features, type Id, type Library, type User, type Version } from './schemas.js';
import { callbackMs, hourMs, type Subject, wrapCollection, wrapView } from './subjects.js';

const olderIndexes = { byEmail: { on: ['email'], unique: true }, byJoined: { on: ['joined', 'stock'] } } as const;
const newerIndexes = {
  ...olderIndexes,
  byBadge: { on: ['badge'], unique: true },
  byRole: { on: ['role'] },
  byNote: { on: ['note', 'email'] },
  byDates: { on: ['joined', 'seen'] },
} as const;
const indexesOf: Record<Version, Record<string, { on: readonly (keyof User)[]; unique?: boolean }>> = {
  older: olderIndexes,
  newer: newerIndexes,
};

/** `users` is a collection, and `profiles` a typed view. */
type Place = 'users' | 'profiles';
const places: readonly Place[] = ['users', 'profiles'];

const writes = ['set', 'set', 'create', 'update', 'update', 'update', 'update', 'touch', 'touch', 'delete'] as const;
const reads = ['get', 'getMany', 'count'] as const;
const callsIn: Record<Place, readonly Call['name'][]> = {
  users: [...writes.filter((name) => name !== 'create'), ...reads, 'find'],
  profiles: ['set', 'set', ...reads],
};
/** It only detects a watch that never catches up. */
const watchWaitMsMax = 20_000;

/** What one version of the program has opened. */
interface Program extends Record<Place, Subject> {
  readonly version: Version;
  readonly collection: Collection<User, Id, typeof olderIndexes>;
  readonly view: Kv<User>;
  /** The documents as the watches have delivered them. */
  readonly watched: Record<Place, Map<Id, User>>;
}

async function collect<T>(list: AsyncIterable<T>): Promise<T[]> {
  const items: T[] = [];
  for await (const item of list) items.push(item);
  return items;
}

const toParts = (key: Key): KeyPart[] => (Array.isArray(key) ? [...(key as KeyPart[])] : [key as KeyPart]);
const show = (value: unknown): string => inspect(value, { depth: 5, breakLength: Infinity, compact: true });

/** Runs random steps on a cluster and on the model, and throws at the first difference. */
export class Trial {
  /** The steps so far, for the report of a failure. */
  readonly history: string[] = [];
  readonly features: Features;
  readonly #cluster: TestCluster;
  readonly #kv: Kv;
  readonly #library: Library;
  readonly #draws: Draws;
  readonly #models: Record<Place, MapModel>;
  readonly #programs: Program[] = [];
  readonly #watches: { stop(): unknown; ended: Promise<void> }[] = [];
  readonly #startMs: number;
  /** The entries that belong to neither place. */
  #neighbours: string[] = [];

  constructor(cluster: TestCluster, kv: Kv, library: Library, seed: number) {
    this.#cluster = cluster;
    this.#kv = kv;
    this.#library = library;
    this.#draws = new Draws(seed);
    this.features = this.#draws.features();
    this.#models = {
      users: new MapModel(this.features, ['email', 'badge']),
      profiles: new MapModel(this.features, []),
    };
    this.#startMs = cluster.now();
  }

  async run(steps: number): Promise<void> {
    const weighted: [number, () => Promise<void>][] = [
      [10, () => this.#call()],
      [6, () => this.#transact()],
      [2, () => this.#passHour()],
      [2, () => this.#useKey()],
      [2, () => this.#writeNeighbour()],
      [1, () => this.#undoDelete()],
      [1, () => this.#clear()],
    ];
    const choices = weighted.flatMap(([weight, step]) => Array<typeof step>(weight).fill(step));
    try {
      await this.#open('older');
      for (let step = 0; step < steps; step++) {
        await (step === Math.floor(steps / 5) ? this.#open('newer') : this.#draws.pick(choices)());
        await this.#check();
      }
    } finally {
      for (const watch of this.#watches) await Promise.all([watch.stop(), watch.ended]);
    }
  }

  async #open(version: Version): Promise<void> {
    this.history.push(`the ${version} version starts`);
    const schema = createSchema(this.#library, this.features, version);
    const indexes = indexesOf[version] as typeof olderIndexes;
    const collection = await this.#kv.collection('users', { schema, key: 'id', indexes });
    const view = this.#kv.at('profiles').typed(schema);
    const watched = { users: new Map<Id, User>(), profiles: new Map<Id, User>() };
    const program = { version, collection, view, watched, users: wrapCollection(collection), profiles: wrapView(view) };
    this.#programs.push(program);
    for (const place of places) this.#watch(program[place], watched[place]);
  }

  #watch(subject: Subject, watched: Map<Id, User>): void {
    const changes = subject.watch();
    const follow = async (): Promise<void> => {
      for await (const batch of changes) {
        for (const change of batch) {
          const key = toParts(change.type === 'set' ? change.entry.key : change.key);
          deepStrictEqual(key.length, 1, `a watch has delivered ${show(key)}`);
          if (change.type === 'set') watched.set(key[0] as Id, change.entry.value);
          else watched.delete(key[0] as Id);
        }
      }
    };
    this.#watches.push({ stop: () => changes.return?.(), ended: follow() });
  }

  get #newest(): Program {
    return must(this.#programs.at(-1), 'a program');
  }

  async #call(): Promise<void> {
    const draws = this.#draws;
    const [program, place] = [draws.pick(this.#programs), draws.pick([...places, 'users'] as const)];
    const call = draws.call(draws.pick([...writes, ...writes, ...reads]), program.version, draws.pick(ids));
    await this.#run(program, place, call);
  }

  async #run(program: Program, place: Place, call: Call): Promise<void> {
    this.history.push(`${place} ${show(call)}`);
    this.#compare(await program[place].run(call), this.#apply(place, call), 'the result');
  }

  #apply(place: Place, call: Call): unknown {
    return this.#models[place].apply(call);
  }

  /** Starts calls without awaiting them, mostly on one id. They must behave as if each had awaited the one before. */
  async #transact(): Promise<void> {
    const draws = this.#draws;
    const [sharedId, aborts] = [draws.pick(ids), draws.chance(0.1)];
    const planned = Array.from({ length: draws.int(2, 6) }, () => {
      const [program, place] = [draws.pick(this.#programs), draws.chance(0.75) ? 'users' : 'profiles'] as const;
      const id = draws.chance(0.7) ? sharedId : draws.pick(ids);
      return {
        program,
        place,
        call: draws.call(draws.pick(callsIn[place]), program.version, id),
        pauses: draws.chance(0.3),
      };
    });
    const lines = planned.map(({ place, call, pauses }) => `\n  ${pauses ? 'later, ' : ''}${place} ${show(call)}`);
    this.history.push(`a transaction that ${aborts ? 'aborts' : 'commits'}:${lines.join('')}`);
    const abort = new Error('the callback gives up');
    let results: unknown[] = [];
    await this.#kv
      .transaction(async (tx) => {
        const pending: Promise<unknown>[] = [];
        for (const { program, place, call, pauses } of planned) {
          // A call can so begin while the callback of an earlier update() is waiting.
          if (pauses) await sleep(callbackMs / 2);
          pending.push(program[place].runIn(tx, call));
        }
        results = await Promise.all(pending);
        if (aborts) throw abort;
      })
      .catch((error: unknown) => {
        if (error !== abort) throw error;
      });
    const before = places.map((place) => [this.#models[place], new Map(this.#models[place].rows)] as const);
    const expected = planned.map(({ place, call }) => this.#apply(place, call));
    if (aborts) for (const [model, rows] of before) model.rows = rows;
    this.#compare(results, expected, 'the results in the transaction');
  }

  async #passHour(): Promise<void> {
    this.history.push('an hour passes');
    await this.#cluster.advance(hourMs);
    for (const place of places) this.#models[place].passHour();
  }

  /** Hands the key of an entry back to its source, and to a checked write of its own or another view. */
  async #useKey(): Promise<void> {
    const [draws, kv] = [this.#draws, this.#kv];
    const [program, place] = [draws.pick(this.#programs), draws.pick(places)];
    const entries = await collect(program[place].list());
    if (entries.length === 0) return;
    const listed = draws.pick(entries);
    const [{ id }, { version }] = [listed.value, program];
    const other = draws.pick([kv, kv, kv.at(place)]);
    this.history.push(`the key of ${place} ${show(id)} is used, with ${other === kv ? 'the client' : 'its view'}`);
    const again = await (place === 'users' ? program.collection.get(listed.key) : program.view.get(listed.key));
    this.#compare([again.value, again.revision], [listed.value, listed.revision], 'get(entry.key)');
    const entry = draws.pick([listed, again]);
    if (place === 'users') {
      deepStrictEqual(await program.collection.delete(entry.key), this.#apply(place, { name: 'delete', version, id }));
      return;
    }
    const user = draws.user(program.version, id);
    const begun = other.atomic().check(entry);
    if (other === kv) throws(() => begun.delete(entry.key), /another prefix/);
    const write = kv
      .at(place)
      .typed(createSchema(this.#library, this.features, program.version))
      .in(begun);
    const deletes = draws.chance(0.3);
    deepStrictEqual((await (deletes ? write.delete(entry.key) : write.set(entry.key, user)).commit()).ok, true);
    this.#apply(place, deletes ? { name: 'delete', version, id } : { name: 'set', version, user, expiry: null });
  }

  async #writeNeighbour(): Promise<void> {
    const [draws, kv] = [this.#draws, this.#kv];
    const id = draws.pick(ids);
    // It would be a valid document, and take unique values.
    const value = draws.pick<unknown>([draws.user('newer', id), 'no document']);
    const key = draws.pick<Key | null>([null, ['users', id, 'draft'], ['users', id, id], ['users'], ['users2', id]]);
    this.history.push(`a neighbour is written: ${key === null ? `a collection below ${show(id)}` : show(key)}`);
    if (key !== null) await kv.set(key, value);
    else {
      const posts = await (kv as Kv<User>).at('users', id).collection('posts', { key: 'id', indexes: olderIndexes });
      await posts.set(draws.user('newer', 1));
    }
    this.#neighbours = (await this.#readKeyspace()).neighbours;
  }

  /** The manual restores a document with an import. */
  async #undoDelete(): Promise<void> {
    const { rows } = this.#models.users;
    const id = this.#draws.pick(ids);
    const row = rows.get(id);
    if (row === undefined) return;
    this.history.push(`${show(id)} is deleted and restored`);
    const { collection } = this.#newest;
    const { value } = await this.#kv.get(['users', id]);
    await collection.delete(id);
    await rejects(this.#kv.set(['users', id], value), /collection .*users/);
    const stored = Buffer.from(JSON.stringify(value));
    await new DocumentWriter(this.#kv).set(KeyCodec.whole.encode(['users', id]), stored, { tag: codecs.json.tag });
    rows.set(id, { ...row, expiresAtHour: null });
  }

  async #clear(): Promise<void> {
    const program = this.#draws.pick(this.#programs);
    const place = this.#draws.pick([...places, null, null]);
    if (place !== null) return this.#run(program, place, { name: 'clear', version: program.version });
    this.history.push('the cluster is cleared');
    await this.#cluster.clear();
    for (const one of places) this.#models[one].rows.clear();
    this.#neighbours = [];
    if (this.#draws.chance(0.5)) {
      this.history.push('a program that knows only the older indexes opens the collection');
      await (this.#kv as Kv<User>).collection('users', { key: 'id', indexes: olderIndexes });
    }
    // Any program may be the first to write.
    await this.#run(program, 'users', this.#draws.call('set', program.version, this.#draws.pick(ids)));
  }

  async #check(): Promise<void> {
    await Promise.all(this.#programs.flatMap((program) => places.map((place) => this.#checkReads(program, place))));
    for (const program of this.#programs) await this.#checkIndexes(program);
    const before = await this.#readKeyspace();
    await Promise.all(places.map((place) => this.#updateNothing(place)));
    const [after, ...findings] = await Promise.all([
      this.#readKeyspace(),
      ...this.#programs.map(({ collection }) => collection.verify({ repair: false })),
    ]);
    deepStrictEqual(after.documents, before.documents, 'update(id, (old) => old) has changed a stored value');
    deepStrictEqual(after.neighbours, this.#neighbours, 'another key has changed');
    for (const found of findings) this.#compare(found, { missing: 0, stale: 0, violations: [] }, 'verify()');
  }

  async #checkReads(program: Program, place: Place): Promise<void> {
    const [{ version, watched }, model] = [program, this.#models[place]];
    const what = `${place} of the ${version} version`;
    const [entries, many, count, ...singles] = await Promise.all([
      collect(program[place].list()),
      program[place].run({ name: 'getMany', version, ids }),
      program[place].run({ name: 'count', version }),
      ...ids.map((id) => program[place].run({ name: 'get', version, id })),
    ]);
    const [expected, byId] = [model.list(version), ids.map((id) => model.get(version, id))];
    this.#compare([singles, many, count], [byId, byId, expected.length], `get(), getMany() and count() in ${what}`);
    this.#compare(
      entries.map((entry) => [toParts(entry.key), entry.value, this.#toHour(entry)]),
      expected.map((user) => [[user.id], user, model.rows.get(user.id)?.expiresAtHour]),
      `list() in ${what}`,
    );
    const readWatched = (): unknown => this.#fillRole(ids.map((id) => watched[place].get(id) ?? null));
    const untilMs = this.#cluster.now() + watchWaitMsMax;
    while (!isDeepStrictEqual(readWatched(), this.#fillRole(byId)) && this.#cluster.now() < untilMs) await sleep(1);
    this.#compare(readWatched(), byId, `watch() in ${what}`);
  }

  #toHour({ expiresAt }: Entry<User>): number | null {
    return expiresAt === null ? null : Math.ceil((expiresAt - this.#startMs) / hourMs);
  }

  async #checkIndexes({ collection, version }: Program): Promise<void> {
    const users = (await collect(collection.list())).map(({ value }) => value);
    const checks = Object.entries(indexesOf[version]).map(async ([name, { on, unique }]) => {
      const toValues = (user: User): unknown[] => on.map((field) => user[field]);
      // JSON stores a date as text, so an index sorts that text by time too.
      const toPart = (user: User, field: keyof User): unknown =>
        field === 'joined' || field === 'seen' ? new Date(user[field]) : user[field];
      const compare = (one: User, other: User): number =>
        [...on, 'id' as const].reduce(
          (order, field) => order || compareParts(toPart(one, field), toPart(other, field)),
          0,
        );
      const expected = users.filter((user) => !toValues(user).includes(undefined)).sort(compare);
      const listIndex = async (range: object): Promise<User[]> =>
        (await collect(collection.index(name as 'byEmail').list(range))).map(({ value }) => value);
      const what = `${name} of the ${version} version`;
      const prefix = expected.slice(-1).flatMap(toValues).slice(0, 1);
      const [all, some] = await Promise.all([listIndex({}), listIndex({ prefix })]);
      this.#compare(all, expected, what);
      const matching = expected.filter((user) => isDeepStrictEqual(toValues(user).slice(0, 1), prefix));
      this.#compare(some, matching, `${what} with the prefix ${show(prefix)}`);
      const distinct = new Set(expected.map((user) => show(toValues(user))));
      if (unique === true) deepStrictEqual(distinct.size, expected.length, `${what} has a value twice`);
    });
    await Promise.all(checks);
  }

  /** It takes one document, because rewriting all of them would repair the index entries that a step has missed. */
  async #updateNothing(place: Place): Promise<void> {
    const [{ collection, view, version }, id] = [this.#draws.pick(this.#programs), this.#draws.pick(ids)];
    const options = { keepExpiry: true };
    const { value } = await (place === 'users'
      ? collection.update(id, (old) => old, options)
      : view.update([id], (old) => old, options));
    this.#compare(value, this.#models[place].get(version, id), `update(${show(id)}, (old) => old) in ${place}`);
  }

  /** Reads the stored forms, without the state that the collection keeps for itself. */
  async #readKeyspace(): Promise<{ documents: unknown[]; neighbours: string[] }> {
    const [documents, neighbours]: [unknown[], string[]] = [[], []];
    for await (const { key, value, revision } of this.#kv.list({})) {
      const parts = toParts(key);
      if (parts.length === 2 && places.includes(parts[0] as Place)) documents.push([parts, value]);
      else if (parts[0] !== 'users#indexes') neighbours.push(show([parts, revision]));
    }
    return { documents, neighbours };
  }

  #compare(found: unknown, expected: unknown, what: string): void {
    const [one, other] = [this.#fillRole(found), this.#fillRole(expected)];
    if (!isDeepStrictEqual(one, other)) throw new Error(`${what} is\n  ${show(one)}, but should be\n  ${show(other)}`);
  }

  /** A version that keeps unknown fields can tell whether the newer default has been stored. Either is right. */
  #fillRole(value: unknown): unknown {
    if (this.features.strips || !this.features.defaults) return value;
    if (Array.isArray(value)) return value.map((item) => this.#fillRole(item));
    return typeof value === 'object' && value !== null && 'stock' in value ? { role: defaultRole, ...value } : value;
  }
}
