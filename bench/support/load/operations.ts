import { randomBytes } from 'node:crypto';
import { must } from '../../../src/base/assert.js';
import type { Key, Kv, MaybeEntry } from '../../../src/client/index.js';
import { Chooser, mixes } from '../ycsb.js';
import type { LoadRequest } from './protocol.js';

/** Makes one call. `key` is a number below the request's `keys`. */
export type Operation = (key: number, caller: number) => Promise<unknown>;

/** The part of `kv.transaction()` that a transfer uses. Older builds do not have the method. */
interface Transactional {
  transaction(
    callback: (tx: {
      getMany<T>(keys: readonly Key[]): Promise<MaybeEntry<T>[]>;
      set(key: Key, value: unknown): unknown;
    }) => Promise<void>,
  ): Promise<void>;
}

interface User {
  readonly id: number;
  readonly email: string;
  readonly team: number;
}

const userIndexes = { byEmail: { on: ['email'], unique: true }, byTeam: { on: ['team'] } } as const;

/** The number of rows that one `list` operation reads. */
export const listedRows = 2_000;

/** The operations of the Node.js load generator, written as an application would write them. */
export class Operations {
  readonly #kv: Kv;
  /** The number of records that YCSB has inserted in addition to the preloaded ones. */
  #inserted = 0;
  #users: Promise<{ set(document: User): Promise<unknown> }> | null = null;

  constructor(kv: Kv) {
    this.#kv = kv;
  }

  create(request: LoadRequest): Operation {
    const kv = this.#kv;
    const bytes = randomBytes(request.valueBytes);
    const record = createRecord(request.valueBytes);
    switch (request.operation) {
      case 'fill bytes':
      case 'put bytes':
        return (key) => kv.raw.set(`user${key}`, bytes);
      case 'get bytes':
        return async (key) => must(await kv.raw.get(`user${key}`), 'a preloaded value');
      case 'fill':
      case 'put':
        return (key) => kv.set(['user', key], record);
      case 'get':
        return async (key) => must((await kv.get(['user', key])).value, 'a preloaded value');
      case 'get entry':
        return (key) => kv.get(['user', key]);
      case 'counter':
        return (key) => kv.increment(['counter', key]);
      case 'atomic':
        return async (_, ownCaller) => {
          const caller = (request.firstCaller ?? 0) + ownCaller;
          const write = kv.atomic().check({ key: ['order', caller, 'lock'], revision: null });
          const { ok } = await write
            .set(['order', caller, 'head'], record)
            .set(['order', caller, 'line'], record)
            .commit();
          if (!ok) throw new Error('the check of an absent key failed');
        };
      case 'list':
        return (key) => this.#list(Math.min(key, Math.max(0, request.keys - listedRows)), listedRows);
      case 'update':
        return () => kv.update<number>(['updated'], (old) => (old ?? 0) + 1);
      case 'increment':
        return () => kv.increment(['incremented']);
      case 'shared read':
        return (key) =>
          kv.transaction(async (tx) => {
            await tx.get(['settings']);
            tx.set(['saved', key], record);
          });
      case 'shared total':
        return (key) => kv.atomic().set(['row', key], record).sum(['total'], 1).commit();
      case 'set document':
        return async (id) => {
          const users = await (this.#users ??= kv.collection<User>('users', { key: 'id', indexes: userIndexes }));
          return users.set({ id, email: `${id}@example.com`, team: id % 100, ...record });
        };
      case 'transfer':
        return (from) => this.#transferInTransaction(chooseAccounts(from, request.keys));
      case 'transfer with atomic':
        return (from) => this.#transferWithAtomic(chooseAccounts(from, request.keys));
      default:
        return this.#ycsb(request, record);
    }
  }

  /** Checks the inserts of YCSB after a run without failures. @throws Error if the last one is missing */
  async verify({ operation, keys }: LoadRequest): Promise<void> {
    if (!operation.startsWith('YCSB')) return;
    const last = keys + this.#inserted - 1;
    if ((await this.#kv.get(['user', last])).value === null) throw new Error(`${operation}: record ${last} is missing`);
  }

  #transferInTransaction(accounts: readonly Key[]): Promise<void> {
    return (this.#kv as unknown as Transactional).transaction(async (tx) => {
      const [from, to] = await tx.getMany<number>(accounts);
      tx.set(must(from, 'an account').key, (from?.value ?? 0) - 1);
      tx.set(must(to, 'an account').key, (to?.value ?? 0) + 1);
    });
  }

  async #transferWithAtomic(accounts: readonly Key[]): Promise<void> {
    for (;;) {
      const entries = await this.#kv.getMany<number>(accounts);
      const [from, to] = [must(entries[0], 'an account'), must(entries[1], 'an account')];
      const write = this.#kv.atomic().check(from, to);
      if (
        (
          await write
            .set(from.key, (from.value ?? 0) - 1)
            .set(to.key, (to.value ?? 0) + 1)
            .commit()
        ).ok
      )
        return;
    }
  }

  #ycsb({ operation, keys }: LoadRequest, record: Readonly<Record<string, string>>): Operation {
    const kv = this.#kv;
    const mix = must(mixes[operation.replace('YCSB ', '')], `an operation named "${operation}"`);
    const chooser = new Chooser(mix, keys + this.#inserted, Math.floor(performance.now()));
    return async () => {
      switch (chooser.kind()) {
        case 'read':
          return kv.get(['user', chooser.record()]);
        case 'update':
          return kv.set(['user', chooser.record()], record);
        case 'insert':
          this.#inserted++;
          return kv.set(['user', chooser.insert()], record);
        case 'readModifyWrite':
          return kv.update<object>(['user', chooser.record()], (old) => ({ ...old, f1: record['f2'] }));
        case 'scan':
          return this.#list(chooser.record(), chooser.scanRows());
      }
    };
  }

  /** Reads up to `limit` records, and returns their number. */
  async #list(first: number, limit: number): Promise<number> {
    let rows = 0;
    for await (const { value } of this.#kv.list({ prefix: ['user'], start: ['user', first] }, { limit })) {
      if (value !== null) rows++;
    }
    return rows;
  }
}

/** Returns the key of the account `from` and that of another random account. */
function chooseAccounts(from: number, accounts: number): Key[] {
  const to = (from + 1 + Math.floor(Math.random() * (accounts - 1))) % accounts;
  return [from, to].map((account) => ['account', account]);
}

/** Returns ten text fields, as in YCSB, whose JSON encoding has `bytes` bytes (at least 81). */
export function createRecord(bytes: number): Record<string, string> {
  const fields = 10;
  const textBytes = Math.max(0, bytes - '{}'.length - fields * '"f0":"",'.length + ','.length);
  const entries = Array.from({ length: fields }, (_, i): [string, string] => {
    const length = Math.floor((textBytes + i) / fields);
    return [`f${i}`, randomBytes(length).toString('base64url').slice(0, length)];
  });
  return Object.fromEntries(entries);
}
