/** A replacement in one source file. The text must occur in it exactly once. */
export interface Edit {
  /** Relative to the repository, e.g. `src/raft/election.ts`. */
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

/** A deliberate fault that some test must detect. */
export interface Mutant {
  /** A unique kebab-case name that describes what the faulty code does. */
  readonly name: string;
  /**
   * What it violates: an invariant of docs/internals/invariants.md, a section of the paper or thesis, or a
   * safeguard against a known Raft bug.
   */
  readonly breaks: string;
  readonly edits: readonly Edit[];
  /** Tests that are run first, as `raft/election` for test/raft/election.test.ts. */
  readonly killedBy: readonly string[];
  /** For a mutant that no test can distinguish from the original, the argument why. */
  readonly equivalent?: string;
}

/** Shorthand for the common mutant that has one edit in src/raft and one test file. */
export function mutant(
  name: string,
  breaks: string,
  killedBy: string,
  file: string,
  find: string,
  replace: string,
): Mutant {
  return { name, breaks, edits: [inCore(file, find, replace)], killedBy: [`raft/${killedBy}`] };
}

/** An edit of a file of the Raft core. */
export function inCore(file: string, find: string, replace: string): Edit {
  return { file: `src/raft/${file}.ts`, find, replace };
}

/** Returns the edited text, or the reason why the edit does not apply. */
export function applyEdit(text: string, edit: Edit): { text: string } | { problem: string } {
  const pieces = text.split(edit.find);
  if (pieces.length !== 2) {
    const times = String(pieces.length - 1);
    return { problem: `its text occurs ${times} times in ${edit.file}, not once:\n${indented(edit.find)}` };
  }
  return { text: pieces.join(edit.replace) };
}

function indented(text: string): string {
  return text
    .split('\n')
    .map((line) => `      | ${line}`)
    .join('\n');
}
