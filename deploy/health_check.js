// The health check of the container image. It exits with 0 if the server has finished starting and its event
// loop responds. It does not depend on other servers: an outage elsewhere must not get this one restarted.
import { readFileSync } from 'node:fs';
import { connect } from 'node:tls';

const timeoutMs = 5_000;

function finish(code, message) {
  console.log(message);
  process.exit(code);
}

/** The line that the server wrote to SKERRY_READY_FILE when it began to serve. */
function readReadyLine() {
  const path = process.env.SKERRY_READY_FILE;
  if (!path) finish(1, 'SKERRY_READY_FILE is not set: set it for both the server and this check');
  try {
    return JSON.parse(readFileSync(path, 'utf8'));
  } catch (error) {
    return finish(1, `no server has finished starting: ${error.message}`);
  }
}

const ready = readReadyLine();
// A placement member may run without a metrics port.
const address = ready.metrics || ready.address;
const colon = address.lastIndexOf(':');
const listenHost = address.slice(0, colon).replace(/^\[|\]$/g, '');
const host = { '0.0.0.0': '127.0.0.1', '::': '::1' }[listenHost] ?? listenHost;

// The kernel accepts connections even for a process that hangs, so the check needs a response. A port with TLS
// completes the handshake, and one without rejects it. Neither needs credentials, and no data is sent.
const socket = connect({ host, port: Number(address.slice(colon + 1)), rejectUnauthorized: false });
const responded = () => finish(0, `${address} responds`);
let isConnected = false;
socket.on('connect', () => (isConnected = true));
socket.on('secureConnect', responded);
socket.on('error', (error) =>
  isConnected ? responded() : finish(1, `cannot connect to ${address}: ${error.message}`),
);
setTimeout(() => finish(1, `${address} did not respond within ${timeoutMs} ms`), timeoutMs);
