// An HTTP server that keeps its sessions in Skerry. You can run any number of instances and restart them.
//
//     node examples/sessions.js
//     curl --cookie-jar jar --cookie jar http://127.0.0.1:3000/add/apple
import { randomBytes } from 'node:crypto';
import { createServer } from 'node:http';
import { connect } from 'skerry';

const kv = await connect({ placement: process.env.SKERRY_PLACEMENT ?? '127.0.0.1:4000' });
const sessions = kv.at('session');
const idleMs = 30 * 60_000;

/** Changes a session. update() retries on a conflict, so concurrent requests do not lose updates. */
function change(id, apply) {
  return sessions.update(id, (session) => apply(session ?? { cart: [] }), { expireIn: idleMs });
}

async function answer(request, response) {
  const sent = /session=([\w-]{43})/.exec(request.headers.cookie ?? '')?.[1];
  // Accept only ids that a server has issued, to prevent session fixation.
  const isKnown = sent !== undefined && (await sessions.touch(sent, idleMs));
  const id = isKnown ? sent : randomBytes(32).toString('base64url');
  const [, action, item] = request.url.split('/');
  if (action === 'logout') {
    await sessions.delete(id);
    return 'bye';
  }
  const { value } = await change(id, ({ cart }) => ({ cart: action === 'add' ? [...cart, item] : cart }));
  response.setHeader('set-cookie', `session=${id}; HttpOnly; SameSite=Lax; Path=/; Max-Age=${idleMs / 1000}`);
  return value.cart.join(', ');
}

const server = createServer(async (request, response) => {
  try {
    response.end(`${await answer(request, response)}\n`);
  } catch (error) {
    console.error(error);
    response.writeHead(503).end('try again\n');
  }
});
server.listen(process.env.PORT ?? 3000, '127.0.0.1', () => {
  console.log(`http://127.0.0.1:${server.address().port}`);
});
