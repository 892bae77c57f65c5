import { TLSSocket } from 'node:tls';
import type { Identity } from '../../base/identity.js';
import type { TlsDialler } from '../../tls/tls_dialler.js';
import { clientPace, unauthenticatedPace, unfinishedBytesMax } from '../limits.js';
import { dial } from '../port/host_port.js';
import type { FramesAcceptor } from '../port/port_listener.js';
import { StreamTransport, type StreamTransportOptions } from '../stream_transport.js';
import { streamKindOf, UnfinishedBytes } from './frame_format.js';
import { TcpStream } from './tcp_stream.js';

/**
 * The transport of real processes: frames over TCP, at the port that also serves gRPC. Each stream has a
 * connection of its own, so that a snapshot never holds up an envelope.
 */
export class TcpTransport extends StreamTransport {
  private readonly unfinished = new UnfinishedBytes(unfinishedBytesMax);

  /** @param tls null: connections to other hosts are not encrypted */
  constructor(options: StreamTransportOptions, tls: TlsDialler | null = null) {
    super(options, (_hostId, address, kind) => new TcpStream(dial(address, tls), kind, options.runtime));
  }

  /** For the server at this host's port. Without `acceptClient` clients are refused. */
  acceptor(acceptClient?: (stream: TcpStream, identity: Identity) => void): FramesAcceptor {
    return (socket, preamble, identity) => {
      const kind = streamKindOf(preamble);
      // The stream itself refuses a preamble that it cannot read, and answers with its own version.
      // Without TLS nobody can show who it is.
      const isStranger = socket instanceof TLSSocket && identity.kind === 'anonymous';
      const stream =
        kind === 'client'
          ? new TcpStream(socket, kind, this.runtime, isStranger ? unauthenticatedPace : clientPace, this.unfinished)
          : new TcpStream(socket, kind ?? 'exchange', this.runtime);
      if (kind === 'exchange') this.acceptExchange(stream);
      else if (kind === 'snapshot') this.acceptSnapshot(stream);
      else if (kind === 'client' && acceptClient !== undefined) acceptClient(stream, identity);
      else if (kind === 'client') stream.destroy('this server does not serve client operations');
    };
  }
}
