import { decodeKey, encodeKey } from '../../src/frontends/deno_kv/kv/key_codec.js';
import { DenoKvError } from '../../src/frontends/deno_kv/data/values.js';
import { decodeRanges, decodeWrite } from '../../src/frontends/deno_kv/messages.js';
import * as deno from '../../src/gen/skerry/deno/v1/kv_connect.js';
import { Pattern } from '../../src/frontends/redis/glob.js';
import { RequestParser } from '../../src/frontends/redis/protocol/request_parser.js';
import type { Decoder } from './decoder.js';

/* Fuzz targets for the requests of Redis and Deno KV clients. */

const key = encodeKey(['user', 7, -1.5, 2n ** 70n, -5n, true, Uint8Array.of(0, 1, 0)]);
const write = deno.AtomicWrite.fromPartial({
  checks: [{ key, versionstamp: Buffer.alloc(10) }],
  mutations: [{ key, value: { data: Buffer.from('7'), encoding: deno.Encoding.BYTES }, kind: deno.MutationKind.SET }],
});
const reading = deno.SnapshotRead.fromPartial({ ranges: [{ start: key, end: Buffer.of(0xff), limit: 1 }] });

/** Catches Deno KV rejections by class, because their error name is also that of unexpected errors. */
function unlessRejected(decode: (bytes: Buffer) => unknown): Decoder['decode'] {
  return (bytes) => {
    try {
      return decode(bytes);
    } catch (error) {
      if (error instanceof DenoKvError) return null;
      throw error;
    }
  };
}

export const frontendDecoders: readonly Decoder[] = [
  {
    name: 'Redis requests',
    samples: [Buffer.from('*2\r\n$3\r\nGET\r\n$1\r\nk\r\n*1\r\n$4\r\nPING\r\n'), Buffer.from('SET "a b" \'c\'\r\n')],
    decode: (bytes) => [...new RequestParser(() => undefined).read(bytes)],
    rejections: ['RedisError'],
  },
  {
    name: 'Redis pattern',
    samples: [Buffer.from('us?r:*[a-f^]\\*'), Buffer.from('[^a-]*')],
    decode: (bytes) => new Pattern(bytes).matches(Buffer.from('user:7')),
    rejections: ['RedisError'],
  },
  { name: 'Deno KV key', samples: [key], decode: unlessRejected(decodeKey), rejections: [] },
  {
    name: 'Deno KV write',
    samples: [Buffer.from(deno.AtomicWrite.encode(write).finish())],
    isMessage: true,
    decode: unlessRejected((bytes) => decodeWrite(deno.AtomicWrite.decode(bytes))),
    rejections: ['Error', 'RangeError'],
  },
  {
    name: 'Deno KV read',
    samples: [Buffer.from(deno.SnapshotRead.encode(reading).finish())],
    isMessage: true,
    decode: unlessRejected((bytes) => decodeRanges(deno.SnapshotRead.decode(bytes))),
    rejections: ['Error', 'RangeError'],
  },
];
