import { bytes } from './format.js';
import { Component, createRef, h, type VNode } from './vendor/preact.js';
// This import must precede uPlot, which reads the language while it loads.
import './language.js';
import uPlot from './vendor/uplot.js';

export interface Line {
  readonly name: string;
  readonly values: readonly (number | null)[];
}

interface ChartProps {
  readonly title: string;
  /** Seconds since the Unix epoch. */
  readonly times: readonly number[];
  /** At most two lines. The second is dashed, so they can be told apart without color. */
  readonly lines: readonly Line[];
  readonly format: (value: number) => string;
}

const heightPx = 160;
/** A smaller range would put fractions on the axis. */
const axisMin = 4;
/** The possible steps of the time axis, in seconds. */
const minutes = [60, 120, 300, 600, 1_800, 3_600, 7_200, 14_400, 21_600, 43_200];
/** The steps of an axis of bytes. */
const powersOfTwo = Array.from({ length: 54 }, (_, n) => 2 ** n);
const dark = matchMedia('(prefers-color-scheme: dark)');

export class Chart extends Component<ChartProps> {
  readonly #place = createRef<HTMLDivElement>();
  #plot: uPlot | null = null;
  readonly #sizes = new ResizeObserver(() => this.#fit());
  readonly #redraw = (): void => this.#draw();

  override componentDidMount(): void {
    this.#draw();
    if (this.#place.current !== null) this.#sizes.observe(this.#place.current);
    dark.addEventListener('change', this.#redraw);
  }

  override componentDidUpdate(): void {
    this.#plot?.setData(this.#data());
  }

  override componentWillUnmount(): void {
    this.#sizes.disconnect();
    dark.removeEventListener('change', this.#redraw);
    this.#plot?.destroy();
  }

  #data(): uPlot.AlignedData {
    const { times, lines } = this.props;
    return [[...times], ...lines.map(({ values }) => [...values])];
  }

  #fit(): void {
    const width = this.#place.current?.clientWidth ?? 0;
    if (width > 0 && width !== this.#plot?.width) this.#plot?.setSize({ width, height: heightPx });
  }

  #draw(): void {
    const place = this.#place.current;
    if (place === null) return;
    this.#plot?.destroy();
    const style = getComputedStyle(place);
    const colour = (name: string): string => style.getPropertyValue(name);
    const { lines, format } = this.props;
    const axis: uPlot.Axis = {
      stroke: colour('--quiet'),
      font: `11px ${style.fontFamily}`,
      grid: { stroke: colour('--line'), width: 1 },
      ticks: { show: false },
    };
    this.#plot = new uPlot(
      {
        width: Math.max(1, place.clientWidth),
        height: heightPx,
        scales: { y: { range: (_plot, _min, max) => [0, Math.max(axisMin, max) * 1.1] } },
        axes: [
          {
            ...axis,
            values: (_plot, times) => times.map(clock),
            grid: { show: false },
            space: 70,
            size: 26,
            incrs: minutes,
          },
          {
            ...axis,
            values: (_plot, values) => values.map((value) => format(value)),
            size: 66,
            space: 30,
            ...(format === bytes ? { incrs: powersOfTwo } : {}),
          },
        ],
        padding: [10, 16, 0, 0],
        cursor: { drag: { x: false, y: false }, points: { size: 7 } },
        series: [
          { label: 'At', value: (_plot, time: number | null) => (time === null ? 'now' : clock(time)) },
          // When the pointer is not on the chart, the legend shows the latest values.
          ...lines.map(({ name }, at) => ({
            label: name,
            stroke: colour(at === 0 ? '--first' : '--second'),
            width: 1.75,
            ...(at === 0 ? {} : { dash: [5, 3] }),
            // A value between two gaps has no line, and would be invisible without a point.
            points: { show: false, size: 4, fill: colour(at === 0 ? '--first' : '--second'), filter: findIsolated },
            value: (_plot: uPlot, value: number | null, _series: number, index: number | null) =>
              formatKnown(format, index === null ? this.props.lines[at]?.values.at(-1) : value),
          })),
        ],
      },
      this.#data(),
      place,
    );
  }

  override render({ title, lines, format }: ChartProps): VNode {
    const last = lines.map(({ name, values }) => `${name} ${formatKnown(format, values.at(-1))}`).join(', ');
    return (
      <figure class="chart">
        <figcaption>{title}</figcaption>
        <div ref={this.#place} role="img" aria-label={`${title} over time; now: ${last}`} />
      </figure>
    );
  }
}

function formatKnown(format: ChartProps['format'], value: number | null | undefined): string {
  return value === null || value === undefined ? '–' : format(value);
}

/** Returns the indexes of the values whose neighbours are both unknown. */
function findIsolated(plot: uPlot, series: number): number[] {
  const values = Array.from(plot.data[series] ?? []);
  const isKnown = (at: number): boolean => typeof values[at] === 'number';
  return [...values.keys()].filter((at) => isKnown(at) && !isKnown(at - 1) && !isKnown(at + 1));
}

function clock(atS: number): string {
  return new Date(atS * 1_000).toLocaleTimeString('en-GB', { hour: '2-digit', minute: '2-digit' });
}
