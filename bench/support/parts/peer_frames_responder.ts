import { listen, newTransport, receiverId, ignoringHandlers } from './bare_host.js';

/** This process replies to each frame with an empty frame. */
const transport = newTransport(receiverId);
const server = await listen(transport);
const empty = Buffer.alloc(0);
transport.start({
  ...ignoringHandlers,
  forward: (from, id) => {
    transport.sendForwardResponse(from, id, empty);
    transport.flush();
  },
});
process.on('disconnect', () => process.exit());
process.send?.(`127.0.0.1:${server.port}`);
