import { setTimeout as sleep } from 'node:timers/promises';
import { hasErrorCode } from '../../../../src/client/errors.js';
import type { Change, Collection, Entry, Kv, Transaction } from '../../../../src/client/index.js';
import { type Call, duplicate, type Expiry } from './map_model.js';
import type { Id, User } from './schemas.js';

/* A collection and a typed view behind one interface, whose results have the form of the model's. */

export const hourMs = 3_600_000;
/** The time that a waiting callback of update() takes. */
export const callbackMs = 10;

export interface Subject {
  run(call: Call): Promise<unknown>;
  runIn(tx: Transaction, call: Call): Promise<unknown>;
  list(): AsyncIterable<Entry<User>>;
  watch(): AsyncIterableIterator<readonly Change<User>[]>;
}

/** The half hour keeps the time that the calls take from deciding whether an entry has expired. */
const toTtlMs = (hours: number): number => (hours - 0.5) * hourMs;
const toTouchMs = (hours: number | null): number | null => (hours === null ? null : toTtlMs(hours));
const toValues = (entries: readonly { readonly value: unknown }[]): unknown[] => entries.map(({ value }) => value);

function toOptions(expiry: Expiry): { expireIn?: number; keepExpiry?: boolean } {
  if (expiry === null) return {};
  return expiry === 'keep' ? { keepExpiry: true } : { expireIn: toTtlMs(expiry) };
}

function toUpdateOptions(expiry: Expiry): { expireIn?: number | null } {
  return expiry === 'keep' ? {} : { expireIn: toTouchMs(expiry) };
}

function toCallback({ user, edit, style }: Extract<Call, { name: 'update' }>) {
  const change = (old: User | null): User | null => {
    if (edit === null) return null;
    if (old === null) return structuredClone(user);
    const next = style === 'mutates' ? old : structuredClone(old);
    edit.apply(next);
    return next;
  };
  return style === 'waits' ? (old: User | null) => sleep(callbackMs).then(() => change(old)) : change;
}

function allowDuplicate(error: unknown): string {
  if (hasErrorCode(error, 'ALREADY_EXISTS') && error.details.reason === 'DUPLICATE') return duplicate;
  throw error;
}

function unsupported({ name }: Call): never {
  throw new Error(`${name}() does not exist here`);
}

export function wrapCollection(users: Collection<User, Id, { byEmail: { on: readonly ['email'] } }>): Subject {
  const run = async (call: Call): Promise<unknown> => {
    switch (call.name) {
      case 'get':
        return (await users.get(call.id)).value;
      case 'getMany':
        return toValues(await users.getMany(call.ids));
      case 'count':
        return users.count();
      case 'find':
        return (await users.index('byEmail').get([call.email])).value;
      case 'set':
        return users.set(call.user, toOptions(call.expiry)).then(() => undefined);
      case 'create':
        return (await users.create(call.user, toOptions(call.expiry))) !== null;
      case 'update':
        return (await users.update(call.user.id, toCallback(call), toUpdateOptions(call.expiry))).value;
      case 'touch':
        return users.touch(call.id, toTouchMs(call.hours));
      case 'delete':
        return users.delete(call.id);
      case 'clear':
        return users.clear();
    }
  };
  const runIn = async (tx: Transaction, call: Call): Promise<unknown> => {
    const joined = users.in(tx);
    switch (call.name) {
      case 'get':
        return (await joined.get(call.id)).value;
      case 'getMany':
        return toValues(await joined.getMany(call.ids));
      case 'count':
        return joined.count();
      case 'find':
        return (await joined.index('byEmail').get([call.email])).value;
      case 'set':
        return joined.set(call.user, toOptions(call.expiry));
      case 'update':
        return joined.update(call.user.id, toCallback(call), toUpdateOptions(call.expiry));
      case 'touch':
        return joined.touch(call.id, toTouchMs(call.hours));
      case 'delete':
        return joined.delete(call.id);
      case 'create':
      case 'clear':
        return unsupported(call);
    }
  };
  return {
    run: (call) => run(call).catch(allowDuplicate),
    runIn: (tx, call) => runIn(tx, call).catch(allowDuplicate),
    list: () => users.list(),
    watch: () => users.watch({}),
  };
}

export function wrapView(view: Kv<User>): Subject {
  const run = async (call: Call): Promise<unknown> => {
    switch (call.name) {
      case 'get':
        return (await view.get([call.id])).value;
      case 'getMany':
        return toValues(await view.getMany(call.ids.map((id) => [id])));
      case 'count':
        return view.count({});
      case 'set':
        await view.atomic().set([call.user.id], call.user, toOptions(call.expiry)).commit();
        return undefined;
      case 'create':
        return (await view.create([call.user.id], call.user, toOptions(call.expiry))) !== null;
      case 'update':
        return (await view.update([call.user.id], toCallback(call), toUpdateOptions(call.expiry))).value;
      case 'touch':
        return view.touch([call.id], toTouchMs(call.hours));
      case 'delete':
        return view.delete([call.id]);
      case 'clear':
        return view.clear();
      case 'find':
        return unsupported(call);
    }
  };
  const runIn = async (tx: Transaction, call: Call): Promise<unknown> => {
    const joined = view.in(tx);
    if (call.name === 'get') return (await joined.get([call.id])).value;
    if (call.name === 'getMany') return toValues(await joined.getMany(call.ids.map((id) => [id])));
    if (call.name === 'count') return joined.count({});
    if (call.name !== 'set') return unsupported(call);
    joined.set([call.user.id], call.user, toOptions(call.expiry));
    return undefined;
  };
  return { run, runIn, list: () => view.list({}), watch: () => view.watch({}) };
}
