// Pagination: lists notes, newest first, with a link to older ones. Each page reads only the notes it shows.
//
//     node examples/ordered_list.js
//     curl -d 'first note' http://127.0.0.1:3000
//     curl http://127.0.0.1:3000
import { randomUUID } from 'node:crypto';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { connect } from 'skerry';

const kv = await connect({ placement: process.env.SKERRY_PLACEMENT ?? '127.0.0.1:4000' });
// Tuple keys sort part by part: here by time, then by a unique id.
const notes = kv.at('note');
const perPage = 10;

async function page(after) {
  const list = notes.list({}, { reverse: true, limit: perPage, after });
  const lines = [];
  for await (const { key, value } of list) lines.push(`${new Date(key[0]).toISOString()}  ${value}`);
  // The cursor is a URL-safe string. New notes do not shift the following pages.
  if (lines.length === perPage) lines.push(`older: /?after=${list.cursor}`);
  return lines.join('\n');
}

const server = createServer(async (request, response) => {
  try {
    if (request.method === 'POST') {
      await notes.set([Date.now(), randomUUID()], await text(request));
      return response.writeHead(201).end();
    }
    const { searchParams } = new URL(request.url, 'http://localhost');
    response.end(`${await page(searchParams.get('after') ?? undefined)}\n`);
  } catch (error) {
    console.error(error);
    response.writeHead(503).end('try again\n');
  }
});
server.listen(process.env.PORT ?? 3000, '127.0.0.1', () => {
  console.log(`http://127.0.0.1:${server.address().port}`);
});
