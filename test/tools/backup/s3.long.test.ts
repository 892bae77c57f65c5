import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { openTarget } from '../../../src/tools/backup/open_target.js';
import { assertRejects } from '../../support/assertions.js';
import { isolateAws } from './support/aws_environment.js';
import { noS3Server, startS3Server } from './support/s3_server.js';

isolateAws(t);

t.test('an S3 target stores whole files by name', { skip: noS3Server }, async (t) => {
  const { directory, environment } = await startS3Server(t);
  const target = openTarget('s3://bucket/some/folder', environment);
  t.strictSame(await target.list('chunks'), []);
  t.equal(await target.get('chunks/ab/none'), null);
  const names = Array.from({ length: 1_100 }, (_, i) => `chunks/ab/${String(i).padStart(5, '0')}`);
  for (let at = 0; at < names.length; at += 50) {
    await Promise.all(names.slice(at, at + 50).map((name) => target.put(name, Buffer.from(name))));
  }
  t.strictSame(await target.list('chunks'), names, 'a list has as many pages as it takes');
  t.strictSame(await target.get('chunks/ab/00007'), Buffer.from('chunks/ab/00007'));
  await target.remove('chunks/ab/00007');
  await target.remove('chunks/ab/00007');
  t.equal(await target.get('chunks/ab/00007'), null);
  for (const prefix of ['a b', 'a+b&c=d', '100%', 'a%20b', 'what?#', "größe/<it's>", '日本']) {
    const special = openTarget(`s3://bucket/${prefix}`, environment);
    await special.put('chunks/ab/one', Buffer.from(prefix));
    t.strictSame(await special.list('chunks'), ['chunks/ab/one'], prefix);
    t.strictSame(await special.get('chunks/ab/one'), Buffer.from(prefix));
    t.equal(readFileSync(join(directory, 'bucket', prefix, 'chunks/ab/one'), 'utf8'), prefix, 'the key is literal');
  }
  const large = randomBytes(9 * 1024 * 1024);
  await target.put('chunks/ab/large', large);
  t.ok((await target.get('chunks/ab/large'))?.equals(large));
  const unauthorized = openTarget('s3://bucket', { ...environment, AWS_SECRET_ACCESS_KEY: 'wrong' });
  await assertRejects(t, unauthorized.put('x', Buffer.alloc(1)), { code: 'PLACE', message: /was refused with 403/ });
  await assertRejects(t, openTarget('s3://missing', environment).list('chunks'), { code: 'PLACE' });
  await assertRejects(t, openTarget('s3://missing', environment).put('x', Buffer.alloc(1)), { message: /no bucket/ });
});
