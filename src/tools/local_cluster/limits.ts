/** The limits of a cluster of local processes. */

/** The startup timeout of a server. It is generous, to allow for busy machines. */
export const readyMsMax = 180_000;
/** How long a server has to shut down gracefully before it is killed. */
export const stopGraceMs = 5_000;
/** The timeout for all shards of a new keyspace to elect leaders and for those to be balanced. */
export const keyspaceReadyMsMax = 300_000;
/** How many times placement is started with new ports if another process has taken one of them. */
export const portAttemptsMax = 3;
/** Below the ephemeral ports, which the kernel could give to another socket while a server is stopped. */
export const freePortRange = { start: 11_000, end: 20_000 } as const;
/** How many random ports of that range are tried for one server. */
export const portPicksMax = 100;
/** How many lines of a server's output are shown if it fails to start. */
export const outputLinesShown = 20;
