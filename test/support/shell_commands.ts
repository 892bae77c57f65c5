/** A comment, an operator, or a word with its quoted parts. */
const token = /#.*|[\n;|&()]|[<>]+|(?:'[^']*'|"[^"]*"|[^\s;|&()<>'"])+/g;

/**
 * Splits a simple shell script into the words of its commands, without running anything. It drops comments
 * and redirections, and expands nothing. The command in `$(...)` counts as a separate one.
 */
export function splitCommands(script: string): string[][] {
  const commands: string[][] = [[]];
  let previous = '';
  for (const [word] of script.replaceAll('\\\n', ' ').matchAll(token)) {
    if (/^[\n;|&()]/.test(word)) commands.push([]);
    else if (!/^[#<>]/.test(word) && !/^[<>]/.test(previous)) {
      commands.at(-1)?.push(word.replace(/'([^']*)'|"([^"]*)"/g, '$1$2'));
    }
    previous = word;
  }
  return commands.filter((words) => words.length > 0);
}
