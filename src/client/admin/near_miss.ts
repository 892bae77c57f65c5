/** A name needs this many letters for each mistake, or unrelated short words would resemble each other. */
const lettersPerMistake = 4;
const mistakesMax = 2;

/** Returns the known name that a name most likely misspells. Case, hyphens and underscores do not count. */
export function findNearMiss(name: string, known: readonly string[]): string | undefined {
  const simplify = (text: string): string => text.toLowerCase().replace(/[-_]/g, '');
  for (let mistakes = 0; mistakes <= mistakesMax; mistakes++) {
    const match = known.find(
      (one) => one.length >= mistakes * lettersPerMistake && isWithin(simplify(name), simplify(one), mistakes),
    );
    if (match !== undefined) return match;
  }
  return undefined;
}

/** A mistake is a letter that is added, omitted, replaced, or swapped with the next one. */
function isWithin(a: string, b: string, mistakes: number): boolean {
  if (a === b) return true;
  if (mistakes === 0) return false;
  let at = 0;
  while (a[at] === b[at]) at++;
  const matchesAfter = (inA: number, inB: number): boolean =>
    isWithin(a.slice(at + inA), b.slice(at + inB), mistakes - 1);
  const isSwap = a[at] === b[at + 1] && a[at + 1] === b[at];
  return matchesAfter(1, 0) || matchesAfter(0, 1) || matchesAfter(1, 1) || (isSwap && matchesAfter(2, 2));
}
