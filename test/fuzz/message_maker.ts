import { BinaryWriter } from '@bufbuild/protobuf/wire';
import { loadSync, type ServiceDefinition } from '@grpc/proto-loader';
import { must } from '../../src/base/assert.js';
import type { Prng } from '../../src/base/prng.js';

/** The parts of a protobuf field descriptor that are used here. */
export interface Field {
  readonly name: string;
  readonly number: number;
  readonly label: string;
  readonly type: string;
  readonly typeName: string;
}

const files = ['access', 'admin', 'kv', 'members', 'metadata', 'placement', 'recover'];
const types = loadSync([...files.map((name) => `skerry/v1/${name}.proto`), 'skerry/gateway/v1/gateway.proto'], {
  includeDirs: ['proto'],
});

/** Returns the fields of a message type, or null for the entry of a map, which has no descriptor of its own. */
export function listFields(type: string, scope = 'skerry.v1'): readonly Field[] | null {
  return (types[`${scope}.${type}`]?.type as { readonly field: readonly Field[] } | undefined)?.field ?? null;
}

/** Returns the name of the request type of the RPC with the given path. */
export function findRequestType(path: string): string {
  const [, service = '', method = ''] = path.split('/');
  const calls = must(types[service], service) as ServiceDefinition;
  return (must(calls[method], method).requestType.type as { readonly name: string }).name;
}

/** The types of the values of the maps whose keys are ids, by field name. */
const mapValueTypes: Readonly<Record<string, string>> = { byMemberId: 'Lineage', byWitnessId: 'Anchor' };

const depthMax = 6;
const numbers = [0, 1, 1, 2, 3, 11, 255, 4_097, 2 ** 31, 2 ** 32 - 1, 2 ** 53 - 1] as const;
const texts = ['', 'a', 'a', 'b', 'c', 'default', '\0', '\xff\xff', 'host:1', 'a'.repeat(4_096), 'b'.repeat(9_000)];

/**
 * Generates well-formed protocol messages with extreme or contradictory field values. Keys and numbers come
 * from small sets, so that requests interact with the effects of earlier ones.
 */
export class MessageMaker {
  readonly #prng: Prng;
  /** Valid values, by field name, for the fields that a request needs to pass validation. They are always set. */
  readonly #known: Readonly<Record<string, readonly (number | string)[]>>;

  constructor(prng: Prng, known: Readonly<Record<string, readonly (number | string)[]>> = {}) {
    this.#prng = prng;
    // Counters have eight bytes.
    this.#known = { operand: ['12345678'], ...known };
  }

  pick<T>(choices: readonly T[]): T {
    return must(choices[this.#prng.int(0, choices.length - 1)], 'a choice');
  }

  key(): Buffer {
    return Buffer.from(this.pick(texts), 'latin1');
  }

  /** Generates a request for the RPC with the given path. */
  request(path: string): Buffer {
    return this.message(findRequestType(path), 0, path.slice(1, path.lastIndexOf('.')));
  }

  /** Generates a message. `type` is its name in the .proto files. */
  message(type: string, depth = 0, scope = 'skerry.v1'): Buffer {
    const fields = must(listFields(type, scope), type);
    const writer = new BinaryWriter();
    for (const field of fields) {
      const isKnown = field.name in this.#known;
      const count = isKnown ? 1 : this.pick(field.label === 'LABEL_REPEATED' ? [0, 1, 1, 2, 3] : [0, 1, 1]);
      for (let left = depth < depthMax ? count : 0; left > 0; left--) this.#write(writer, field, depth, scope);
    }
    return Buffer.from(writer.finish());
  }

  #write(writer: BinaryWriter, { name, number, type, typeName }: Field, depth: number, scope: string): void {
    const known = this.#known[name];
    const tag = number << 3;
    const valueType = mapValueTypes[name];
    if (valueType !== undefined) {
      const value = this.message(valueType, depth + 1, scope);
      const entry = new BinaryWriter().uint32(8).uint64(this.pick(numbers)).uint32(18).bytes(value);
      writer.uint32(tag | 2).bytes(entry.finish());
    } else if (type === 'TYPE_MESSAGE' && !(`${scope}.${typeName.split('.').at(-1)}` in types)) {
      // An entry of a map of strings.
      const entry = new BinaryWriter().uint32(10).bytes(this.key()).uint32(18).bytes(this.key());
      writer.uint32(tag | 2).bytes(entry.finish());
    } else if (type === 'TYPE_MESSAGE') {
      const nested = this.message(must(typeName.split('.').at(-1), 'a type'), depth + 1, scope);
      writer.uint32(tag | 2).bytes(nested);
    } else if (type === 'TYPE_BYTES' || type === 'TYPE_STRING') {
      const text = String(this.pick(known ?? texts));
      writer.uint32(tag | 2).bytes(Buffer.from(text, type === 'TYPE_BYTES' ? 'latin1' : 'utf8'));
    } else {
      const most = type === 'TYPE_BOOL' ? 1 : type === 'TYPE_UINT64' ? Infinity : 2 ** 32 - 1;
      writer.uint32(tag).uint64(Math.min(most, Number(this.pick(known ?? numbers))));
    }
  }
}
