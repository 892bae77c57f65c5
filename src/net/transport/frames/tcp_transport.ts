import { TLSSocket } from 'node:tls';
import { MemoryAccount } from '../../../base/memory_account.js';
import type { Identity } from '../../../model/identity.js';
import type { TlsDialler } from '../../tls/tls_dialler.js';
import { clientKeepalive, unauthenticatedKeepalive, unfinishedBytesMax } from '../limits.js';
import { dial } from '../port/host_port.js';
import type { FramesAcceptor } from '../port/port_listener.js';
import { StreamTransport, type StreamTransportOptions } from '../stream_transport.js';
import { parseStreamKind } from './frame_format.js';
import { TcpStream } from './tcp_stream.js';

/**
 * The production transport, which sends frames over TCP on the port that also serves gRPC. Each stream has
 * its own connection, so that a snapshot never blocks Raft messages.
 */
export class TcpTransport extends StreamTransport {
  /** @param tls the dialler for connections to other hosts, or null for unencrypted connections */
  constructor(options: StreamTransportOptions, tls: TlsDialler | null = null, connect = dial) {
    // On the wire, a probe is an exchange that ends before its hello. Every release ignores that silently.
    super(
      options,
      (_hostId, address, kind) =>
        new TcpStream(connect(address, tls), kind === 'probe' ? 'exchange' : kind, options.runtime),
    );
  }

  /**
   * Returns the connection handler for this host's port. Without `acceptClient`, it rejects clients.
   * `memory` also counts their incomplete frames.
   */
  acceptor(acceptClient?: (stream: TcpStream, identity: Identity) => void, memory?: MemoryAccount): FramesAcceptor {
    const incoming = new MemoryAccount({ bytesMax: unfinishedBytesMax }, memory);
    return (socket, preamble, identity) => {
      const kind = parseStreamKind(preamble);
      // The stream itself rejects an unknown preamble and replies with its own version. Clients are treated
      // as unauthenticated only with TLS, because a plain connection carries no identity.
      const isAnonymous = socket instanceof TLSSocket && identity.kind === 'anonymous';
      const stream =
        kind === 'client'
          ? new TcpStream(
              socket,
              kind,
              this.runtime,
              isAnonymous ? unauthenticatedKeepalive : clientKeepalive,
              incoming,
            )
          : new TcpStream(socket, kind ?? 'exchange', this.runtime);
      if (kind === 'exchange') this.acceptExchange(stream);
      else if (kind === 'snapshot') this.acceptSnapshot(stream);
      else if (kind === 'client' && acceptClient !== undefined) acceptClient(stream, identity);
      else if (kind === 'client') stream.destroy('this server does not serve client operations');
    };
  }
}
