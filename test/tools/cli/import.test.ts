import { Readable } from 'node:stream';
import { gzipSync } from 'node:zlib';
import t from 'tap';
import { keyBytesMax, valueBytesMax } from '../../../src/base/limits.js';
import { formatKey } from '../../../src/model/text_form/keys.js';
import { codecTags } from '../../../src/model/text_form/values.js';
import { exitCodes } from '../../../src/tools/cli/command_errors.js';
import { readLines } from '../../../src/tools/cli/commands/kv_export.js';
import { ImportReport } from '../../../src/tools/cli/import/import_report.js';
import { type ImportFlags, readEntries } from '../../../src/tools/cli/import/read_entries.js';
import type { ImportedEntry } from '../../../src/tools/cli/import/record_mapping.js';
import { codecName, formatStoredValue } from '../../../src/tools/cli/value_codecs.js';
import { assertRejects } from '../../support/assertions.js';
import { furtherTest } from '../../support/rounds.js';

async function collect(
  chunks: Iterable<Buffer>,
  flags: ImportFlags = {},
  report = new ImportReport(),
): Promise<ImportedEntry[]> {
  const entries: ImportedEntry[] = [];
  for await (const entry of readEntries(Readable.from(chunks), flags, report)) entries.push(entry);
  return entries;
}

/** Delivers the input in the smallest chunks, so that every character and line end is split. */
async function read(input: string | Buffer, flags: ImportFlags = {}): Promise<{ entries: string[]; report: string[] }> {
  const report = new ImportReport();
  const entries = await collect(
    Array.from(Buffer.from(input), (byte) => Buffer.of(byte)),
    flags,
    report,
  );
  const show = (entry: ImportedEntry): string =>
    [formatKey(entry.key), codecName(entry.tag), formatStoredValue(entry), entry.expiresAt ?? 'never'].join(' | ');
  return { entries: entries.map(show), report: report.toLines() };
}

const utf16 = (text: string): Buffer => Buffer.from(text, 'utf16le');
const resaved: Readonly<Record<string, (text: string) => string | Buffer>> = {
  unchanged: (text) => text,
  BOM: (text) => `\ufeff${text}`,
  CRLF: (text) => text.replaceAll('\n', '\r\n'),
  CR: (text) => text.replaceAll('\n', '\r'),
  'blank lines': (text) => `\n${text.replaceAll('\n', '\n \n')}`,
  'no final line end': (text) => text.trimEnd(),
  'UTF-16LE': (text) => utf16(`\ufeff${text}`),
  'UTF-16BE': (text) => utf16(`\ufeff${text}`).swap16(),
  'UTF-16 without a BOM': utf16,
};

t.test('JSON Lines can have objects, tuples, extra fields and any way to write the expiry', async (t) => {
  const text = [
    '{"key": ["user", 7], "value": {"name": "Müller }", "id": 9007199254740993}, "expiresAt": null, "note": 1}',
    '{"key": "flag", "value": false, "expiresAt": 4102444800000}',
    '{"key": "[1]", "value": "a\u2028b\\\\", "expiresAt": "2100-01-01T01:00:00+01:00", "tag": "red"}',
    '',
  ].join('\n');
  const entries = [
    '["user", 7] | json | {"name":"Müller }","id":9007199254740993} | never',
    'flag | json | false | 4102444800000',
    'text("[1]") | bytes | text("a\\u2028b\\\\") | 4102444800000',
  ];
  const report = ['values: 2 with the codec json, 1 with the codec bytes', 'ignored fields: "note", "tag"'];
  for (const [name, save] of Object.entries(resaved)) t.strictSame(await read(save(text)), { entries, report }, name);
  const array = `[\n${text.trimEnd().replaceAll('\n', ',\n').replaceAll(', "', ',\n  "')}\n]\n`;
  t.strictSame((await read(array)).entries, entries, 'an indented array');
});

