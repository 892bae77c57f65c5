import { showFigure, type Spread } from './report.js';

export interface Bar extends Spread {
  readonly label: string;
  /** Bars of other systems are grey. */
  readonly isOwn: boolean;
}

/** Each panel has its own scale, which starts at zero. */
export interface Panel {
  readonly title: string;
  readonly bars: readonly Bar[];
}

const width = 720;
const rowHeight = 24;
const barHeight = 16;
const barsX = 170;
const barsWidth = 470;

/** Returns an SVG image with horizontal bars for the medians, and lines for the ranges. */
export function drawChart(panels: readonly Panel[]): string {
  const elements: string[] = [];
  let y = 0;
  for (const { title, bars } of panels) {
    y += rowHeight;
    elements.push(drawText(12, y, title, 'font-weight="bold"'));
    const scale = barsWidth / Math.max(...bars.map(({ max }) => max));
    for (const bar of bars) elements.push(...drawBar(bar, (y += rowHeight), scale));
    y += rowHeight / 2;
  }
  const size = `width="${width}" height="${y + rowHeight / 2}"`;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" ${size} font-family="sans-serif" font-size="13" fill="#1f2328">`,
    // The page may have a dark background.
    `<rect ${size} fill="#ffffff"/>`,
    ...elements,
    '</svg>\n',
  ].join('\n');
}

function drawBar({ label, isOwn, min, median, max }: Bar, y: number, scale: number): string[] {
  const toX = (value: number): number => Math.round(barsX + value * scale);
  const box = `x="${barsX}" y="${y - barHeight / 2}" width="${toX(median) - barsX}" height="${barHeight}"`;
  return [
    drawText(barsX - 8, y, label, 'text-anchor="end"'),
    `<rect ${box} fill="${isOwn ? '#5b9bd5' : '#b4b9c0'}"/>`,
    `<path d="M${toX(min)} ${y - 4}v8m0 -4H${toX(max)}m0 -4v8" fill="none" stroke="#1f2328"/>`,
    drawText(toX(max) + 8, y, showFigure(median), 'text-anchor="start"'),
  ];
}

function drawText(x: number, y: number, text: string, attributes: string): string {
  const escaped = text.replaceAll('&', '&amp;').replaceAll('<', '&lt;');
  return `<text x="${x}" y="${y + 4}" ${attributes}>${escaped}</text>`;
}
