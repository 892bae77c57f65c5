// Reads the numeric options of the runners of tests and jobs.

export function exitWithUsageError(message) {
  console.error(message);
  process.exit(2);
}

/** Returns the positive integer in `text`, which is an environment variable by default, or undefined if it is empty. */
export function readNumber(name, text = process.env[name] ?? '') {
  if (text === '') return undefined;
  return /^[1-9]\d*$/.test(text)
    ? Number(text)
    : exitWithUsageError(`${name} must be a positive integer, not "${text}"`);
}
