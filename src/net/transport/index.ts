/**
 * The transport carries Raft messages and snapshots between hosts (stores and placement members).
 *
 * A host runs thousands of Raft groups but communicates with only a few other hosts. All messages for one
 * host in one turn of the host loop are therefore batched into a single envelope, which is sent as one frame
 * over one connection per pair of hosts. The transport never delays a frame to fill it. Because Raft
 * retransmits lost messages, the guarantees are weak: delivery is at most once and in order within a
 * connection, and peerUp and peerDown report when the connection changes.
 *
 *     MultiRaft ── sendMessage and others ─────▶ FrameQueue ── flush() ──▶ Envelope ──▶ FrameStream ──▶ host
 *     MultiRaft ◀── TransportHandlers ◀── dispatch ◀── decode ◀───────────────────────── FrameStream ◀── host
 *
 * ## Directories
 *
 * - The top level contains the handler interfaces (transport.ts), the connection state for one host
 *   (remote_host.ts), the handshake (handshake.ts) and the transport itself (stream_transport.ts). The real
 *   and the simulated transport differ only in their streams.
 * - frames/ implements frame streams over TCP for hosts (tcp_transport.ts) and clients (frame_channel.ts),
 *   and the send queue for one host (outbox.ts). It neither authenticates peers nor interprets frames.
 * - port/ implements a server's port. Hosts, clients and gRPC callers connect to the same address and are
 *   distinguished by their first bytes (port_listener.ts). tls_acceptor.ts authenticates them. Metrics use a
 *   separate port. The services themselves are implemented elsewhere.
 * - snapshots/ transfers whole shards between hosts and resumes interrupted transfers. It neither accesses
 *   the disk nor interprets the data. The caller provides sources and sinks, and limits concurrent transfers.
 *   It also says which snapshots yield to its own callers, and measures their delays (snapshot_pace.ts).
 *
 * ## Handshake
 *
 * The host with the lower id dials, and retries until it connects. The first frame from each side is a hello
 * with the cluster id, both host ids, the incarnation and the protocol version. A mismatching hello is
 * rejected with a reason. Both sides log it, and the dialler waits at least five seconds before it retries. A
 * second stream from the same process replaces the first.
 *
 * The hello also has the ancestry of the sender's data directory, and the sender's record of the receiver's.
 * No connection is established if either directory is a copy (src/model/ancestry.ts).
 *
 *     dialler                                   acceptor
 *       ── exchange: hello ─────────────────────▶  checks; up
 *       ◀───────────────────────────── hello ──   up
 *       ── envelope ──▶        ◀── envelope ──    any time, in both directions
 *
 * The transport does not use gRPC, because HTTP/2 costs at least twice the CPU time
 * (docs/internals/design.md). It therefore implements framing, keepalives (tcp_stream.ts) and rejection
 * reasons itself.
 *
 * ## Invariants
 *
 * - There is at most one connection per pair of hosts, one for each snapshot in progress, and one per pair of
 *   client and store.
 * - Nothing is delivered from a stream before its hello has been accepted.
 * - peerUp and peerDown alternate for each host, and messages are delivered only between them.
 * - Once a socket has more than streamBytesInFlightMax pending, messages accumulate in the outbox and are
 *   sent together when the socket has drained. If the outbox is full, new messages are dropped and the send
 *   method returns false.
 * - Undecodable bytes close only the stream on which they arrived.
 *
 * Limitation: envelopes have no priorities, so an urgent one cannot overtake a large one.
 */
