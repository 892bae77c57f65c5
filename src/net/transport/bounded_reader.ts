import { BinaryReader } from '@bufbuild/protobuf/wire';
import { describeMemoryLack } from '../../base/memory_account.js';
import { elementSize, type RequestBounds } from './limits.js';

export function describeExcess(limit: string): string {
  return `the request has more than ${limit}: split it into several requests`;
}

export class TooLargeError extends Error {}

/**
 * Counts what a generated decoder reads, at every level of a request. request_decoder.test.ts checks that it
 * sees each repeated field of the .proto files.
 */
export class BoundedReader extends BinaryReader {
  readonly #bounds: RequestBounds;
  readonly #memoryBytesMax: number;
  #messages = 0;
  #strings = 0;
  #numbers = 0;
  #elements = 0;
  #depth = 0;

  constructor(bytes: Buffer, bounds: RequestBounds, memoryBytesMax: number) {
    super(bytes);
    this.#bounds = bounds;
    this.#memoryBytesMax = memoryBytesMax;
    const read = this.uint32;
    this.uint32 = () => {
      this.#countNumber();
      return read.call(this);
    };
  }

  get memoryBytes(): number {
    return this.len + this.#elements * elementSize.bytes;
  }

  /** The generated code keeps its depth in this property, and raises it at the start of each message. */
  get __tsProtoDecodeDepth(): number {
    return this.#depth;
  }

  set __tsProtoDecodeDepth(depth: number) {
    if (depth > this.#depth) this.#growTo(++this.#messages);
    this.#depth = depth;
  }

  override uint64(): bigint | string {
    this.#countNumber();
    return super.uint64();
  }

  override bytes(): ReturnType<BinaryReader['bytes']> {
    this.#growTo(++this.#strings / elementSize.strings);
    return super.bytes();
  }

  override string(strict?: boolean): string {
    this.#growTo(++this.#strings / elementSize.strings);
    return super.string(strict);
  }

  #countNumber(): void {
    if (++this.#numbers > this.#bounds.numbersMax) {
      throw new TooLargeError(describeExcess('the allowed number of elements'));
    }
    this.#growTo(this.#numbers / elementSize.numbers);
  }

  #growTo(elements: number): void {
    if (elements <= this.#elements) return;
    this.#elements = Math.ceil(elements);
    const { elementsMax } = this.#bounds;
    if (elements > elementsMax) throw new TooLargeError(describeExcess(`${elementsMax} elements`));
    if (this.memoryBytes > this.#memoryBytesMax) throw new TooLargeError(describeMemoryLack(this.#memoryBytesMax));
  }
}
