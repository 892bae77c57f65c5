/** Copies bytes that will be kept for long. A copy by Buffer.from() would keep a shared pool of 64 KiB in memory. */
export function retainBytes(bytes: Uint8Array): Buffer {
  const copy = Buffer.alloc(bytes.length);
  copy.set(bytes);
  return copy;
}
