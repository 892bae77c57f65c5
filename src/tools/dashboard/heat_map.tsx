import type { KeyMap } from '../../model/dashboard_responses.js';
import { timeOfDay } from './format.js';
import { keyText } from './key_text.js';
import { Component, createRef, h, type VNode } from './vendor/preact.js';
import { linkTo } from './view.js';

interface HeatMapProps {
  readonly map: KeyMap;
  /** The name of the measure that the colors show. */
  readonly name: string;
  readonly format: (value: number) => string;
}

interface Cell {
  readonly row: number;
  readonly column: number;
}

const dark = matchMedia('(prefers-color-scheme: dark)');

/** The width is divided into at least this many columns, even while the history is shorter. */
const columnsMin = 15;
const rowPxMin = 4;
const heightPx = 430;
const axisPx = 22;
/** The minimum distance between row labels, and the maximum share of the width that they take. */
const labelPx = 15;
const labelsShareMax = 0.2;
/** The gap between the labels and the map. */
const gapPx = 10;

/**
 * A heat map with keys from top to bottom and time from left to right. The pointer or the arrow keys select a
 * cell, the caption describes it, and Enter or a click opens its shard.
 */
export class HeatMap extends Component<HeatMapProps, { at: Cell | null }> {
  override state: { at: Cell | null } = { at: null };
  readonly #canvas = createRef<HTMLCanvasElement>();
  /** The width of the labels, with the gap. */
  #labelsPx = 0;
  readonly #sizes = new ResizeObserver(() => this.#draw());
  readonly #redraw = (): void => this.#draw();

  override componentDidMount(): void {
    if (this.#canvas.current !== null) this.#sizes.observe(this.#canvas.current);
    dark.addEventListener('change', this.#redraw);
  }

  override componentDidUpdate(): void {
    this.#draw();
  }

  override componentWillUnmount(): void {
    this.#sizes.disconnect();
    dark.removeEventListener('change', this.#redraw);
  }

  get #maxValue(): number {
    return Math.max(1, ...this.props.map.rows.map(({ values }) => Math.max(0, ...values)));
  }

  /** Returns the rectangle of a cell. The newest column is at the right edge. */
  #cellRect({ row, column }: Cell, width: number, height: number): [x: number, y: number, w: number, h: number] {
    const { rows, columnsAtS } = this.props.map;
    const w = (width - this.#labelsPx) / Math.max(columnsMin, columnsAtS.length);
    const h = height / rows.length;
    return [width - (columnsAtS.length - column) * w, row * h, w, h];
  }

  #draw(): void {
    const canvas = this.#canvas.current;
    const context = canvas?.getContext('2d') ?? null;
    if (canvas === null || context === null) return;
    const { clientWidth: width, clientHeight } = canvas;
    const scale = devicePixelRatio;
    canvas.width = Math.round(width * scale);
    canvas.height = Math.round(clientHeight * scale);
    context.scale(scale, scale);
    // Snap to device pixels, so that no seams show between cells.
    const snap = (at: number): number => Math.round(at * scale) / scale;
    const height = clientHeight - axisPx;
    const { rows, columnsAtS, isHash } = this.props.map;
    const style = getComputedStyle(canvas);
    context.font = `11px ${style.fontFamily}`;
    const widest = Math.max(0, ...rows.map(({ start }) => context.measureText(keyText(start, isHash)).width));
    this.#labelsPx = Math.ceil(Math.min(widest, width * labelsShareMax)) + gapPx;
    const ramp = style.getPropertyValue('--ramp').match(/#\w{6}/g) ?? [];
    const maxValue = this.#maxValue;
    context.fillStyle = ramp[0] ?? '';
    context.fillRect(this.#labelsPx, 0, width, height);
    rows.forEach(({ values }, row) =>
      values.forEach((value, column) => {
        if (value === 0) return;
        const [x, y, w, h] = this.#cellRect({ row, column }, width, height);
        context.fillStyle = colourAt(ramp, Math.log1p(value) / Math.log1p(maxValue));
        const [left, top] = [snap(x), snap(y)];
        context.fillRect(left, top, snap(x + w) - left, snap(y + h) - top);
      }),
    );
    context.fillStyle = style.getPropertyValue('--quiet');
    this.#drawKeys(context, width, height);
    this.#drawTimes(context, width, height, columnsAtS);
    const { at } = this.state;
    if (at === null) return;
    const [x, y, w, h] = this.#cellRect(at, width, height);
    context.strokeStyle = style.getPropertyValue('--ink');
    context.lineWidth = 2;
    context.strokeRect(x, y, w, h);
  }

  #drawKeys(context: CanvasRenderingContext2D, width: number, height: number): void {
    const { rows, isHash } = this.props.map;
    context.textAlign = 'left';
    context.direction = 'ltr';
    let free = 0;
    rows.forEach(({ start }, row) => {
      const [, y] = this.#cellRect({ row, column: 0 }, width, height);
      if (y < free) return;
      context.fillText(truncateToWidth(context, keyText(start, isHash), this.#labelsPx - gapPx + 1), 0, y + 11);
      free = y + labelPx;
    });
  }

  #drawTimes(context: CanvasRenderingContext2D, width: number, height: number, times: readonly number[]): void {
    context.textAlign = 'right';
    let free = width;
    for (let column = times.length - 1; column >= 0; column--) {
      const [x, , w] = this.#cellRect({ row: 0, column }, width, height);
      if (x + w > free || x + w < this.#labelsPx + 50) continue;
      context.fillText(timeOfDay(times[column] ?? 0), x + w, height + 15);
      free = x + w - 130;
    }
  }

  readonly #onPointer = (event: PointerEvent): void => {
    const { rows, columnsAtS } = this.props.map;
    const { clientWidth, clientHeight } = event.currentTarget as HTMLCanvasElement;
    const [, , columnPx] = this.#cellRect({ row: 0, column: 0 }, clientWidth, 1);
    const column = columnsAtS.length - 1 - Math.floor((clientWidth - event.offsetX) / columnPx);
    const row = Math.floor((event.offsetY / (clientHeight - axisPx)) * rows.length);
    this.setState({ at: column < 0 || row >= rows.length ? null : { row, column } });
  };

  readonly #onKeyDown = (event: KeyboardEvent): void => {
    const { rows, columnsAtS } = this.props.map;
    const { at } = this.state;
    const step = steps[event.key];
    if (step !== undefined) {
      const last = { row: rows.length - 1, column: columnsAtS.length - 1 };
      const row = at === null ? 0 : Math.min(last.row, Math.max(0, at.row + step.row));
      const column = at === null ? last.column : Math.min(last.column, Math.max(0, at.column + step.column));
      this.setState({ at: { row, column } });
    } else if (event.key === 'Enter') this.#open();
    else return;
    event.preventDefault();
  };

  readonly #open = (): void => {
    const row = this.props.map.rows[this.state.at?.row ?? -1];
    if (row !== undefined) location.hash = linkTo('shard', { shard: row.hottestShardId });
  };

  readonly #leave = (): void => this.setState({ at: null });

  /** A description of the selected cell. */
  get #caption(): string {
    const { map, format } = this.props;
    const { at } = this.state;
    const row = map.rows[at?.row ?? -1];
    if (at === null || row === undefined) return 'Point at a cell, or select one with the arrow keys.';
    const { start, values, shards, hottestShardId } = row;
    const where = `${shards === 1 ? `shard ${hottestShardId}` : `${shards} shards`} from ${keyText(start, map.isHash)}`;
    return `${timeOfDay(map.columnsAtS[at.column] ?? 0)}: ${format(values[at.column] ?? 0)} in ${where}`;
  }

