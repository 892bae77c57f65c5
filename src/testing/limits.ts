/** The maximum number of stores. A larger cluster shows no behavior that a smaller one does not. */
export const storesMax = 9;
/** A seed has 32 bits. */
export const seedMax = 2 ** 32 - 1;
/** The size of each server's disk. The process runs out of memory before the disk is full. */
export const diskBytes = 2 ** 40;
/** The maximum of one advance(). The events in between are executed, so a long advance takes real time. */
export const advanceMsMax = 366 * 24 * 3_600_000;
/** The network latency. With zero latency, a loop of calls would starve all later events. */
export const packetMs = 0.01;
/** A live clock fires timers up to this much early, because real timers wait for at least 1 ms. */
export const earlyMs = 2;
/**
 * How late timers may fire, as in any busy process. If the clock falls further behind, after a jump or a
 * pause in a debugger, it catches up event by event.
 */
export const lateMs = 200;
/** The servers run normally for this long at the start and at the end of a long jump. */
export const jumpEdgeMs = 3_000;
/** How long the servers run normally at the start of a jump during a fault, so that placement notices it and reacts. */
export const faultEdgeMs = 15_000;
/** In between they are suspended, and run for this long whenever a client's timer is due. */
export const awakeMs = 50;
/** The Raft log segments of store processes. They are small, because a new store fills two with zeros. */
export const logSegmentBytes = 4 * 1024 * 1024;
