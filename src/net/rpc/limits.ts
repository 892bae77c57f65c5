/** The timeout for connecting and receiving the server's HTTP/2 settings. The kernel would retry for minutes. */
export const connectAttemptMs = 2_000;
/** The interval between pings while a connection is in use. Nothing else detects a paused server. */
export const pingIntervalMs = 1_000;
/** The interval between pings on an idle connection, so that a dead one does not keep its socket. */
export const idlePingIntervalMs = 20_000;
/** A connection is closed if a ping is not acknowledged within this time. */
export const pingTimeoutMs = 1_000;
/** How much longer a ping may take if the server is worth waiting for. The network may have failed. */
export const slowPingMsMax = 10_000;
/**
 * How much longer the settings of a server that is worth waiting for may take. The connection then waits in its listen
 * queue.
 */
export const slowAcceptMsMax = 30_000;
/**
 * How long open calls may continue after either side began to close the connection. Such a connection
 * cannot be pinged, so a silent server would otherwise keep it open indefinitely.
 */
export const closeGraceMs = 2_000;
/** The HTTP/2 receive window of clients and servers. With this size, a sender rarely waits for credit. */
export const receiveWindowBytes = 4 * 1024 * 1024;
/** The calls of one connection, after which new calls use another one. HTTP/2 has 2^30 ids for them. */
export const connectionCallsMax: number = 2 ** 29;
/**
 * The cancelled calls of one connection, after which new calls use another one. An HTTP/2 server or proxy
 * may take a larger burst for an attack, and end the connection.
 */
export const connectionResetsMax = 500;
