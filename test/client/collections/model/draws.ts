import { Prng } from '../../../../src/base/prng.js';
import type { Call, Edit, Expiry } from './map_model.js';
import type { Features, Id, User, Version } from './schemas.js';

/** There are few ids and unique values, so that calls collide. Some are prefixes of others. */
export const ids: readonly Id[] = [1, 2, 10, '1', 'a', 'ab'];
const emails = ['ada@x', 'Ada@X', 'bob@x', 'BOB@x', 'cy@x', 'di@x', 'ed@x'];
const dates = ['-000002', '-000001', '1969', '2024', '+010000'].map((year) => `${year}-07-20T20:17:00.000Z`);

/** The random choices of one trial. */
export class Draws extends Prng {
  pick<T>(choices: readonly T[]): T {
    return choices[this.int(0, choices.length - 1)] as T;
  }

  features(): Features {
    const draw = (): boolean => this.chance(0.75);
    return { defaults: draw(), normalizes: draw(), transforms: draw(), strips: draw() };
  }

  user(version: Version, id: Id): User {
    const maybe = <T extends object>(fields: T): T | object => (this.chance(0.6) ? fields : {});
    const ifNewer = <T extends object>(fields: T): T | object => (version === 'newer' ? maybe(fields) : {});
    return {
      id,
      stock: this.int(0, 20),
      price: this.int(1, 9),
      size: String(this.int(8, 12)),
      joined: this.pick(dates),
      seen: this.pick(dates),
      address: { city: this.pick(['Oslo', 'Rome']), ...ifNewer({ zip: String(this.int(100, 999)) }) },
      tags: ['x', 'y'].slice(this.int(0, 2)).map((name) => ({ name, ...ifNewer({ weight: this.int(1, 9) }) })),
      ...maybe({ email: this.pick(emails) }),
      ...maybe({ note: 'written' }),
      ...maybe({ extra: this.int(1, 9) }),
      ...ifNewer({ role: this.pick(['admin', 'guest']) }),
      ...ifNewer({ badge: `b${this.int(1, 5)}` }),
    };
  }

  call(name: Call['name'], version: Version, id: Id): Call {
    switch (name) {
      case 'get':
      case 'delete':
        return { name, version, id };
      case 'getMany':
        return { name, version, ids: [id, this.pick(ids), this.pick(ids)] };
      case 'count':
      case 'clear':
        return { name, version };
      case 'find':
        return { name, version, email: this.pick(emails).toLowerCase() };
      case 'set':
        return { name, version, user: this.user(version, id), expiry: this.#expiry() };
      case 'create':
        return { name, version, user: this.user(version, id), expiry: this.pick([null, 1, 2]) };
      case 'touch':
        return { name, version, id, hours: this.pick([null, 1, 2, 3]) };
      case 'update': {
        const edit = this.chance(0.1) ? null : this.#edit(version);
        const style = this.pick(['copies', 'mutates', 'waits'] as const);
        return { name, version, user: this.user(version, id), edit, expiry: this.#expiry(), style };
      }
    }
  }

  #expiry(): Expiry {
    return this.pick([null, 'keep', 1, 1, 2]);
  }

  /** A new input never equals the output that it replaces, or a reader could not tell that it is a change. */
  #edit(version: Version): Edit {
    const [number, email, joined] = [this.int(1, 9), this.pick(emails), this.pick(dates)];
    const edits: Record<string, Edit['apply']> = {
      nothing: () => undefined,
      [`stock -= ${number}`]: (user) => (user.stock -= number),
      [`stock += ${number}`]: (user) => (user.stock += number),
      [`price = ${number}`]: (user) => (user.price = number),
      [`size = '${number}'`]: (user) => (user.size = String(number)),
      [`joined = ${joined}`]: (user) => (user.joined = joined),
      [`email = ${email}`]: (user) => (user.email = email),
      [`extra = ${number}`]: (user) => (user.extra = number),
      [`address.city = c${number}`]: (user) => (user.address.city = `c${number}`),
      [`tags.push(t${number})`]: (user) => user.tags.push({ name: `t${number}` }),
      'delete email': (user) => delete user.email,
      'delete note': (user) => delete user.note,
    };
    if (version === 'newer') {
      edits[`badge = b${number}`] = (user) => (user.badge = `b${number}`);
      edits['role = admin'] = (user) => (user.role = 'admin');
      edits['delete role'] = (user) => delete user.role;
    }
    const [name, apply] = this.pick(Object.entries(edits));
    return { name, apply };
  }
}
