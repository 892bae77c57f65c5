/* Tests with numbered seeds take the first from SEED, and their number from SEED_COUNT. */

function readPositiveInteger(variable: string): number | undefined {
  const text = process.env[variable] ?? '';
  if (text === '') return undefined;
  if (!/^[1-9]\d*$/.test(text)) throw new Error(`${variable} must be a positive integer, not "${text}"`);
  return Number(text);
}

const chosenSeed = readPositiveInteger('SEED');

/** True if SEED is set, as it is in the job `random`. Some tests then search longer. */
export const isSeedChosen = chosenSeed !== undefined;

export const firstSeed = chosenSeed ?? 1;

/** Returns the consecutive seeds that a test runs. */
export function listSeeds(defaultCount: number): number[] {
  return Array.from({ length: readPositiveInteger('SEED_COUNT') ?? defaultCount }, (_, at) => firstSeed + at);
}
