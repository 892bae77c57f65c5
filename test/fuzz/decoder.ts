/** A fuzz target: a function that decodes untrusted bytes. */
export interface Decoder {
  readonly name: string;
  /** Valid inputs, which the fuzzer mutates. */
  readonly samples: readonly [Buffer, ...Buffer[]];
  /** Whether the samples are protobuf messages. */
  readonly isMessage?: boolean;
  /** Recomputes the checksums of a mutated input, so that the decoder gets past its checksum validation. */
  readonly seal?: (bytes: Buffer) => void;
  readonly decode: (bytes: Buffer) => unknown;
  /** Whether the decoder is much slower than the others. A slow decoder gets fewer inputs. */
  readonly isSlow?: boolean;
  /** The names of the errors that the decoder may throw to reject an input. Any other error is a bug. */
  readonly rejections: readonly string[];
}

/** Creates a fuzz target from a function that parses text. */
export function textDecoder(
  name: string,
  samples: readonly [string, ...string[]],
  decode: (text: string) => unknown,
  rejections: readonly string[] = [],
  isSlow = false,
): Decoder {
  const [first, ...rest] = samples;
  return {
    name,
    samples: [Buffer.from(first), ...rest.map((text) => Buffer.from(text))],
    decode: (bytes) => decode(bytes.toString('utf8')),
    rejections,
    isSlow,
  };
}
