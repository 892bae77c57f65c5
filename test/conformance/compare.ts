/**
 * The modes for comparing actual and expected output (FORMAT.md sections 1 and 11):
 * - exact: compares the text unchanged. This core is not meant to pass it, because its log lines differ.
 * - nolog: ignores logger lines.
 * - unordered: also ignores the order of a Ready's messages to different recipients.
 * - state: compares only the directives that print state.
 */
export const comparisonModes = ['exact', 'nolog', 'unordered', 'state'] as const;
export type ComparisonMode = (typeof comparisonModes)[number];

const stateCommands = new Set(['raft-log', 'raft-state', 'status']);

/** Returns whether a mode compares the output of a command. */
export function compares(mode: ComparisonMode, command: string): boolean {
  return mode !== 'state' || stateCommands.has(command);
}

const loggerLine = /^ *(DEBUG|INFO|WARN|ERROR|FATAL) /;
const messageLine = /^( *)(\S+)->(\S+) Msg/;

/** Normalizes actual or expected output for comparison in the given mode. */
export function normalText(text: string, mode: ComparisonMode = 'unordered'): string {
  const complete = text === '' || text.endsWith('\n') ? text : `${text}\n`;
  if (mode === 'exact') return complete;
  const kept = complete.split('\n').filter((line) => !loggerLine.test(line));
  const joined = (mode === 'unordered' ? orderMessages(kept) : kept).join('\n');
  return joined === '' ? 'ok\n' : joined;
}

/** Sorts the messages of each Ready by recipient; those to one recipient keep their order. */
function orderMessages(lines: readonly string[]): string[] {
  const out: string[] = [];
  for (let i = 0; i < lines.length;) {
    const line = lines[i] ?? '';
    out.push(line);
    i++;
    if (line.trim() !== 'Messages:') continue;
    let end = i;
    while (end < lines.length && !(lines[end] ?? '').startsWith('> ')) end++;
    out.push(...sortBlock(lines.slice(i, end), line.length - line.trimStart().length));
    i = end;
  }
  return out;
}

interface Block {
  readonly recipient: string;
  readonly lines: string[];
}

function sortBlock(lines: readonly string[], indent: number): string[] {
  const messages: Block[] = [];
  const rest: string[] = [];
  for (const line of lines) {
    const match = messageLine.exec(line);
    if (match?.[1]?.length === indent) messages.push({ recipient: match[3] ?? '', lines: [line] });
    else if (line === '' || messages.length === 0) rest.push(line);
    else messages[messages.length - 1]?.lines.push(line);
  }
  messages.sort((a, b) => rank(a.recipient) - rank(b.recipient));
  return [...messages.flatMap((message) => message.lines), ...rest];
}

/** Orders replicas numerically (ids are hexadecimal), followed by the storage threads. */
function rank(recipient: string): number {
  if (recipient === 'AppendThread') return Number.MAX_SAFE_INTEGER - 1;
  if (recipient === 'ApplyThread') return Number.MAX_SAFE_INTEGER;
  return parseInt(recipient, 16);
}

/** Returns a readable diff around the first differing line, or null if the texts are equal. */
export function firstDifference(actual: string, expected: string): string | null {
  if (actual === expected) return null;
  const a = actual.split('\n');
  const e = expected.split('\n');
  let at = 0;
  while (a[at] === e[at]) at++;
  const context = a.slice(Math.max(0, at - 3), at).map((line) => `    ${line}`);
  const expectedLines = e.slice(at, at + 4).map((line) => `  - ${line}`);
  const actualLines = a.slice(at, at + 4).map((line) => `  + ${line}`);
  return [...context, ...expectedLines, ...actualLines].join('\n');
}
