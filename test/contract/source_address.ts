import { Socket } from 'node:net';

/**
 * The stores of the contract load this module. It makes store N connect from 127.0.0.(N + 1), so that a link
 * can tell the stores from each other and from the clients.
 */
const number = process.argv.map((argument) => /^host=h(\d+)$/.exec(argument)?.[1]).find(Boolean);
const connect = Reflect.get(Socket.prototype, 'connect') as (this: Socket, ...args: unknown[]) => Socket;
Reflect.set(Socket.prototype, 'connect', function (this: Socket, ...args: unknown[]): Socket {
  // net.connect() passes its arguments as one array.
  const [options] = args.flat();
  if (number !== undefined && typeof options === 'object' && options !== null && 'port' in options) {
    Object.assign(options, { localAddress: `127.0.0.${Number(number) + 1}` });
  }
  return connect.apply(this, args);
});
