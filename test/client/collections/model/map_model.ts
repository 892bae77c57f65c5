import { accept, type Features, type Id, read, type User, type Version } from './schemas.js';

/** Times are whole hours. An entry that is written to live for `n` hours gets half an hour less. */
export type Expiry = number | 'keep' | null;

/** Changes the value that a callback gets, or the input that the model keeps. */
export interface Edit {
  readonly name: string;
  readonly apply: (user: User) => unknown;
}

export type Call = { readonly version: Version } & (
  | { readonly name: 'get' | 'delete'; readonly id: Id }
  | { readonly name: 'getMany'; readonly ids: readonly Id[] }
  | { readonly name: 'count' | 'clear' }
  | { readonly name: 'find'; readonly email: string }
  | { readonly name: 'set' | 'create'; readonly user: User; readonly expiry: Expiry }
  | { readonly name: 'touch'; readonly id: Id; readonly hours: number | null }
  | {
      readonly name: 'update';
      /** The result of the callback if there is no document. */
      readonly user: User;
      /** Null deletes the document. */
      readonly edit: Edit | null;
      readonly expiry: Expiry;
      readonly style: 'copies' | 'mutates' | 'waits';
    }
);

export interface Row {
  readonly input: User;
  readonly expiresAtHour: number | null;
}

export const duplicate = 'ALREADY_EXISTS';

/** Strings sort before numbers in a key. */
export function compareParts(one: unknown, other: unknown): number {
  if (typeof one !== typeof other) return typeof one === 'string' ? -1 : 1;
  return (one as number) < (other as number) ? -1 : Number((one as number) > (other as number));
}

/** A collection or a typed view, as a Map from ids to the inputs that were written. */
export class MapModel {
  rows = new Map<Id, Row>();
  readonly #features: Features;
  readonly #uniqueFields: readonly ('email' | 'badge')[];
  #hour = 0;

  constructor(features: Features, uniqueFields: readonly ('email' | 'badge')[]) {
    this.#features = features;
    this.#uniqueFields = uniqueFields;
  }

  passHour(): void {
    this.#hour++;
    for (const [id, { expiresAtHour }] of this.rows) if (expiresAtHour === this.#hour) this.rows.delete(id);
  }

  get(version: Version, id: Id): User | null {
    const row = this.rows.get(id);
    return row === undefined ? null : read(this.#features, version, row.input);
  }

  list(version: Version): User[] {
    return [...this.rows.keys()].sort(compareParts).flatMap((id) => this.get(version, id) ?? []);
  }

  /** Returns the result that the call must have. */
  apply(call: Call): unknown {
    const { version } = call;
    switch (call.name) {
      case 'get':
        return this.get(version, call.id);
      case 'getMany':
        return call.ids.map((id) => this.get(version, id));
      case 'count':
        return this.rows.size;
      case 'find':
        return this.list(version).find(({ email }) => email === call.email) ?? null;
      case 'delete':
        return this.rows.delete(call.id);
      case 'clear':
        this.rows.clear();
        return undefined;
      case 'set':
        return this.#write(accept(this.#features, version, call.user), call.expiry) ? undefined : duplicate;
      case 'create':
        if (this.rows.has(call.user.id)) return false;
        return this.#write(accept(this.#features, version, call.user), call.expiry) || duplicate;
      case 'touch': {
        const row = this.rows.get(call.id);
        return row !== undefined && this.#write(row.input, call.hours);
      }
      case 'update':
        return this.#update(call);
    }
  }

  #update({ version, user, edit, expiry }: Extract<Call, { name: 'update' }>): unknown {
    if (edit === null) {
      this.rows.delete(user.id);
      return null;
    }
    const old = structuredClone(this.rows.get(user.id)?.input);
    if (old !== undefined) edit.apply(old);
    // The newer version knows every field that the older one must leave as it is.
    const input = old === undefined ? accept(this.#features, version, user) : accept(this.#features, 'newer', old);
    return this.#write(input, expiry) ? this.get(version, user.id) : duplicate;
  }

  #write(input: User, expiry: Expiry): boolean {
    const others = [...this.rows.values()].map((row) => row.input).filter(({ id }) => id !== input.id);
    const isTaken = (field: 'email' | 'badge'): boolean =>
      input[field] !== undefined && others.some((other) => other[field] === input[field]);
    if (this.#uniqueFields.some(isTaken)) return false;
    const kept = expiry === 'keep' ? (this.rows.get(input.id)?.expiresAtHour ?? null) : null;
    this.rows.set(input.id, { input, expiresAtHour: typeof expiry === 'number' ? this.#hour + expiry : kept });
    return true;
  }
}
