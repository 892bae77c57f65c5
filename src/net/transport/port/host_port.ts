import { connect, type Server, Socket } from 'node:net';
import type { Logger } from '../../../base/logger.js';
import { hasCode } from '../../../base/thrown.js';
import type { TlsDialler } from '../../tls/tls_dialler.js';

/** Parses `host:port` or `[ipv6]:port`. Returns null for anything else. */
export function parseHostPort(address: string): { readonly host: string; readonly port: number } | null {
  const match = /^(?:\[([0-9a-fA-F:.%a-z]+)\]|([^\s:[\]]+)):(\d{1,5})$/.exec(address);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  return host === undefined || port > 65_535 ? null : { host, port };
}

/** Detects addresses such as `0.0.0.0:4100` and `[::]:4100`, which can be bound but not dialled. */
export function isWildcard(address: string): boolean {
  const host = parseHostPort(address)?.host ?? '';
  return /^[0:.]+$/.test(host);
}

export function wildcardProblem(address: string): string {
  return (
    `${address} is a wildcard address and cannot be dialled: ` +
    'specify an address at which others can reach this server'
  );
}

/** Replaces port 0 in an address with the port that the server actually bound. */
export function withPort(address: string, port: number): string {
  return address.endsWith(':0') ? address.slice(0, -1) + String(port) : address;
}

/** Returns a connecting socket. If the address is malformed, the socket fails immediately. */
export function dial(address: string, tls: TlsDialler | null): Socket {
  const target = parseHostPort(address);
  if (target === null) return new Socket().destroy(new Error(`${address} is not host:port`));
  return tls === null ? connect({ ...target, noDelay: true }) : tls.connect(target.host, target.port);
}

export class BindError extends Error {
  override readonly name: string = 'BindError';
}

/** Another process is already listening on the address. */
export class AddressInUseError extends BindError {
  override readonly name = 'AddressInUseError';
}

/**
 * Binds a server to host:port, where port 0 selects a free port. Later accept errors are logged, because an
 * unhandled 'error' event would crash the process.
 * @throws AddressInUseError, BindError
 */
export async function listenAt(server: Server, address: string, logger: Logger): Promise<void> {
  const target = parseHostPort(address);
  if (target === null) throw new BindError(`cannot listen at ${address}: it is not host:port`);
  await new Promise<void>((resolve, reject) => {
    server.once('error', (error) => {
      const inUse =
        `address ${address} is in use by another process: ` +
        'stop that process, or configure another address (port 0 takes a free one)';
      if (hasCode(error, 'EADDRINUSE')) reject(new AddressInUseError(inUse));
      else reject(new BindError(`cannot listen at ${address}: ${error.message}`));
    });
    server.listen(target, resolve);
  });
  server.on('error', (err) => logger.warn({ err }, 'a connection could not be accepted'));
}
