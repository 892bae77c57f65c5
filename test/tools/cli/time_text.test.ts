import t from 'tap';
import { describeTime, formatTime, parseTime } from '../../../src/tools/cli/time_text.js';
import { assertRejects } from '../../support/assertions.js';

const nowMs = Date.parse('2027-01-06T12:00:00.250Z');
const parse = (text: string): ReturnType<typeof parseTime> => parseTime(text, nowMs, 'Europe/Berlin');

t.test('the usual spellings of a time are understood', async (t) => {
  for (const [text, expected] of [
    ['2027-01-05 10:41', '2027-01-05T09:41:00Z'],
    ['2026-07-05 10:41', '2026-07-05T08:41:00Z'],
    ['2027-01-05T10:41', '2027-01-05T09:41:00Z'],
    ['2027/01/05 10:41:07', '2027-01-05T09:41:07Z'],
    ['2027-01-05', '2027-01-04T23:00:00Z'],
    ['2027-01-05T10:41:07.123456Z', '2027-01-05T10:41:07.123Z'],
    ['2027-01-05 10:41:07Z', '2027-01-05T10:41:07Z'],
    ['20270105T104107Z', '2027-01-05T10:41:07Z'],
    ['2027-01-05 10:41:07.5+02', '2027-01-05T08:41:07.500Z'],
    ['2027-01-05T10:41:07-05:00', '2027-01-05T15:41:07Z'],
    ['2027-01-05 10:41-05:00', '2027-01-05T15:41:00Z'],
    ['2027-01-05 10:41 -0800', '2027-01-05T18:41:00Z'],
    ['2027-01-05 10:41:07 +05:30', '2027-01-05T05:11:07Z'],
    ['2027-01-05 10:41 UTC', '2027-01-05T10:41:00Z'],
    ['2027-01-05 10:41 PST', '2027-01-05T18:41:00Z'],
    ['2026-07-05 10:41 America/New_York', '2026-07-05T14:41:00Z'],
    ['Tue Jan  5 10:41:07 UTC 2027', '2027-01-05T10:41:07Z'],
    ['Tue, 05 Jan 2027 10:41:07 GMT', '2027-01-05T10:41:07Z'],
    ['Tue Jan 05 2027 10:41:07 GMT+0200 (Eastern European Standard Time)', '2027-01-05T08:41:07Z'],
    ['Jan 5, 2027 10:41 PM', '2027-01-05T21:41:00Z'],
    ['10:41', '2027-01-06T09:41:00Z'],
    ['yesterday 14:00', '2027-01-05T13:00:00Z'],
    ['15 minutes ago', '2027-01-06T11:45:00.250Z'],
    ['1h30m ago', '2027-01-06T10:30:00.250Z'],
    ['2 days ago', '2027-01-04T12:00:00.250Z'],
    ['now', '2027-01-06T12:00:00.250Z'],
    ['@1799145660', '2027-01-05T10:41:00Z'],
    ['1799145660123', '2027-01-05T10:41:00.123Z'],
  ] as const) {
    t.equal(new Date((await parse(text)).timeMs).toISOString(), new Date(expected).toISOString(), text);
  }
});

t.test('invalid and ambiguous times are rejected with examples', async (t) => {
  const texts = ['', 'soon', '2027-02-30 10:41', '2027-01-05 25:41', '2027-01-05 10:41 XYZ', '10:00 to 11:00'];
  for (const text of [...texts, '01/05/2027 10:41', '5.1.2027', '2027-01-05 10:41 Mars/Olympus']) {
    await assertRejects(t, parse(text), { exitCode: 2, message: /write a time such as/ }, text);
  }
});

t.test('a time is printed with its zone, in a form that can be parsed again', async (t) => {
  t.equal(
    describeTime(await parse('2027-01-05 10:41')),
    '2027-01-05 10:41:00.000 +01:00 (Europe/Berlin), which is 2027-01-05 09:41:00.000 UTC',
  );
  for (const zone of [0, -210, -300, 'Asia/Kolkata']) t.equal((await parse(formatTime(nowMs, zone))).timeMs, nowMs);
});

t.test('a time that has several meanings is rejected with them', async (t) => {
  const cases = [
    ['2026-10-25 02:30', /'2026-10-25 02:30:00.000 \+02:00' or '2026-10-25 02:30:00.000 \+01:00'/],
    ['2026-03-29 02:30', /does not exist/],
    ['2027-01-05 10:41 CST', /ambiguous: write .* -06:00' or .* \+08:00'/],
    ['2026-07-05 10:41 PST', /does not exist/],
    ['2027-01-05 10:41 GST', /abbreviation/],
    ['yesterday evening', /no exact time of day/],
    ['this morning', /no exact time of day/],
  ] as const;
  for (const [text, message] of cases) await assertRejects(t, parse(text), { exitCode: 2, message }, text);
});

t.test("an equal offset does not make another country's abbreviation the local one", async (t) => {
  const cases = [
    ['2025-12-21 10:41 CST', 'America/New_York'],
    ['2025-12-21 10:41 IST', 'Europe/Athens'],
    ['2025-07-21 10:41 IST', 'Europe/London'],
  ] as const;
  for (const [text, zone] of cases) {
    await assertRejects(t, parseTime(text, Date.parse('2026-01-01T00:00Z'), zone), { message: /is ambiguous/ }, zone);
  }
});

t.test('abbreviations and relative days follow the local zone', async (t) => {
  const cases = [
    ['Mon Dec 21 10:41:00 CST 2026', 'Asia/Shanghai', '2026-12-21T02:41:00.000Z'],
    // Versions of the time zone database disagree about Winnipeg's later winters.
    ['Sun Dec 21 10:41:00 CST 2025', 'America/Winnipeg', '2025-12-21T16:41:00.000Z'],
    ['Sun Dec 21 10:41:00 CST 2025', 'America/Havana', '2025-12-21T15:41:00.000Z'],
    ['2026-10-25 02:30 CEST', 'Europe/Berlin', '2026-10-25T00:30:00.000Z'],
    ['2026-10-25 02:30 CET', 'Europe/Berlin', '2026-10-25T01:30:00.000Z'],
    ['2 days ago 14:00', 'Europe/Berlin', '2027-03-26T13:00:00.000Z'],
  ] as const;
  for (const [text, zone, expected] of cases) {
    const { timeMs } = await parseTime(text, Date.parse('2027-03-28T12:34:56Z'), zone);
    t.equal(new Date(timeMs).toISOString(), expected, `${text} in ${zone}`);
  }
});
