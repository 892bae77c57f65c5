import { openSync } from 'node:fs';
import { devNull } from 'node:os';
import { silentLogger } from '../../../../src/base/logger.js';
import { startGrpcServer } from '../../../../src/net/transport/port/grpc_server.js';

/**
 * A server that responds on each frame protocol connection. On request from its parent, it opens a number of
 * files and reports how many it could open.
 */
const server = await startGrpcServer({
  address: '127.0.0.1:0',
  services: [],
  logger: silentLogger,
  acceptFrames: (socket) =>
    void socket
      .on('error', () => undefined)
      .resume()
      .write('served'),
});
process.on('disconnect', () => process.exit());
process.on('message', (files: number) => {
  let opened = 0;
  try {
    for (; opened < files; opened++) openSync(devNull, 'r');
  } catch (error) {
    if (!(error instanceof Error) || !('code' in error) || error.code !== 'EMFILE') throw error;
  }
  process.send?.(opened);
});
process.send?.(server.port);
