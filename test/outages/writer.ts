import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import type { Kv } from '../../src/client/index.js';

export interface Version {
  readonly writer: string;
  readonly sequence: number;
  readonly text: string;
}

const keyCount = 200;
const offsets = 2 ** 20;
/** Values are slices of random text, so that compression does not shrink the load. */
const randomText = randomBytes(offsets).toString('base64');

export function sliceRandomText(sequence: number, length: number): string {
  const start = (sequence * 65_537) % offsets;
  return randomText.slice(start, start + length);
}

/** The only writer of some keys, which it overwrites in turn. It therefore knows what each read must return. */
export class Writer {
  readonly name: string;
  readonly #kv: Kv;
  readonly #prefix: string;
  readonly #valueBytes: number;
  /** The number of acknowledged writes, and the sequence of the next. */
  #written = 0;
  #delivered = 0;
  /** The sequence that the feed has last delivered for each key. */
  readonly #lastDelivered = new Map<number, number>();

  constructor(kv: Kv, prefix: string, valueBytes: number) {
    this.name = `${valueBytes} bytes in ${prefix}`;
    this.#kv = kv;
    this.#prefix = prefix;
    this.#valueBytes = valueBytes;
  }

  get writtenBytes(): number {
    return this.#written * this.#valueBytes;
  }

  /** The acknowledged writes that the feed has not delivered yet. */
  get undelivered(): number {
    return this.#written - this.#delivered;
  }

  async write(): Promise<void> {
    await this.#kv.set(this.#toKey(this.#written), this.#toVersion(this.#written));
    this.#written++;
  }

  /** Reads an acknowledged write, which is the latest one unless `age` names an earlier one. */
  async read(age = 0, consistency: 'linearizable' | 'follower' = 'linearizable'): Promise<void> {
    const sequence = this.#written - 1 - age;
    const { value } = await this.#kv.get<Version>(this.#toKey(sequence), { consistency });
    assert.ok(value !== null && value.sequence >= sequence, `write ${sequence} is lost: ${value?.sequence} was read`);
    this.#checkContent(value);
  }

  async readAll(): Promise<void> {
    for (let age = 0; age < Math.min(keyCount, this.#written); age++) await this.read(age);
  }

  /** Checks that the feed delivers the writes of each key once and in order. */
  deliver(version: Version): void {
    const slot = version.sequence % keyCount;
    const expected = (this.#lastDelivered.get(slot) ?? slot - keyCount) + keyCount;
    assert.equal(version.sequence, expected, `write ${version.sequence} of ${this.name} came instead of ${expected}`);
    this.#checkContent(version);
    this.#lastDelivered.set(slot, version.sequence);
    this.#delivered++;
  }

  #checkContent({ writer, sequence, text }: Version): void {
    const isIntact = writer === this.name && text === this.#toVersion(sequence).text;
    assert.ok(isIntact, `write ${sequence} of ${this.name} has a wrong value`);
  }

  #toKey(sequence: number): (string | number)[] {
    return [this.#prefix, 'version', this.#valueBytes, sequence % keyCount];
  }

  #toVersion(sequence: number): Version {
    return { writer: this.name, sequence, text: sliceRandomText(sequence, this.#valueBytes) };
  }
}
