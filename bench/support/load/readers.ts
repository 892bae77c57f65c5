import { once } from 'node:events';
import { connect } from 'node:net';
import type { Kv } from '../../../src/client/index.js';
import type { Target } from '../peers/target.js';
import type { DataReader } from './load_check.js';

/** Reads what a generator with string keys and byte values has written. */
export function readerOf(get: Target['get']): DataReader {
  return { bytes: (key) => get(key.join('')) };
}

/** Reads what the Node.js generator has written. A counter is read as its digits. */
export function jsonReaderOf(kv: Kv): Required<DataReader> {
  return {
    ...readerOf((key) => kv.raw.get(key)),
    async json(key) {
      const { value } = await kv.get(key);
      return value === null ? null : Buffer.from(typeof value === 'bigint' ? String(value) : JSON.stringify(value));
    },
  };
}

/** The constants of bench/go/wire. */
const wire = { get: 1, ok: 0, notFound: 1, requestHeaderBytes: 11, responseHeaderBytes: 9 };

/** Reads one key from a member of bench/go/dragonboat, on a connection of its own. */
export async function getFromDragonboat(port: number, key: string): Promise<Buffer | null> {
  const header = Buffer.alloc(wire.requestHeaderBytes);
  header.writeUInt8(wire.get, 4);
  header.writeUInt16LE(Buffer.byteLength(key), 5);
  const socket = connect(port, '127.0.0.1');
  await once(socket, 'connect');
  socket.write(Buffer.concat([header, Buffer.from(key)]));
  let response = Buffer.alloc(0);
  for await (const chunk of socket as AsyncIterable<Buffer>) {
    response = Buffer.concat([response, chunk]);
    const valueBytes = response.length - wire.responseHeaderBytes;
    if (valueBytes < 0 || valueBytes < response.readUInt32LE(5)) continue;
    if (response[4] === wire.notFound) return null;
    if (response[4] === wire.ok) return response.subarray(wire.responseHeaderBytes);
    break;
  }
  throw new Error(`dragonboat did not complete the read of ${key}`);
}
