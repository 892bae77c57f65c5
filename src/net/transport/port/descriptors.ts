import { readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { descriptorsReservedMin, descriptorsReservedShare } from '../limits.js';

/**
 * Reserves file descriptors for storage. A process that cannot open a file must exit, whereas a rejected
 * client can retry on another server.
 *
 *     0 ─────────────── clients ─────────── hosts ─────── openFilesMax
 *       any use                hosts, files        files only
 *
 * The kernel assigns the lowest free descriptor, so a high number implies that all lower ones are in use.
 * Rejecting connections whose descriptor exceeds their bound therefore keeps the higher numbers available.
 */
export function descriptorBounds(openFilesMax: number): { readonly clients: number; readonly hosts: number } {
  if (openFilesMax === Infinity) return { clients: Infinity, hosts: Infinity };
  const kept = Math.max(descriptorsReservedMin, Math.floor(openFilesMax * descriptorsReservedShare));
  return { clients: openFilesMax - kept, hosts: openFilesMax - Math.floor(kept / 2) };
}

/** Returns the process limit on open files and sockets. Node.js raises the soft limit at startup. */
export function openFilesMax(): number {
  let soft: unknown;
  if (process.platform === 'linux') {
    soft = /^Max open files +(\S+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1];
  } else {
    // Linux avoids the report, because it also performs a reverse DNS lookup for every connected address.
    const { userLimits } = process.report.getReport() as { userLimits?: { open_files?: { soft?: unknown } } };
    soft = userLimits?.open_files?.soft;
  }
  return Number.isInteger(Number(soft)) ? Number(soft) : Infinity;
}

/** Returns the socket's file descriptor, or -1 if it has none. Node.js exposes it only on the internal handle. */
export function getDescriptor(socket: Socket): number {
  const handle: unknown = Reflect.get(socket, '_handle');
  const fd: unknown = typeof handle === 'object' && handle !== null ? Reflect.get(handle, 'fd') : undefined;
  return typeof fd === 'number' ? fd : -1;
}

/** Asks the kernel whether the connection has ended. `remoteAddress` cannot tell, because Node.js caches it. */
export function isDisconnected(socket: Socket): boolean {
  const handle = Reflect.get(socket, '_handle') as { getpeername?(address: object): number } | null | undefined;
  return (handle?.getpeername?.({}) ?? 0) < 0;
}
