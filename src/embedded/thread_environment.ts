/** A word of NODE_OPTIONS, in which double quotes protect spaces. */
const optionWord = /(?:"(?:\\.|[^"\\])*"|[^\s"])+/g;
const yarnHook = /\.pnp\.(c?js|loader\.mjs)"?$/;
const keptFlag = /^--(preserve-symlinks|no-warnings|no-deprecation)$/;

/**
 * Returns the environment for the database's threads. Node.js applies NODE_OPTIONS to every thread, so the
 * application's preloads would run in each. Yarn's hooks stay, because no package can be found without them.
 */
export function toThreadEnvironment(environment: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const words = environment['NODE_OPTIONS']?.match(optionWord) ?? [];
  const kept = words.flatMap((word, at) => {
    if (!yarnHook.test(word)) return keptFlag.test(word) ? [word] : [];
    return word.startsWith('-') ? [word] : words.slice(at - 1, at + 1);
  });
  return { ...environment, NODE_OPTIONS: kept.join(' ') };
}
