import t from 'tap';
import { SkerryError } from '../../../src/client/index.js';
import { listErrorLines } from '../../../src/tools/cli/command_errors.js';
import { escapeLines, formatLines, message, table } from '../../../src/tools/cli/output.js';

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

void t.test('the text of a line or a message cannot begin another line', async (t) => {
  const forged = 'eu\nthe policy is in effect';
  const escaped = 'eu\\u000athe policy is in effect\n';
  const written = t.capture(process.stderr, 'write', () => true);
  message(forged);
  t.strictSame(
    written().map(({ args }) => args),
    [[escaped]],
  );
  t.equal(formatLines([forged, '', 'a\tb']), `${escaped}\na\tb\n`);
  t.strictSame(listErrorLines(new SkerryError('INVALID_ARGUMENT', forged)), [`error: ${forged} [INVALID_ARGUMENT]`]);
  t.strictSame(listErrorLines(new Error(forged)), ['error: eu', '  the policy is in effect']);
});
