import { toLuaList, LuaError, type LuaFunction, type LuaTable, type LuaValue, stringArgument } from './lua_value.js';

/** As in Redis, values that are nested deeper become nil. */
const nestingMax = 16;

/** Encodes MessagePack (github.com/msgpack/msgpack, spec.md). Strings hold bytes as latin1. */
class Packer {
  readonly #parts: string[] = [];

  text(): string {
    return this.#parts.join('');
  }

  write(value: LuaValue, nesting: number): void {
    if (value === undefined || value === null || nesting > nestingMax) this.#bytes(0xc0);
    else if (typeof value === 'boolean') this.#bytes(value ? 0xc3 : 0xc2);
    else if (typeof value === 'number') this.#number(value);
    else if (typeof value === 'string') {
      this.#head(value.length, { fix: 0xa0, fixMax: 31, sizes: [0xd9, 0xda, 0xdb] });
      this.#parts.push(value);
    } else this.#table(value, nesting);
  }

  #table({ list, fields }: LuaTable, nesting: number): void {
    if (fields.length === 0) {
      this.#head(list.length, { fix: 0x90, fixMax: 15, sizes: [null, 0xdc, 0xdd] });
      for (const one of list) this.write(one, nesting + 1);
      return;
    }
    this.#head(list.length + fields.length, { fix: 0x80, fixMax: 15, sizes: [null, 0xde, 0xdf] });
    for (const [key, one] of [...list.map((one, at) => [at + 1, one] as const), ...fields]) {
      this.write(key, nesting + 1);
      this.write(one, nesting + 1);
    }
  }

  #number(value: number): void {
    if (!Number.isInteger(value) || Math.abs(value) >= 2 ** 63) this.#float(value);
    else if (value >= -32 && value < 0x80) this.#bytes(value & 0xff);
    else {
      // The type codes for 1, 2, 4 and 8 bytes are consecutive. A negative number needs a sign bit.
      const size = value < 0 ? 2 * (-1 - value) : value;
      const step = [8, 16, 32, 64].findIndex((bits) => size < 2 ** bits);
      const bytes = Buffer.alloc(8);
      bytes.writeBigUInt64BE(BigInt.asUintN(64, BigInt(value)));
      this.#bytes((value < 0 ? 0xd0 : 0xcc) + step);
      this.#parts.push(bytes.toString('latin1', 8 - 2 ** step));
    }
  }

  #float(value: number): void {
    const bytes = Buffer.alloc(9);
    const isShort = Math.fround(value) === value;
    bytes[0] = isShort ? 0xca : 0xcb;
    if (isShort) bytes.writeFloatBE(value, 1);
    else bytes.writeDoubleBE(value, 1);
    this.#parts.push(bytes.toString('latin1', 0, isShort ? 5 : 9));
  }

  #integer(type: number, value: number, length: number): void {
    const bytes = Buffer.alloc(1 + length, type);
    bytes.writeUIntBE(value, 1, length);
    this.#parts.push(bytes.toString('latin1'));
  }

  /** Writes a length, either in the type byte or in the one, two or four bytes after it. */
  #head(length: number, types: { fix: number; fixMax: number; sizes: readonly (number | null)[] }): void {
    const [one = null, two = null, four = null] = types.sizes;
    if (length <= types.fixMax) this.#bytes(types.fix + length);
    else if (length < 2 ** 8 && one !== null) this.#integer(one, length, 1);
    else if (length < 2 ** 16 && two !== null) this.#integer(two, length, 2);
    else this.#integer(four ?? 0, length, 4);
  }

  #bytes(...values: readonly number[]): void {
    this.#parts.push(String.fromCharCode(...values));
  }
}

class Unpacker {
  at = 0;
  readonly #bytes: Buffer;

  constructor(text: string) {
    this.#bytes = Buffer.from(text, 'latin1');
  }

  get isAtEnd(): boolean {
    return this.at >= this.#bytes.length;
  }

