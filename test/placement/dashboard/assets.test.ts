import t from 'tap';
import { readAssets } from '../../../placement/dashboard/assets.js';

t.test('every module that a page imports is served', async (t) => {
  const assets = readAssets();
  const imported = [...assets].flatMap(([path, { content }]) =>
    [...content.toString().matchAll(/^import [^;]*? from ['"](.+?)['"];/gm)].map(
      ([, name = '']) => new URL(name, `http://dashboard${path}`).pathname,
    ),
  );
  t.ok(imported.includes('/model/text_form/keys.js'));
  t.strictSame(
    imported.filter((path) => !assets.has(path)),
    [],
  );
});
