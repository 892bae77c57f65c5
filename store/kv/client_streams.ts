import type { Identity } from '../../src/model/identity.js';
import type { TcpStream } from '../../src/net/transport/frames/tcp_stream.js';
import { clientStreamsMax } from '../limits.js';
import { BatchStream, type BatchTarget } from './batch_stream.js';

/** The clients that send the frames of Kv.Batch over TCP. Each connection is one batch stream. */
export class ClientStreams {
  readonly #service: BatchTarget;
  readonly #max: number;
  readonly #streams = new Set<BatchStream>();

  constructor(service: BatchTarget, max = clientStreamsMax) {
    this.#service = service;
    this.#max = max;
  }

  accept(stream: TcpStream, identity: Identity): void {
    if (this.#streams.size >= this.#max) {
      stream.destroy(`this store has reached its limit of ${this.#max} client connections`);
      return;
    }
    const batch: BatchStream = new BatchStream(this.#service, {
      identity,
      write: (frame, tail) => stream.write(frame, tail),
      pause: () => stream.pause(),
      resume: () => stream.resume(),
      allowLargeFrames: () => stream.allowLargeFrames(),
      end: (problem) => {
        this.#streams.delete(batch);
        if (problem === null) stream.end();
        else stream.destroy(problem);
      },
    });
    this.#streams.add(batch);
    stream.listen({
      frame: (bytes) => batch.frame(bytes),
      drained: () => batch.drained(),
      closed: () => {
        this.#streams.delete(batch);
        batch.close();
      },
    });
  }

  /** Closes each stream once its operations have completed, so that clients fail over immediately. */
  close(): void {
    for (const batch of [...this.#streams]) batch.clientEnded();
  }
}
