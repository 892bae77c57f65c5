import t from 'tap';
import { escapeLines, table } from '../../../src/tools/cli/output.js';

void t.test('a cell cannot colour the terminal or forge a row', (t) => {
  t.equal(table(['\u001b[31ma\nb'], [{ title: 'KEY', value: (key) => key }]), 'KEY\n\\u001b[31ma\\u000ab\n');
  t.end();
});

void t.test('text keeps its lines and tabs, and JSON keeps its meaning', (t) => {
  t.equal(escapeLines('a\tb\r\u009b2J\nü\n'), 'a\tb\\u000d\\u009b2J\nü\n');
  const value = { key: '\u009b\u202e\u{e0001}' };
  const json = escapeLines(JSON.stringify(value, null, 2));
  t.match(json, /^[\n -~]+$/);
  t.strictSame(JSON.parse(json), value);
  t.end();
});
