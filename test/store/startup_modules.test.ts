import { Session } from 'node:inspector';
import t from 'tap';

/** Returns the loaded modules of the client and the frontends, by their directory below src. */
function listOptionalModules(): string[] {
  const loaded: string[] = [];
  const session = new Session();
  session.connect();
  session.on('Debugger.scriptParsed', ({ params }) => loaded.push(params.url));
  // The debugger reports all scripts that are already loaded before this call returns.
  session.post('Debugger.enable');
  session.disconnect();
  const directories = loaded.flatMap((url) => /\/dist\/src\/(client|frontends\/\w+)\//.exec(url)?.[1] ?? []);
  return [...new Set(directories)].sort();
}

t.test('a store without frontends does not load the frontends or the client', async (t) => {
  await import('../../store/store_server.js');
  t.strictSame(listOptionalModules(), []);
});

t.test('the check above would notice a loaded frontend', async (t) => {
  await import('../../src/frontends/gateway/index.js');
  t.strictSame(listOptionalModules(), ['client', 'frontends/gateway', 'frontends/shared']);
});