t.test('a CSV row becomes an object under the chosen key', async (t) => {
  const text = 'id,name,age\n7,"Müller, ""M""",41\n8,5" disk,\n';
  const flags = { key: ['id'], keyPrefix: '["user"]', numbers: ['id', 'age'] };
  const entries = [
    '["user", 7] | json | {"id":7,"name":"Müller, \\"M\\"","age":41} | never',
    '["user", 8] | json | {"id":8,"name":"5\\" disk","age":null} | never',
  ];
  const withDelimiter = (delimiter: string): string => text.replace(/,(?! )/g, delimiter);
  const variants = {
    ...Object.fromEntries(Object.entries(resaved).map(([name, save]) => [name, save(text)])),
    semicolons: `sep=;\n${withDelimiter(';')};;\n`,
    tabs: withDelimiter('\t'),
    spaces: withDelimiter(', '),
    title: `id\nUsers, "as of May\n,,\n${text}`,
    'empty columns': text.replaceAll('\n', ',,\n'),
    'header in capitals': text.replace('id', ' ID '),
    'repeated header': `${text}id,name,age\n`,
  };
  for (const [name, input] of Object.entries(variants)) t.strictSame((await read(input, flags)).entries, entries, name);
});

t.test('flags select the key, the value, the codec, the encoding and the unit', async (t) => {
  const cases: [string | Buffer, ImportFlags, string][] = [
    ['key,value\n"[""a"", 1n]",007\n', {}, '["a", 1n] | bytes | 007 | never'],
    ['key,value\n[1],x\n', { literal: true }, 'text("[1]") | bytes | x | never'],
    ['key\tvalue\na\t{"b": 1}\n', { json: true }, 'a | json | {"b": 1} | never'],
    [
      'a,b,c\n x ,y,5\n',
      { key: ['a', 'b'], value: 'c', codec: codecTags.counter, trim: true },
      '["x", "y"] | counter | 5 | never',
    ],
    ['{"id": 7, "tag": 1}', { key: ['id'], keyPrefix: 'user/' }, 'user/7 | json | {"id":7,"tag":1} | never'],
    ['{"key": "a", "value": "b"}', { json: true }, 'a | json | "b" | never'],
    ['{"key": "a", "value": 1, "expiresAt": 4102444800}', { expiresUnit: 's' }, 'a | json | 1 | 4102444800000'],
    [
      Buffer.from('key,value\na,M\xfcller \x80\n', 'latin1'),
      { encoding: 'windows-1252' },
      'a | bytes | Müller € | never',
    ],
  ];
  for (const [input, flags, entry] of cases) t.strictSame((await read(input, flags)).entries, [entry]);
});

t.test('the report has everything that did not become an entry', async (t) => {
  const rows = ['Sessions', 'key;value;expiresAt;owner', 'a;"two\r\nlines";;x', 'b;1;1000000000000;x', 'a;2;;x'];
  t.strictSame((await read(rows.join('\r\n'))).report, [
    'values: 2 with the codec bytes',
    'skipped 1 line above the header (line 1)',
    'skipped 1 expired record (line 5)',
    '1 record replaced an earlier record with the same key (line 6)',
    'ignored fields: "owner"',
  ]);
  t.strictSame((await read('{"key": "a", "value": null}\n'.repeat(12))).report, [
    'skipped 12 records whose value is null (lines 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, ...)',
  ]);
  t.strictSame(await read(' \n', { numbers: ['a'] }), { entries: [], report: [] });
});

