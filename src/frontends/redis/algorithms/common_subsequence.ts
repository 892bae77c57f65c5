/** A run of bytes that two strings share, by its first position in each. */
export interface SharedRun {
  readonly inFirst: number;
  readonly inSecond: number;
  readonly length: number;
}

/** The cells that are computed between two calls of `pace`. */
const cellsPerStep = 1 << 18;

/**
 * Finds a longest common subsequence by dynamic programming, and returns its runs from last to first. It
 * chooses the same one as Redis. It takes time and one bit of memory for each pair of positions, and calls
 * `pace` regularly.
 */
export async function findCommonRuns(first: Buffer, second: Buffer, pace: () => Promise<void>): Promise<SharedRun[]> {
  const width = second.length;
  if (width === 0) return [];
  /** For each pair of prefixes, whether dropping the last byte of `first` is better than that of `second`. */
  const dropsFirst = new Uint8Array(Math.ceil((first.length * width) / 8));
  const lengths = new Uint32Array(width);
  const rowsPerStep = Math.ceil(cellsPerStep / width);
  for (let row = 0; row < first.length; row++) {
    fillRow(first[row] ?? 0, second, lengths, dropsFirst, row * width);
    if ((row + 1) % rowsPerStep === 0) await pace();
  }
  const runs: SharedRun[] = [];
  let row = first.length - 1;
  let column = width - 1;
  while (row >= 0 && column >= 0) {
    let length = 0;
    while (length <= Math.min(row, column) && first[row - length] === second[column - length]) length++;
    const cell = row * width + column;
    if (length > 0) {
      row -= length;
      column -= length;
      runs.push({ inFirst: row + 1, inSecond: column + 1, length });
    } else if ((((dropsFirst[cell >>> 3] ?? 0) >>> (cell & 7)) & 1) === 1) row--;
    else column--;
  }
  return runs;
}

/** Advances `lengths`, the result for each prefix of `second`, by one more byte of the first string. */
function fillRow(byte: number, second: Buffer, lengths: Uint32Array, dropsFirst: Uint8Array, firstCell: number): void {
  let diagonal = 0;
  let left = 0;
  for (let column = 0; column < second.length; column++) {
    const above = lengths[column] ?? 0;
    if (second[column] === byte) left = diagonal + 1;
    else if (above > left) {
      left = above;
      const cell = firstCell + column;
      dropsFirst[cell >>> 3] = (dropsFirst[cell >>> 3] ?? 0) | (1 << (cell & 7));
    }
    lengths[column] = left;
    diagonal = above;
  }
}
