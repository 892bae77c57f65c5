import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t from 'tap';

/* Checks the links in the documentation, which break when directories and files are renamed. */

const pages = [
  'README.md',
  'ARCHITECTURE.md',
  'CHANGELOG.md',
  'CONTRIBUTING.md',
  'SECURITY.md',
  join('deploy', 'README.md'),
  ...readdirSync('docs', { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.md'))
    .map((name) => join('docs', name)),
];

t.test('every relative link in the documentation points to an existing file', async (t) => {
  let links = 0;
  for (const page of pages) {
    for (const [, target = ''] of readFileSync(page, 'utf8').matchAll(/\]\((?![a-z]+:)([^)#\s]+)[^)]*\)/g)) {
      links++;
      if (!existsSync(join(dirname(page), target))) t.fail(`${page} links to ${target}`);
    }
  }
  t.ok(links > 100, 'the pattern finds the links');
});

/** Returns the anchors that GitHub generates for the headings of a page. */
function readAnchors(page: string): string[] {
  const prose = readFileSync(page, 'utf8').replace(/^```.*?^```/gms, '');
  return [...prose.matchAll(/^#+ (.*)$/gm)].map(([, heading = '']) =>
    heading
      .replace(/\]\([^)]*\)/g, '')
      .toLowerCase()
      .replace(/[^\w -]/g, '')
      .replaceAll(' ', '-'),
  );
}

t.test('every link to a section names an existing heading', async (t) => {
  let links = 0;
  for (const page of pages) {
    const text = readFileSync(page, 'utf8');
    for (const [, file = '', anchor = ''] of text.matchAll(/\]\((?![a-z]+:)([^)#\s]+\.md)?#([^)\s]+)\)/g)) {
      links++;
      const target = file === '' ? page : join(dirname(page), file);
      if (!readAnchors(target).includes(anchor)) t.fail(`${page} links to ${file}#${anchor}`);
    }
  }
  t.ok(links > 50, 'the pattern finds the links');
});