t.test('ambiguous input is rejected with its line and the cause', async (t) => {
  const json = (fields: string): string => `{"key": "k", "value": "v"}\r\n{${fields}}\r\n`;
  const expiring = (time: string): string => json(`"key": "a", "value": 1, "expiresAt": ${time}`);
  const csv = (row: string): string => `key,value\nk,v\n${row}\nl,"w"\n`;
  const cases: [string | Buffer, RegExp, ImportFlags?][] = [
    [
      Buffer.from(json('"key": "a", "value": "M\xfcller"'), 'latin1'),
      /^line 2: .*not valid UTF-8.*--encoding windows-1252/,
    ],
    [expiring('4102444800'), /^line 2: expiresAt 4102444800 .*--expires-unit s/],
    [expiring('4102444800000000'), /^line 2: .* after the year 2200/],
    [expiring('0'), /^line 2: .*use null/],
    [expiring('"2100-01-01T00:00"'), /^line 2: .*with its zone/],
    [expiring('"2100-02-30T00:00Z"'), /^line 2: .*with its zone/],
    [json('"key": "a", "vaule": 1'), /^line 2: expected the field "value", but found "key", "vaule"/],
    [json('"key": [9007199254740993], "value": 1'), /^line 2: .*too large to be exact/],
    [json('"key": ["a", null], "value": 1'), /^line 2: a key part must be/],
    [json(`"key": "${'k'.repeat(keyBytesMax + 1)}", "value": 1`), /^line 2: the key has more than/],
    [json('"key": "YQ==", "value": "!!", "encoding": "base64"'), /^line 2: "!!" is not base64$/],
    [json('"key": "a'), /^line 2 is not JSON/],
    ['[{"key": "a", "value": 1},\n', /^line 2: the input ends before the \]/],
    [`${json('"key": "a", "value": 1')}2 rows`, /^line 3: expected a JSON object/],
    [`// users\n${json('')}`, /^line 1: remove the text above the JSON in line 2/],
    [csv('a,1,5'), /^line 3: the row has 3 cells, but the header has 2/],
    [csv('Total'), /^line 3: the row has 1 cell/],
    [csv(',1'), /^line 3: the key field "key" is empty/],
    [csv('a ,1'), /^line 3: .*--trim/],
    [csv('a,"open'), /^line 3: a quoted cell is not closed/],
    ['key,value\na,"open', /^line 2: a quoted cell is not closed/],
    ['key;value\na;1,5\n', /^line 2: "1,5" in the column value is not a number/, { numbers: ['value'] }],
    [csv('a,1'), /^line 2: the value is not JSON/, { json: true }],
    ['key,value,value\n', /^line 1: two columns are named "value"/],
    ['Users\nid;name\n7;Ada\n', /no CSV header with "key", "value"; line 2 has the columns "id", "name".*--key/],
    [gzipSync(csv('a,1')), /gunzip/],
  ];
  for (const [input, message, flags] of cases)
    await assertRejects(t, read(input, flags), { exitCode: exitCodes.usage, message }, message.source);
});

t.test('import restores every entry of an export', async (t) => {
  const plain = { key: Buffer.from('["k"]'), value: Buffer.from('v'), tag: 0, expiresAtMs: 0, revision: 1 };
  const entries = [
    plain,
    { ...plain, value: Buffer.from('"v"'), tag: 1, expiresAtMs: 4_102_444_800_000 },
    { ...plain, key: Buffer.of(255), value: Buffer.alloc(0), tag: 200 },
    // JSON escapes a zero byte as six characters.
    { ...plain, key: Buffer.alloc(keyBytesMax, 'k'), value: Buffer.alloc(valueBytesMax) },
  ];
  const lines: Buffer[] = [];
  for await (const line of readLines(Readable.from(entries))) lines.push(Buffer.from(line));
  const isRestored = (await collect(lines)).map(({ key, value, tag, expiresAt = 0 }, at) => {
    const entry = entries[at] ?? plain;
    return key.equals(entry.key) && value.equals(entry.value) && tag === entry.tag && expiresAt === entry.expiresAtMs;
  });
  t.strictSame(isRestored, [true, true, true, true]);
});

furtherTest(t, 'reading stops within a record that is too long', async (t) => {
  for (const start of ['{"key": "', 'key,value\na,"']) {
    let chunksRead = 0;
    const endless = function* (): Generator<Buffer> {
      yield Buffer.from(start);
      for (; chunksRead < 100; chunksRead++) yield Buffer.alloc(2 ** 20, 'x');
    };
    await assertRejects(t, collect(endless()), { message: /^line \d.* 12582912 bytes/ });
    t.ok(chunksRead < 50);
  }
});

t.test('a quoted column name may contain a line break', async (t) => {
  const text = '"Unclosed title\n"Full\nname",id\nAnn,7\nBob\n';
  const flags = { key: ['id'] };
  await assertRejects(t, read(text, flags), { message: /^line 5: the row has 1 cell/ });
  t.strictSame((await read(text.replace('Bob\n', ''), flags)).entries, [
    '7 | json | {"Full\\nname":"Ann","id":"7"} | never',
  ]);
});

furtherTest(t, 'a line of very many small parts is rejected', async (t) => {
  const inChunks = (text: string): Buffer[] => (text.match(/[^]{1,65536}/g) ?? []).map((chunk) => Buffer.from(chunk));
  const cases = [
    ['17,'.repeat(200_000), /has no CSV header .*"17", …: name the columns/],
    [`key,value\na,b${','.repeat(100_000)}\n`, /^line 2: the row has more than 65536 cells/],
    [`{"key":"a","value":[${'1,'.repeat(valueBytesMax / 2)}1]}`, /^line 1: the value has more than/],
  ] as const;
  for (const [text, message] of cases) await assertRejects(t, collect(inChunks(text)), { message });
});
