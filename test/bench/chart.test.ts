import t from 'tap';
import { drawChart } from '../../bench/support/chart.js';

t.test('bars are proportional to their medians, and each panel has its own scale', async (t) => {
  const bar = (median: number, max: number) => ({ label: 'a < b', isOwn: true, min: 0, median, max });
  const svg = drawChart([
    { title: 'puts', bars: [bar(100, 100), bar(20, 50)] },
    { title: 'gets', bars: [bar(500, 1_000)] },
  ]);
  const widths = Array.from(svg.matchAll(/<rect x=.* width="(\d+)"/g), ([, width]) => Number(width));
  t.strictSame(
    widths.map((width) => width / (widths[0] ?? NaN)),
    [1, 0.2, 0.5],
  );
  t.match(svg, />a &lt; b</);
});
