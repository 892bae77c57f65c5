import type { Runtime } from '../../../base/runtime.js';
import type { Dial, StreamDial } from '../../../net/rpc/channel.js';
import { dialGrpc } from '../../../net/rpc/grpc_channel.js';
import { checkClientTls, type ClientTlsOptions } from '../../../net/tls/client_tls_options.js';
import { tlsWarningsMax } from '../../../net/tls/limits.js';
import { TlsDialler } from '../../../net/tls/tls_dialler.js';
import { TlsFiles, TlsFilesError } from '../../../net/tls/tls_files.js';
import { dialFrames } from '../../../net/transport/frames/frame_channel.js';
import { invalidArgument } from '../../errors.js';

/** The transport protocol between the client and stores. */
export type StoreProtocol = 'tcp' | 'grpc';

/** `true` uses the CAs that Node.js trusts; `false` turns TLS off. Files are read again when they change. */
export type ClientTls = boolean | ClientTlsOptions;

export interface DialOptions {
  /** Enables TLS. Pass `true`, or `{ ca, cert, key }` with a file path or PEM text for each. */
  readonly tls?: ClientTls | undefined;
  /** @internal Replaces the TCP and gRPC transports. */
  readonly dial?: Dial | undefined;
}

/** Creates the dialer for placement members. @throws SkerryError INVALID_ARGUMENT */
export function createDial(options: DialOptions, runtime: Runtime): Dial {
  return options.dial ?? dialGrpc(runtime, createTlsDialler(options.tls, runtime));
}

/** Creates the dialer for stores. @throws SkerryError INVALID_ARGUMENT */
export function createStoreDial(
  options: DialOptions & { readonly storeProtocol?: StoreProtocol | undefined },
  runtime: Runtime,
): StreamDial {
  const { dial, tls, storeProtocol = 'tcp' } = options;
  if (dial !== undefined) return dial;
  switch (storeProtocol) {
    case 'tcp':
      return dialFrames(runtime, createTlsDialler(tls, runtime));
    case 'grpc':
      return dialGrpc(runtime, createTlsDialler(tls, runtime), 'call');
    default:
      throw invalidArgument('storeProtocol', 'UNKNOWN_VALUE', 'storeProtocol must be tcp or grpc');
  }
}

/** Deduplicates warnings, because the options are read for each kind of connection and by each new client. */
const warned = new Set<string>();

function warnOnce(message: string): void {
  if (warned.has(message) || warned.size >= tlsWarningsMax) return;
  warned.add(message);
  process.emitWarning(message, { code: 'SKERRY_TLS_OPTION' });
}

function createTlsDialler(tls: ClientTls | undefined, runtime: Runtime): TlsDialler | null {
  try {
    const options = checkClientTls(tls, warnOnce);
    if (options === null) return null;
    // If reloaded files are invalid, the previous ones stay in use. The error is ignored here, because the
    // servers report it when the old certificate expires.
    const files = new TlsFiles(options, runtime, () => undefined);
    return new TlsDialler(files, 'any', options.servername ?? '');
  } catch (error) {
    if (error instanceof TlsFilesError) throw invalidArgument('tls', 'UNUSABLE', `tls: ${error.message}`);
    throw error;
  }
}
