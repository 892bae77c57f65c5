import * as v from 'valibot';
import { z } from 'zod';
import type { Schema } from '../../../../src/client/index.js';

/* Two versions of a schema in each library, and their meaning, which is written without a library. */

export type Id = number | string;
export type Version = 'older' | 'newer';
export type Library = 'Zod' | 'Valibot';

/** An input or an output of either version. Only the newer one knows `role`, `badge`, `zip` and `weight`. */
export interface User {
  id: Id;
  stock: number;
  price: number;
  size: string | number;
  joined: string | Date;
  seen: string;
  address: { city: string; zip?: string };
  tags: { name: string; weight?: number }[];
  email?: string;
  note?: string;
  role?: string;
  badge?: string;
  /** Neither version knows it. */
  extra?: number;
}

export interface Features {
  /** `note` and `role` have defaults. */
  readonly defaults: boolean;
  /** `email` is in lower case. */
  readonly normalizes: boolean;
  /** `size` and `joined` change their type, and `price` changes again whenever it is parsed. */
  readonly transforms: boolean;
  /** Unknown fields are removed at every depth. */
  readonly strips: boolean;
}

export const defaultRole = 'member';
const defaultNote = 'none';
const toCents = (price: number): number => price * 100;
const toDate = (text: string): Date => new Date(text);

function createZodSchema({ defaults, normalizes, transforms, strips }: Features, version: Version): unknown {
  const object = (shape: z.ZodRawShape): z.ZodType => (strips ? z.object(shape) : z.looseObject(shape));
  const ifNewer = (shape: z.ZodRawShape): z.ZodRawShape => (version === 'newer' ? shape : {});
  const text = (fallback: string): z.ZodType => (defaults ? z.string().default(fallback) : z.string().optional());
  return object({
    id: z.union([z.number(), z.string()]),
    stock: z.number(),
    price: transforms ? z.number().transform(toCents) : z.number(),
    size: transforms ? z.string().transform(Number) : z.string(),
    joined: transforms ? z.string().transform(toDate) : z.string(),
    seen: z.string(),
    address: object({ city: z.string(), ...ifNewer({ zip: z.string().optional() }) }),
    tags: z.array(object({ name: z.string(), ...ifNewer({ weight: z.number().optional() }) })),
    email: (normalizes ? z.string().toLowerCase() : z.string()).optional(),
    note: text(defaultNote),
    ...ifNewer({ role: text(defaultRole), badge: z.string().optional() }),
  });
}

function createValibotSchema({ defaults, normalizes, transforms, strips }: Features, version: Version): unknown {
  const object = (shape: v.ObjectEntries): v.GenericSchema => (strips ? v.object(shape) : v.looseObject(shape));
  const ifNewer = (shape: v.ObjectEntries): v.ObjectEntries => (version === 'newer' ? shape : {});
  const text = (fallback: string): v.GenericSchema => v.optional(v.string(), defaults ? fallback : undefined);
  return object({
    id: v.union([v.number(), v.string()]),
    stock: v.number(),
    price: transforms ? v.pipe(v.number(), v.transform(toCents)) : v.number(),
    size: transforms ? v.pipe(v.string(), v.transform(Number)) : v.string(),
    joined: transforms ? v.pipe(v.string(), v.transform(toDate)) : v.string(),
    seen: v.string(),
    address: object({ city: v.string(), ...ifNewer({ zip: v.optional(v.string()) }) }),
    tags: v.array(object({ name: v.string(), ...ifNewer({ weight: v.optional(v.number()) }) })),
    email: v.optional(normalizes ? v.pipe(v.string(), v.toLowerCase()) : v.string()),
    note: text(defaultNote),
    ...ifNewer({ role: text(defaultRole), badge: v.optional(v.string()) }),
  });
}

export function createSchema(library: Library, features: Features, version: Version): Schema<User> {
  return (library === 'Zod' ? createZodSchema : createValibotSchema)(features, version) as Schema<User>;
}

/** Returns what a version keeps of an input, without the transforms. */
export function accept({ defaults, normalizes, strips }: Features, version: Version, input: User): User {
  const user = structuredClone(input);
  if (strips) delete user.extra;
  if (strips && version === 'older') {
    delete user.role;
    delete user.badge;
    delete user.address.zip;
    for (const tag of user.tags) delete tag.weight;
  }
  if (normalizes && user.email !== undefined) user.email = user.email.toLowerCase();
  if (defaults) user.note ??= defaultNote;
  if (defaults && version === 'newer') user.role ??= defaultRole;
  return user;
}

/** Returns what a version reads after any version has accepted `input`. */
export function read(features: Features, version: Version, input: User): User {
  const user = accept(features, version, input);
  if (!features.transforms) return user;
  return { ...user, price: toCents(user.price), size: Number(user.size), joined: new Date(user.joined) };
}
