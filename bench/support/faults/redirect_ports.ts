import { Socket } from 'node:net';

/**
 * Load this with `node --import` to send one process's connections through proxies, while all other processes
 * reach the servers directly. SKERRY_BENCH_PORTS maps the servers' ports to those of the proxies, as JSON.
 */
const ports = JSON.parse(process.env['SKERRY_BENCH_PORTS'] ?? '{}') as Readonly<Record<string, number>>;

// eslint-disable-next-line @typescript-eslint/unbound-method -- it is called with the socket below
const { connect } = Socket.prototype;

Socket.prototype.connect = function (this: Socket, ...args: unknown[]): Socket {
  // net.connect() passes its normalized arguments as one array.
  const [options] = args.flat();
  if (typeof options === 'object' && options !== null && 'port' in options) {
    options.port = ports[String(options.port)] ?? options.port;
  }
  return Reflect.apply(connect, this, args) as Socket;
};
