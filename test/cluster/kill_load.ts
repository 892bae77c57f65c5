import { type ConnectOptions, SkerryClient } from '../../src/client/index.js';

interface Register {
  readonly key: string;
  /** The largest number that was acknowledged or read. */
  acked: number;
  /** The largest number for which a write was started. */
  invoked: number;
}

const valueBytes = 256;

function valueOf(n: number): string {
  return String(n).padStart(valueBytes, '0');
}

/**
 * Writers that keep a cluster busy until it is killed. Each writer owns some registers and increments them
 * one write at a time. An interrupted write may or may not have been applied, so afterwards a register must
 * hold either the last acknowledged number or the next one. Registers keep their values between rounds, so
 * each round also checks the writes of all earlier rounds.
 */
export class KillLoad {
  readonly #connection: ConnectOptions;
  readonly #registersOfWriter: readonly (readonly Register[])[];
  #loops: Promise<void>[] = [];
  #client: SkerryClient | null = null;
  #ending: AbortController = new AbortController();
  /** The total number of acknowledged writes. */
  acked = 0;

  constructor(connection: ConnectOptions, writers: number, registersPerWriter: number) {
    this.#connection = { ...connection, connectTimeoutMs: 60_000 };
    this.#registersOfWriter = Array.from({ length: writers }, (_, writer) =>
      Array.from({ length: registersPerWriter }, (_, i) => ({ key: `kill/${writer}/${i}`, acked: 0, invoked: 0 })),
    );
  }

  async start(): Promise<void> {
    this.#ending = new AbortController();
    this.#client = await SkerryClient.connect(this.#connection);
    const client = this.#client;
    const { signal } = this.#ending;
    const ended = (): boolean => signal.aborted;
    this.#loops = this.#registersOfWriter.map((registers) => this.#write(client, registers, ended));
  }

  /** Waits until all writers have stopped. Call it in the same tick as the kill, before any writer can fail. */
  async stop(): Promise<void> {
    this.#ending.abort();
    this.#client?.close();
    await Promise.all(this.#loops);
  }

  async #write(client: SkerryClient, registers: readonly Register[], ended: () => boolean): Promise<void> {
    for (let turn = 0; !ended(); turn++) {
      const register = registers[turn % registers.length];
      if (register === undefined) return;
      register.invoked = register.acked + 1;
      try {
        await client.set(register.key, valueOf(register.invoked), { timeoutMs: 60_000 });
      } catch (error) {
        // An error before stop() was not caused by the kill.
        if (!ended()) throw error;
        return;
      }
      register.acked = register.invoked;
      this.acked++;
    }
  }

  /** Reads every register and returns a description of each lost or invented write. */
  async violations(): Promise<string[]> {
    const client = await SkerryClient.connect(this.#connection);
    try {
      const found: string[] = [];
      const registers = this.#registersOfWriter.flat();
      for (let at = 0; at < registers.length; at += 1024) {
        const page = registers.slice(at, at + 1024);
        const values = await client.batchGet(
          page.map((r) => r.key),
          { timeoutMs: 60_000 },
        );
        page.forEach((register, i) => {
          const value = values[i]?.toString() ?? '0';
          const n = Number(value);
          const whole = values[i] === null || value === valueOf(n);
          if (!whole || n < register.acked || n > register.invoked) {
            found.push(`${register.key} holds ${value}, expected ${register.acked} to ${register.invoked}`);
          }
          register.acked = register.invoked = n;
        });
      }
      return found;
    } finally {
      client.close();
    }
  }
}
