import { Session } from 'node:inspector';
import t from 'tap';

t.test('a store without frontends does not load the frontends or the client', async (t) => {
  await import('../../store/store_server.js');
  const loaded: string[] = [];
  const session = new Session();
  session.connect();
  session.on('Debugger.scriptParsed', ({ params }) => loaded.push(params.url));
  // The debugger reports all scripts that are already loaded before this call returns.
  session.post('Debugger.enable');
  session.disconnect();

  t.ok(loaded.some((url) => url.endsWith('/store/store_server.js')));
  const unwanted = loaded.filter((url) => /\/src\/(redis|deno_kv|client)\/index\.js$/.test(url));
  t.strictSame(unwanted, []);
});
