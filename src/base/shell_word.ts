/** Quotes a word of a command that a message suggests, if a shell needs that. */
export function quoteShellWord(word: string): string {
  return /^[\w/.:=,-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;
}
