/** The Unix time in milliseconds, without jumps. The job and the servers' probes compare their readings. */
export function nowMs(): number {
  return performance.timeOrigin + performance.now();
}
