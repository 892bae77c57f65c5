/**
 * The network interface of the transport: bidirectional streams of frames between two hosts. TCP and the
 * simulator both implement it, so all code above this interface is the same for both.
 */

/** Why a stream closed. `refused` means that the peer rejected this host, so an early retry is pointless. */
export interface StreamClose {
  readonly kind: 'ended' | 'refused' | 'failed';
  readonly reason: string;
}

/** A stream delivers complete frames in order. After it fails, it delivers no more. */
export interface FrameStream {
  /** Must be called once, in the same event loop iteration in which the stream was created. */
  listen(listener: FrameListener): void;
  /**
   * Always accepts the frame, which continues in the buffers of `tail`. If it returns false, wait for
   * drained() before writing more.
   */
  write(frame: Buffer, tail?: readonly Buffer[]): boolean;
  /** Closes the sending side. Frames that were already written are still delivered. */
  end(): void;
  /**
   * Aborts the stream without calling its listener. If `rejection` is given, the peer receives it as the
   * reason.
   */
  destroy(rejection?: string): void;
}

/** A listener is never called synchronously from a method of the stream. */
export interface FrameListener {
  /** Called when the peer's preamble has arrived and has the same version. */
  opened?(): void;
  frame(bytes: Buffer): void;
  /** Called when a further part of an incomplete frame has arrived. */
  progressed?(): void;
  /** Called when the stream can accept more data after write() returned false. */
  drained(): void;
  /**
   * Called last and at most once, when the peer closes the stream or it fails. There is no need to call
   * end().
   */
  closed(close: StreamClose): void;
}

/**
 * Hosts use one `exchange` stream for their envelopes and one `snapshot` stream for each snapshot. A `probe`
 * carries no frames, and is closed as soon as it has opened.
 */
export type HostStreamKind = 'exchange' | 'snapshot' | 'probe';

/** Opens a stream to a host. It never throws: a failure to connect is reported by closing the stream. */
export type OpenStream = (hostId: number, address: string, kind: HostStreamKind) => FrameStream;
