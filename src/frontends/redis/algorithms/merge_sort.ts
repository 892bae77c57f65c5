/** The items that are sorted or merged between two calls of `pace`. */
const itemsPerStep = 4_096;

/** Returns the items in a stable order. Unlike Array.sort(), it calls `pace` regularly. */
export async function sortPaced<T extends object>(
  items: readonly T[],
  compare: (one: T, other: T) => number,
  pace: () => Promise<void>,
): Promise<T[]> {
  await pace();
  if (items.length <= itemsPerStep) return items.toSorted(compare);
  const middle = items.length >>> 1;
  const left = await sortPaced(items.slice(0, middle), compare, pace);
  const right = await sortPaced(items.slice(middle), compare, pace);
  const merged: T[] = [];
  let inLeft = 0;
  let inRight = 0;
  for (;;) {
    const one = left[inLeft];
    const other = right[inRight];
    if (one === undefined || other === undefined) return merged.concat(left.slice(inLeft), right.slice(inRight));
    const takesLeft = compare(one, other) <= 0;
    if (takesLeft) inLeft++;
    else inRight++;
    if (merged.push(takesLeft ? one : other) % itemsPerStep === 0) await pace();
  }
}