  override render({ map, name, format }: HeatMapProps): VNode {
    const height = Math.max(heightPx, map.rows.length * rowPxMin) + axisPx;
    return (
      <figure class="map">
        <canvas
          ref={this.#canvas}
          style={{ height: `${height}px` }}
          tabIndex={0}
          role="application"
          aria-label={`${name} by key and time. Arrow keys move, Enter opens the shard.`}
          onPointerMove={this.#onPointer}
          onPointerDown={this.#onPointer}
          onPointerLeave={this.#leave}
          onClick={this.#open}
          onKeyDown={this.#onKeyDown}
          onBlur={this.#leave}
        />
        <figcaption>
          <output>{this.#caption}</output>
          <span class="legend">
            {format(0)}
            <span class="ramp" />
            {format(this.#maxValue)}
          </span>
        </figcaption>
      </figure>
    );
  }
}

const steps: Readonly<Partial<Record<string, Cell>>> = {
  ArrowUp: { row: -1, column: 0 },
  ArrowDown: { row: 1, column: 0 },
  ArrowLeft: { row: 0, column: -1 },
  ArrowRight: { row: 0, column: 1 },
};

/** Truncates text with an ellipsis to fit the width. */
function truncateToWidth(context: CanvasRenderingContext2D, text: string, width: number): string {
  if (context.measureText(text).width <= width) return text;
  let length = text.length - 1;
  while (length > 1 && context.measureText(`${text.slice(0, length)}…`).width > width) length--;
  return `${text.slice(0, length)}…`;
}

/** Interpolates the color ramp at `part`, from 0 to 1. */
function colourAt(ramp: readonly string[], part: number): string {
  const place = Math.min(1, Math.max(0, part)) * (ramp.length - 1);
  const before = Math.min(ramp.length - 2, Math.floor(place));
  const mixed = [1, 3, 5].map((digit) => {
    const [from = 0, to = 0] = ramp
      .slice(before, before + 2)
      .map((colour) => parseInt(colour.slice(digit, digit + 2), 16));
    return Math.round(from + (to - from) * (place - before));
  });
  return `rgb(${mixed.join(' ')})`;
}