  read(): LuaValue {
    const type = this.#unsigned(1);
    if (type < 0x80) return type;
    if (type < 0x90) return this.#map(type & 15);
    if (type < 0xa0) return this.#list(type & 15);
    if (type < 0xc0) return this.#string(type & 31);
    if (type >= 0xe0) return type - 256;
    return this.#readTyped(type);
  }

  #readTyped(type: number): LuaValue {
    if (type === 0xc0) return undefined;
    if (type === 0xc2 || type === 0xc3) return type === 0xc3;
    if (type >= 0xc4 && type <= 0xc6) return this.#string(this.#unsigned(2 ** (type - 0xc4)));
    if (type === 0xca) return this.#take(4).readFloatBE();
    if (type === 0xcb) return this.#take(8).readDoubleBE();
    if (type >= 0xcc && type <= 0xce) return this.#unsigned(2 ** (type - 0xcc));
    if (type === 0xcf) return Number(this.#take(8).readBigUInt64BE());
    if (type >= 0xd0 && type <= 0xd2) return this.#signed(2 ** (type - 0xd0));
    if (type === 0xd3) return Number(this.#take(8).readBigInt64BE());
    if (type >= 0xd9 && type <= 0xdb) return this.#string(this.#unsigned(2 ** (type - 0xd9)));
    if (type === 0xdc || type === 0xdd) return this.#list(this.#unsigned(type === 0xdc ? 2 : 4));
    if (type === 0xde || type === 0xdf) return this.#map(this.#unsigned(type === 0xde ? 2 : 4));
    throw new LuaError('Bad data format in input.');
  }

  #list(length: number): LuaTable {
    this.#expect(length);
    return toLuaList(Array.from({ length }, () => this.read()));
  }

  #map(length: number): LuaTable {
    this.#expect(2 * length);
    return { list: [], fields: Array.from({ length }, () => [this.read(), this.read()] as const) };
  }

  #string(length: number): string {
    return this.#take(length).toString('latin1');
  }

  #unsigned(length: number): number {
    return this.#take(length).readUIntBE(0, length);
  }

  #signed(length: number): number {
    return this.#take(length).readIntBE(0, length);
  }

  #take(length: number): Buffer {
    this.#expect(length);
    this.at += length;
    return this.#bytes.subarray(this.at - length, this.at);
  }

  #expect(bytes: number): void {
    if (this.at + bytes > this.#bytes.length) throw new LuaError('Missing bytes in input.');
  }
}

function pack(args: readonly LuaValue[]): LuaValue[] {
  if (args.length === 0) throw new LuaError('bad argument #0 to pack (MessagePack pack needs input.)');
  const packer = new Packer();
  for (const value of args) packer.write(value, 0);
  return [packer.text()];
}

function unpackSome(
  text: string,
  from: LuaValue,
  limit: number,
): { readonly values: LuaValue[]; readonly next: number } {
  const unpacker = new Unpacker(text);
  unpacker.at = typeof from === 'number' ? from : 0;
  const values: LuaValue[] = [];
  while (!unpacker.isAtEnd && values.length < limit) values.push(unpacker.read());
  return { values, next: unpacker.isAtEnd ? -1 : unpacker.at };
}

/** Unpacks up to `limit` values from an offset. The first result is the next offset, or -1 at the end. */
function unpackPart(args: readonly LuaValue[], limit: LuaValue, from: LuaValue): LuaValue[] {
  const { values, next } = unpackSome(stringArgument(args), from, typeof limit === 'number' ? limit : Infinity);
  return [next, ...values];
}

/** `cmsgpack`. */
export const messagePackLibrary = {
  pack: pack satisfies LuaFunction,
  unpack: ((args) => unpackSome(stringArgument(args), 0, Infinity).values) satisfies LuaFunction,
  unpack_one: ((args) => unpackPart(args, 1, args[1])) satisfies LuaFunction,
  unpack_limit: ((args) => unpackPart(args, args[1], args[2])) satisfies LuaFunction,
};
